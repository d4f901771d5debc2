package search

import (
	"slices"
	"strings"
	"testing"
)

// shares reports whether a text has a word of a query.
func shares(a *analyzer, query, text string) bool {
	terms := map[term]bool{}
	a.allTerms(text, func(t token) { terms[t.term] = true })
	return slices.ContainsFunc(a.parse(query).words, func(w word) bool { return w.in(terms) })
}

func TestAWordFindsItsFormsInAnyCommonLanguage(t *testing.T) {
	a := new(analyzer)
	for query, text := range map[string]string{
		"Rechnung": "Zwei Rechnungen fehlen", "Rechnungen": "Rechnung fehlt", "Haus": "Wir haben uns die Häuser angesehen",
		"Erdnuss": "Allergisch gegen Erdnüsse", "annuler": "Ma commande a été annulée", "cheval": "Elle aime les chevaux",
		"annulee": "Ma commande a été annulée", "factura": "Facturas pendientes", "cancelar": "El pedido que hice fue cancelado",
		"pedido": "Não recebi os meus pedidos", "fattura": "Non ho ricevuto le fatture", "boek": "Ik heb twee boeken gekocht",
		"bil": "Jag har sålt bilarna", "regning": "Jeg har ikke betalt regningerne", "talo": "Hän asuu talossa",
		"számla": "Nem kaptam meg a számlát", "facturi": "Unde sunt facturile mele", "kitap": "Bu kitapları çok sevdim",
		"faktura": "Nie mam jeszcze faktury", "objednávka": "Kde jsou moje objednávky", "buku": "Saya sudah membaca bukunya",
		"заказ": "Я оплатил заказы", "ёлка": "Мы купили елку", "документ": "Немає документів",
		"παραγγελία": "Οι παραγγελίες μου", "πρόβλημα": "Έχω προβλήματα", "اشتراك": "أريد إلغاء الاشتراك", "فاتورة": "والفاتورة",
		"הזמנה": "אני רוצה לבטל את ההזמנה", "ספר": "קניתי ספרים", "किताब": "मेरी किताबें", "புத்தகம்": "புத்தகங்கள்",
		"car insurance": "my car", "MIT license": "at MIT", "thé vert": "du thé",
	} {
		if !shares(a, query, text) {
			t.Errorf("%q does not find %q", query, text)
		}
	}
	for query, text := range map[string]string{
		"care": "red cars", "printer": "Please print the page", "plan": "The plane is late",
		"Wo ist die Rechnung?": "Die Katze ist im Garten", "Est-ce que la facture est payée ?": "Est-ce que la nuit est belle",
		"¿Dónde está mi pedido?": "Mi gato está aquí", "Где мой заказ?": "Мой кот где-то", "我的订单在哪里": "我的猫呢",
	} {
		if shares(a, query, text) {
			t.Errorf("%q finds %q", query, text)
		}
	}
}

func TestFunctionWords(t *testing.T) {
	for word := range strings.FieldsSeq("the Which und für avec où porque você perché niet och että için się yang của что МОЙ και إلى של में 的 我的 什么 です 에서") {
		if !IsFunctionWord(word) {
			t.Errorf("%q is not a function word", word)
		}
	}
	for word := range strings.FieldsSeq("peanut car son war fur thé Ada Rechnung заказ 花生 かに 42") {
		if IsFunctionWord(word) {
			t.Errorf("%q is a function word", word)
		}
	}
}

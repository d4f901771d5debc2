package search

import (
	"slices"
	"strings"
	"testing"
	"unicode"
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

// expectMatches checks pairs of a query and a text, as search and as forgetting compare them.
func expectMatches(t *testing.T, want bool, pairs [][2]string) {
	t.Helper()
	for _, pair := range pairs {
		query, text := pair[0], pair[1]
		if got := shares(new(analyzer), query, text); got != want {
			t.Errorf("%q finds %q: got %v, want %v", query, text, got, want)
		}
		if got := SharesWord(query, TermsOf(text)); got != want {
			t.Errorf("%q shares a word with %q: got %v, want %v", query, text, got, want)
		}
	}
}

func TestATurkishNounFindsItsFormsInAShortMessage(t *testing.T) {
	for noun, forms := range map[string]string{
		"sipariş": "Siparişim siparişimi siparişlerinizden siparişte siparişle SİPARİŞİM siparisim",
		"fatura":  "Faturam faturası faturaya faturanın faturalarımızda faturayla faturasındaki",
		"kart":    "Kartım kartta karta kartlar kartımdan kartıydı",
		"hesap":   "Hesabım hesaba hesapta hesaplarım", "renk": "rengi", "çocuk": "Çocuğumun", "ilaç": "ilacımı",
		"isim": "İsmim", "oğul": "Oğlum", "hak": "hakkım", "saat": "saatler", "ev": "Evim evde evlerine", "iş": "işim işten",
	} {
		for form := range strings.FieldsSeq(forms) {
			expectMatches(t, true, [][2]string{{noun, form + " yanlış"}, {form, noun + " yanlış"}})
		}
	}
	expectMatches(t, true, [][2]string{
		{"şifre", "Şifremi unuttum"}, {"seviyor", "Kahveyi seviyorum"}, {"unutmak", "Şifremi unuttum"},
		// These have no letter that shows the language.
		{"kargo", "Kargom gelmedi"}, {"kart", "Kartlar gelmedi"}, {"ürün", "Ürünü iade ettim"}, {"ev", "Evde internet calismiyor"},
	})
	expectMatches(t, false, [][2]string{
		{"kart", "Kartal uçtu mu acaba kış"}, {"karar", "Karanlık bastı"}, {"internet", "İnterpol arıyor"}, {"hasta", "Hastane kapalı"},
		{"plan", "Plane tickets"}, {"refuse", "Refund pending"}, {"care", "Visited Ayşe, bought car"},
	})
}

func TestTurkishLettersLeaveAnotherLanguageItsStems(t *testing.T) {
	expectMatches(t, true, [][2]string{{"facturi", "Unde sunt facturile, aştept răspunsuri, maşina uşor greşit ieşit reuşit"}})
}

func TestAnArabicNounFindsItsFormsWithPrepositionsAndPronouns(t *testing.T) {
	for noun, forms := range map[string]string{
		"فاتورة": "فاتورتي فاتورتك فاتورتهم بفاتورتها للفاتورة ولفاتورتنا الفاتورتين فاتـــورة",
		"بطاقة":  "ببطاقة بطاقتي لبطاقتكم بالبطاقة البطاقات",
		"اشتراك": "اشتراكي لاشتراكك باشتراكهم اشتراكاً", "بيت": "بيتي ببيتنا", "دواء": "دوائي", "حياة": "حياتهم",
	} {
		for form := range strings.FieldsSeq(forms) {
			expectMatches(t, true, [][2]string{{noun, form}, {form, noun}})
		}
	}
	expectMatches(t, false, [][2]string{{"البطاقة", "الطاقة"}, {"الشباك", "الشباب"}, {"البريد", "أريد"}, {"الملك", "المال"}})
}

func TestAnUmlautMayBeWrittenAsTwoLetters(t *testing.T) {
	for _, pair := range [][2]string{
		{"Müller", "Mueller"}, {"MÜLLER", "mueller"}, {"Mu\u0308ller", "Mueller"}, {"Müller", "Muller"}, {"Größe", "Groesse"},
		{"STRAẞE", "Strasse"}, {"Jörg-Müller", "Joerg-Mueller"}, {"Öl", "Oel"},
	} {
		expectMatches(t, true, [][2]string{{pair[0], "The name was " + pair[1]}, {pair[1], "The name was " + pair[0]}})
	}
	expectMatches(t, true, [][2]string{
		{"Überweisung", "Die Ueberweisungen fehlen"}, {"Ueberweisung", "Die Überweisungen fehlen"},
		{"Haus", "Wir haben die Haeuser gesehen"}, {"Müller", "mueller@example.com"}, {"Statue", "Das sind die Statuen"},
	})
	expectMatches(t, false, [][2]string{
		{"poet", "The pot"}, {"gust", "The guest"}, {"Bauer", "Das ist der Baur"}, {"Wo ist die Rechnung fuer Mai", "Das ist fuer dich"},
	})
}

func TestANumberIsFoundInTheDigitsOfEveryScript(t *testing.T) {
	for zero := range rune(unicode.MaxRune) {
		if !unicode.IsDigit(zero) || asciiDigit(zero) != '0' {
			continue
		}
		number := string([]rune{zero + 4, zero + 5, zero, zero + 9})
		expectMatches(t, true, [][2]string{{"4509", "order " + number}, {number, "order 4509"}, {"4509", "W" + number}})
		expectMatches(t, false, [][2]string{{"4590", "order " + number}})
	}
	expectMatches(t, true, [][2]string{
		{"456789", "เลขที่๔๕๖๗๘๙ครับ"}, {"300", "دفعت ب٣٠٠"}, {"300", "دفعت ب300"}, {"2024-05", "٢٠٢٤-٠٥-١٥"}, {"INV-456", "INV-४५६"},
	})
	expectMatches(t, false, [][2]string{{"314", "٣.١٤"}})
	if SharesWord("عمره ٣٤", TermsOf("الغرفة 34")) {
		t.Error("a small number is a meaningful word in Arabic digits")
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

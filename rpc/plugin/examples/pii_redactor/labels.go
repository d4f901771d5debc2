package piiredactor

// Digits alone seldom say what they are: 88123456 is a phone number after "Tel." and none after "order". This file reads
// the name of the field and the words before a number. An unknown word leaves the decision to the number's grouping.

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

var (
	// phoneStems count anywhere in a word, and phoneAbbreviations only as whole words.
	phoneStems        = []string{"phone", "mobile", "whatsapp", "telefo", "telepon", "celular", "cellulare", "handyn", "mobiln", "rufnummer"}
	foreignPhoneStems = []string{
		"teléfono", "móvil", "telemóvel", "điện thoại", "телефон", "мобильн", "τηλέφων", "טלפון", "هاتف", "جوال", "موبايل", "موبایل", "تلفن",
		"फ़ोन", "फोन", "मोबाइल", "โทร", "มือถือ", "电话", "手机", "電話", "手機", "携帯", "전화", "휴대폰", "핸드폰", "연락처",
	}
	phoneAbbreviations = []string{"tel", "fax", "sms", "tlf", "mobil", "cell"}

	// orderNouns name a number that is no phone number, even in a sentence about a phone.
	orderNouns = []string{
		"order", "invoice", "tracking", "ticket", "booking", "serial", "sku", "isbn", "bestell", "bestellung", "auftrag", "auftrags",
		"rechnung", "rechnungs", "commande", "facture", "pedido", "factura", "ordine", "sipariş", "заказ", "заказа", "طلب", "ऑर्डर",
		"คำสั่งซื้อ", "订单", "訂單", "单号", "單號", "注文", "주문",
	}
	// idNouns can name a phone number too, as in "WhatsApp id", so a phone label overrides them.
	idNouns = []string{"id", "ref", "reference", "account", "version", "kunden", "artikel", "konto"}
	// fillers may stand between a noun and its number.
	fillers = []string{
		"number", "nummer", "numarası", "numaram", "no.", "no", "nr.", "nr", "nº", "n°", "№", "id", "is", "ist", "est", "es", "lautet",
		"رقم", "नंबर", "番号", "编号", "号", "號", "是", "は", "번호", "는",
	}
)

// A name is a text's label. It caches whether the label denotes a phone number.
type name struct {
	text         string
	known, phone bool
}

func (l *name) isPhone() bool {
	if !l.known {
		l.known = true
		l.phone = isPhoneWord(l.text)
	}
	return l.phone
}

// nearby returns the end of the text before a number: 28 letters, or 9 Chinese, Japanese or Korean characters.
func nearby(before string) string {
	const near = 28
	const firstWide = 0x2E80 // the first of the CJK blocks
	start := len(before)
	for width := 0; width < near && start > 0; width++ {
		r, size := utf8.DecodeLastRuneInString(before[:start])
		if r >= firstWide {
			width += 2
		}
		start -= size
	}
	return before[start:]
}

// hasPhoneLabel reports whether the text's label, or the words just before a number, mark it as a phone number. For a
// short unbroken number, those words must be in its clause: "my phone broke, case 88123456" has no phone number.
func hasPhoneLabel(l *name, before, number string) bool {
	if l.isPhone() {
		return true
	}
	before = nearby(before)
	if !strings.ContainsFunc(before, unicode.IsLetter) || !isPhoneWord(before) {
		return false
	}
	clause := before[max(0, strings.LastIndexAny(before, ",;，；。،")):]
	inClause := isPhoneWord(clause) || !strings.ContainsFunc(clause, unicode.IsLetter)
	isGrouped := strings.Trim(number, "0123456789") != ""
	if endsInNoun(before, orderNouns) {
		return inClause && isGrouped // phone orders: 020 7946 0958
	}
	return inClause || isGrouped || len(number) >= minNationalDigits
}

// hasIDLabel reports whether the text's label, or the words just before a number, mark it as an order number or an id.
// The id of a user or a caller may well be a phone number.
func hasIDLabel(l *name, before string) bool {
	if l.text == "id" || strings.HasSuffix(before, "#") {
		return true
	}
	if before == "" {
		before = l.text
	}
	before = strings.ToLower(nearby(before))
	namesPerson := strings.Contains(before, "user") || strings.Contains(before, "caller")
	return endsInNoun(before, orderNouns) || (!namesPerson && endsInNoun(before, idNouns))
}

// endsInNoun reports whether a text ends in one of some nouns, apart from fillers: "order no. ", "订单号是".
func endsInNoun(text string, nouns []string) bool {
	text = strings.ToLower(text)
	for {
		text = strings.TrimRight(text, " :：=#\"'*_-")
		endsIn := func(noun string) bool {
			rest, ok := strings.CutSuffix(text, noun)
			insideWord := ok && rest != "" && isLetter(rest[len(rest)-1]) && isLetter(noun[0])
			return ok && !insideWord
		}
		if slices.ContainsFunc(nouns, endsIn) {
			return true
		}
		i := slices.IndexFunc(fillers, func(filler string) bool { return strings.HasSuffix(text, filler) })
		if i < 0 {
			return false
		}
		text = strings.TrimSuffix(text, fillers[i])
	}
}

func isPhoneWord(s string) bool {
	s = strings.ReplaceAll(strings.ToLower(s), "iphone", "")
	s = strings.ReplaceAll(s, "[phone", "") // a mask is no label
	has := func(stem string) bool { return strings.Contains(s, stem) }
	if slices.ContainsFunc(phoneStems, has) {
		return true
	}
	isASCII := utf8.RuneCountInString(s) == len(s)
	if !isASCII && slices.ContainsFunc(foreignPhoneStems, has) {
		return true
	}
	isSeparator := func(r rune) bool { return r < 'a' || r > 'z' }
	for word := range strings.FieldsFuncSeq(s, isSeparator) {
		if slices.Contains(phoneAbbreviations, word) {
			return true
		}
	}
	return false
}

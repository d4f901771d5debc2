package piiredactor_test

import (
	"strings"
	"testing"
)

func TestNationalNumbersNeedNoLabel(t *testing.T) {
	p := start(t, `{}`)
	for _, number := range []string{
		"07700 900461", "020 7946 0958", "0171 3920045", "030/23125 017", "(030) 23125017", "0171 / 3920045", "06 39 98 12 07", "06.39.98.12.07",
		"010-2047-8831", "03(5550)1287", "(0212) 555 01 87", "0812-5550-1287", "0049 171 3920045", "655 50 12 87", "(11) 95550-1287",
		"8 (912) 555-01-87", "8(912)555-01-87", "139 5550 1287", "139-5550-1287", "98555 01287", "347 555 0187",
		"+90 532 555 01 87", "+375 29 555-01-87", "+33 (0)6 39 98 12 07", "+44(0)20 7946 0958", "+62 812 5550-1287",
		"０９０－５５５０－１２８７", "０９０ー５５５０ー１２８７", "（０３）５５５０－１２８７", "090−5550−1287", "090\u30005550\u30001287",
		"٠٥٥ ٥٥٠ ١٢٨٧", "۰۹۱۲ ۵۵۵ ۱۲۸۷", "०९८५५५ ०१२८७", "๐๘๑ ๕๕๐ ๑๒๘๗", "＋８１ ９０ ５５５０ １２８７", "055\u200e 550\u200e 1287",
	} {
		for _, around := range []string{"%", "Ring %.", "%, 3 times", "at % 10:30 is fine", "连络%。", "(%)", `{"to":"%"}`, "%,%", `a\n%\n`} {
			text, want := strings.ReplaceAll(around, "%", number), strings.ReplaceAll(around, "%", "[phone]")
			if got := redacted(t, p, "content", text); got != want {
				t.Errorf("%q became %q, want %q", text, got, want)
			}
		}
	}
}

func TestOtherScriptsHideNothing(t *testing.T) {
	p := start(t, `{}`)
	for text, want := range map[string]string{
		"カード番号は４１１１１１１１１１１１１１１１です":                     "カード番号は[card]です",
		"بطاقتي ٤١١١١١١١١١١١١١١١":                      "بطاقتي [card]",
		"بطاقتي،4111111111111111":                      "بطاقتي،[card]",
		"cartão nº4111111111111111":                    "cartão nº[card]",
		"ＶＩＳＡ4111111111111111":                         "ＶＩＳＡ[card]",
		"6070000000000002, 2200 0000 0000 0004":        "[card], [card]",
		"ＤＥ８９ ３７０４ ００４４ ０５３２ ０１３０ ００":                  "[iban]",
		"メールはann＠example.comです":                        "メールは[mail]です",
		"ａｎｎ＠ｅｘａｍｐｌｅ．ｃｏｍ，１２個":                          "[mail]，１２個",
		`\uff14\uff11１１ 1111 1111 1111\n１`:             `[card]\n１`,
		"ＴＥＬ０３－５５５０－１２８７":                              "ＴＥＬ[phone]",
		"Tel.0171 3920045/0171 3920046":                "Tel.[phone]/[phone]",
		"ring me—020 7946 0958":                        "ring me—[phone]",
		"मेरा मोबाइल नंबर 9855501287 है":               "मेरा मोबाइल नंबर [phone] है",
		"手机换了，号码是13955501287":                          "手机换了，号码是[phone]",
		"Telefonische Bestellung: 030 23125017":        "Telefonische Bestellung: [phone]",
		"zoe\u0308@mu\u0308ller.de, nguyễn@example.vn": "[mail], [mail]",
		"about my order, ring 020 7946 0958":           "about my order, ring [phone]",
		`{"user_id":"090-5550-1287","n":"１２３４５６７"}`:    `{"user_id":"[phone]","n":"１２３４５６７"}`,
	} {
		if got := redacted(t, p, "content", text); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
		if got := redacted(t, p, "content", want); got != want {
			t.Errorf("%q changed again: %q", want, got)
		}
	}
}

func TestOrderNumbersDatesPricesAndIDsStay(t *testing.T) {
	p := start(t, `{}`)
	for _, text := range []string{
		"我的手机坏了，订单 88123456", "手机订单号是8812345678", "My phone broke, case 88123456", "Order no. 0123-456-789", "Bestellnummer: 0815 471 123",
		"注文番号は０１２３－４５６７－８９です", "#0123-456-789", `{"order_id":"0123-456-789"}`, "INV-0123-456789", "0123-456789-ab", "112-5550187-1234567",
		"2024-001-123", "123-456-789", "0123456789", "0000 1234 5678", "0123 4567 8901 2345", "ISBN 0-306-40615-2", "Boston, MA 02134-1234",
		"05-01-2024 10:30", "05.01.2024 1030", "05/01/24 1030", "05 01 2024 12", "01.02.2024-05.02.2024", "09.00-17.00 12", "05/2024-1234",
		"２０２４－０５－１７ １０：３０", "٢٠٢٤/٠٥/١٧", "(2019) 1234-1245", "45(12) 1234-1245", "08:15 123 4567", "01 2023 2024",
		"09.15.22.123456", "050124-103000",
		"512 345 678", "1 050 123 456 €", "12.050.123.456", "０．４１１１１１１１１１１１１１１１", "￥１２，３４５，６７８", "$ 012 345 678", "0.123 456 789",
		"010.001.002.003", "03 11 22 33 44 49", "01 02 03 04 05 06 07 08", "12 34 56 78 90", "コーヒー１２杯（３００円）", "\xff０\xef\xbc",
	} {
		if got := redacted(t, p, "content", text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}

func TestATokenIsTheSameInAnyScript(t *testing.T) {
	p := start(t, tokens)
	for plain, other := range map[string]string{
		"090-5550-1287": "０９０ー５５５０ー１２８７", "4111111111111111": "٤١١١١١١١١١١١١١١١", "ann@example.com": "ａｎｎ＠example.com",
	} {
		if got, want := redacted(t, p, "content", other), redacted(t, p, "content", plain); got != want || got == plain {
			t.Errorf("%s became %s, and %s became %s", other, got, plain, want)
		}
	}
}

func TestAnAmountInThousandsStaysBesideAPlusOrALabel(t *testing.T) {
	p := start(t, `{}`)
	for _, text := range []string{
		"The phone costs 1 299 000", "Telefon fiyatı 1.250.000 TL", "Телефон стоит 12 299 000 ₽", "Revenue +12 500 000 EUR", "By +1 250 000.00",
	} {
		if got := redacted(t, p, "content", text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
	for _, number := range []string{"21 234 567", "+1 415 555 0132", "+34 612 345 678", "+7 912 555.01.87", "4155550132"} {
		if got := redacted(t, p, "content", "My cell is "+number+"."); got != "My cell is [phone]." {
			t.Errorf("%q became %q", number, got)
		}
	}
}

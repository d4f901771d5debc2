package piiredactor

// ibanLength returns the length of a country's IBANs (ISO 13616, registry of 2025), or 0 if it has none.
func ibanLength(country string) int {
	switch country {
	case "NO":
		return 15
	case "BE":
		return 16
	case "DK", "FI", "FO", "GL", "NL", "SD", "FK":
		return 18
	case "MK", "SI":
		return 19
	case "AT", "BA", "EE", "KZ", "LT", "LU", "XK", "MN":
		return 20
	case "CH", "HR", "LI", "LV":
		return 21
	case "BG", "BH", "CR", "DE", "GB", "GE", "IE", "ME", "RS", "VA":
		return 22
	case "AE", "GI", "IL", "IQ", "TL", "OM", "SO":
		return 23
	case "AD", "CZ", "ES", "MD", "PK", "RO", "SA", "SE", "SK", "TN", "VG":
		return 24
	case "LY", "PT", "ST":
		return 25
	case "IS", "TR":
		return 26
	case "BI", "DJ", "FR", "GR", "IT", "MC", "MR", "SM":
		return 27
	case "AL", "AZ", "BY", "CY", "DO", "GT", "HU", "LB", "NI", "PL", "SV":
		return 28
	case "BR", "EG", "PS", "QA", "UA":
		return 29
	case "JO", "KW", "MU", "YE":
		return 30
	case "MT", "SC":
		return 31
	case "LC":
		return 32
	case "RU":
		return 33
	}
	return 0
}

// account matches an IBAN whose check digits begin at i. It must have its country's length, be unbroken or in groups of
// four, and pass the mod-97 check.
func account(text string, i int) (hit, bool) {
	start := i - 2
	hasCountry := start >= 0 && isLetter(text[i-2]) && isLetter(text[i-1])
	hasCheckDigits := i+1 < len(text) && isDigit(text[i+1])
	insideWord := start > 0 && isWordByte(text[start-1])
	if !hasCountry || !hasCheckDigits || insideWord {
		return hit{}, false
	}
	n := ibanLength(string([]byte{text[start] &^ 0x20, text[start+1] &^ 0x20}))
	if n == 0 {
		return hit{}, false
	}
	var code [34]byte
	at := start
	for k := 0; k < n; at++ {
		switch {
		case at == len(text):
			return hit{}, false
		case isDigit(text[at]):
			code[k] = text[at] - '0'
			k++
		case isLetter(text[at]):
			code[k] = text[at]&^0x20 - 'A' + 10
			k++
		default:
			sign, next := separator(text, at)
			endsGroup := (sign == ' ' || sign == '-') && k%4 == 0
			if !endsGroup || next == len(text) || !isAlnum(text[next]) {
				return hit{}, false
			}
			at = next - 1
		}
	}
	if at < len(text) && isWordByte(text[at]) {
		return hit{}, false
	}
	rest := 0
	for k := range n {
		v := int(code[(k+4)%n])
		if v >= 10 {
			rest = (rest*100 + v) % 97
		} else {
			rest = (rest*10 + v) % 97
		}
	}
	return hit{start, at, iban}, rest == 1
}

package textfile

import "bytes"

// maxExactInteger is 2^53, above which a double cannot hold every integer.
const maxExactInteger = "9007199254740992"

// QuoteLargeIntegers returns JSON with each integer beyond ±2^53 turned into a string. The protobuf JSON mapping reads a
// number in a free-form value as a double, which would change the last digits of an id. Numeric fields accept strings.
func QuoteLargeIntegers(data []byte) []byte {
	var quoted []byte
	copied := 0
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == '"':
			i += StringLength(data[i:], bytes.IndexByte) - 1
		case c == '-' || c >= '0' && c <= '9':
			end := len(data) - len(bytes.TrimLeft(data[i:], "0123456789+-.eE"))
			if isLargeInteger(bytes.TrimPrefix(data[i:end], []byte("-"))) {
				quoted = append(append(quoted, data[copied:i]...), '"')
				quoted, copied = append(append(quoted, data[i:end]...), '"'), end
			}
			i = end - 1
		}
	}
	if copied == 0 {
		return data
	}
	return append(quoted, data[copied:]...)
}

// StringLength returns the length of the JSON string with which a text begins, or of the text if the string does not end.
// indexByte is that of the package bytes or strings, which passes over an embedded file much faster than a loop does.
func StringLength[T string | []byte](text T, indexByte func(T, byte) int) int {
	for end := 1; ; end++ {
		quote := indexByte(text[end:], '"')
		if quote < 0 {
			return len(text)
		}
		end += quote
		escapes := 0
		for text[end-1-escapes] == '\\' {
			escapes++
		}
		if escapes%2 == 0 {
			return end + 1
		}
	}
}

func isLargeInteger(digits []byte) bool {
	large := len(digits) > len(maxExactInteger) || len(digits) == len(maxExactInteger) && string(digits) > maxExactInteger
	return large && digits[0] != '0' && !bytes.ContainsAny(digits, "+-.eE")
}

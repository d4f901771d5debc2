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
			for i++; i < len(data) && data[i] != '"'; i++ {
				if data[i] == '\\' {
					i++
				}
			}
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

func isLargeInteger(digits []byte) bool {
	large := len(digits) > len(maxExactInteger) || len(digits) == len(maxExactInteger) && string(digits) > maxExactInteger
	return large && digits[0] != '0' && !bytes.ContainsAny(digits, "+-.eE")
}

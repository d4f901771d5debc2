package textfile

import (
	"strings"
	"testing"
)

func TestDecode(t *testing.T) {
	for given, want := range map[string]string{
		"":                              "",
		"a\r\n\xff":                     "a\r\n\xff",
		BOM + "a\n" + BOM + "b":         "a\nb",
		"a" + BOM:                       "a" + BOM,
		"\xff\xfea\x00\xe9\x00\n\x00":   "aé\n",
		"\xfe\xff\x00a\xd8\x3d\xde\x00": "a😀",
	} {
		if got, err := Decode([]byte(given)); string(got) != want || err != nil {
			t.Errorf("%q: got %q, %v, want %q", given, got, err, want)
		}
	}
	for _, given := range []string{"\xff\xfea\x00b", "\xff\xfe\x00\x00a\x00\x00\x00", "a\x00b\x00", "\x00a\x00b"} {
		if got, err := Decode([]byte(given)); err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
			t.Errorf("%q: got %q, %v, want advice", given, got, err)
		}
	}
}

func TestQuoteLargeIntegers(t *testing.T) {
	for given, want := range map[string]string{
		`[9007199254740992,9007199254740993,-12345678901234567890]`: `[9007199254740992,"9007199254740993","-12345678901234567890"]`,
		`{"a\"12345678901234567890":12345678901234567890}`:          `{"a\"12345678901234567890":"12345678901234567890"}`,
		`[0.12345678901234567890,12345678901234567890e-3,"\`:        `[0.12345678901234567890,12345678901234567890e-3,"\`,
	} {
		if got := string(QuoteLargeIntegers([]byte(given))); got != want {
			t.Errorf("%s: got %s, want %s", given, got, want)
		}
	}
}

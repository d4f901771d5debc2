package cli

import (
	"strings"
	"testing"
)

func TestStandardInputIsDecodedAsAFileIs(t *testing.T) {
	for _, given := range []string{"café", "\ufeffcafé", "\xff\xfec\x00a\x00f\x00\xe9\x00"} {
		p := &Program{Stdin: strings.NewReader(given)}
		if got, err := p.TextOrInput(StandardInput); got != "café" || err != nil {
			t.Errorf("%q: got %q, %v", given, got, err)
		}
	}
	p := &Program{Stdin: strings.NewReader("caf\xe9")}
	if _, err := p.TextOrInput(StandardInput); err == nil || !strings.Contains(err.Error(), "standard input: is not valid UTF-8") {
		t.Errorf("Windows-1252: got %v", err)
	}
}

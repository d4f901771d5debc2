package python

import (
	"strings"
	"testing"
)

func TestPrintedObjectsBecomeJSON(t *testing.T) {
	for text, want := range map[string]string{
		`[M(_role=<Role.USER: 'user'>, n=None)]`: `[{"n":null,"role":"user","type":"M"}]`,
		`Part(type='text', of=Empty())`:          `{"of":{"type":"Empty"},"type":"text"}`,
		`<function <lambda>>`:                    `{"type":"object","value":"\u003cfunction \u003clambda\u003e\u003e"}`,
		`M('positional')`:                        "",
		`M(a=1`:                                  "",
		`<Role.USER: 'user'`:                     "",
		`<open`:                                  "",
		strings.Repeat("M(a=", 200) + "1" + strings.Repeat(")", 200): "",
	} {
		if got, ok := ParseObjects(text); ok != (want != "") || ok && string(got) != want {
			t.Errorf("%s: got %s, %t, want %s", text, got, ok, want)
		}
		if _, ok := ParseRepr(text); ok {
			t.Errorf("%s was read as a literal", text)
		}
	}
}

package console

import (
	"strings"
	"testing"
)

func TestEachParagraphHasTheDirectionOfItsWords(t *testing.T) {
	f := newFormatter()
	for text, want := range map[string]string{
		"iPhone 15 مشمول بالضمان":               `dir="rtl">iPhone`,
		"שלום is how Hebrew speakers say hello": `dir="ltr">שלום`,
		"مرحبا بك\n\nHello <b>":                 `dir="auto">Hello &lt;b&gt;`,
	} {
		for _, got := range []string{string(f.prose(text)), string(f.plain(text))} {
			if !strings.Contains(got, want) {
				t.Errorf("%q: got %s, want %s", text, got, want)
			}
		}
	}
	if got := string(f.prose("Hello") + f.plain("你好")); strings.Contains(got, "dir=") {
		t.Errorf("a text without words from right to left became %s", got)
	}
}

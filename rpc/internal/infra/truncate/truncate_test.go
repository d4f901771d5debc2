package truncate

import "testing"

func TestNoCharacterIsSplit(t *testing.T) {
	for _, c := range []struct {
		text  string
		limit int
		// want has the results of Bytes, BytesMarked, Runes and RunesMarked.
		want [4]string
	}{
		{"", 0, [4]string{"", "", "", ""}},
		{"a", 0, [4]string{"", "…", "", "…"}},
		{"aé😀", 2, [4]string{"a", "a…", "aé", "aé…"}},
		{"aé😀", 3, [4]string{"aé", "aé…", "aé😀", "aé😀"}},
		{"aé😀", 7, [4]string{"aé😀", "aé😀", "aé😀", "aé😀"}},
	} {
		got := [4]string{Bytes(c.text, c.limit), BytesMarked(c.text, c.limit), Runes(c.text, c.limit), RunesMarked(c.text, c.limit)}
		if got != c.want {
			t.Errorf("%q to %d: got %q, want %q", c.text, c.limit, got, c.want)
		}
	}
	if got := Bytes("a\xffb", 3); got != "ab" {
		t.Errorf("invalid UTF-8: got %q", got)
	}
}

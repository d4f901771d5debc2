package mask

import "testing"

func TestATextFitsOnlyWhatItsPlaceholdersCanHaveReplaced(t *testing.T) {
	for _, c := range []struct {
		text, original string
		want           bool
	}{
		{"[mail]", "ada@example.com", true},
		{"[mail:abc]", "ada%40example.com", true},
		{"tel:[phone]/1", "tel:+1 415 555 2671/1", true},
		{"REDACTED", "ada", true},
		{"[mail]", "ada", false},
		{"[mail]", "", false},
		{"[phone]", "ada@example.com", false},
		{"chat/[mail]", "post/ada@example.com", false},
		{"***", "[mail]", false},
		{"ada", "ada", false},
	} {
		if got := Fits(c.text, c.original); got != c.want {
			t.Errorf("Fits(%q, %q) = %v, want %v", c.text, c.original, got, c.want)
		}
	}
}

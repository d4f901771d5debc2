package render

import "testing"

func TestTruncate(t *testing.T) {
	tests := []struct {
		text    string
		columns int
		want    string
	}{
		{"heron", 5, "heron"}, {"herons", 5, "hero…"}, {"旅游旅游", 8, "旅游旅游"}, {"旅游旅游", 7, "旅游旅…"}, {"旅游旅游", 6, "旅游…"}, {"é", 1, "é"}, {"", 0, ""},
	}
	for _, tt := range tests {
		got := Truncate(tt.text, tt.columns)
		if got != tt.want || DisplayWidth(got) > tt.columns {
			t.Errorf("cut(%q, %d) = %q, want %q", tt.text, tt.columns, got, tt.want)
		}
	}
}

func TestQuoteValue(t *testing.T) {
	for in, want := range map[string]string{
		"./data": "./data", "/srv/dätå": "/srv/dätå", "": `""`, "my data": `"my data"`, "a\nready grpc=evil": `"a\nready grpc=evil"`,
		`say "hi"`: `"say \"hi\""`, "a\x1b[2Jb": `"a\x1b[2Jb"`, `C:\data`: `C:\data`,
	} {
		if got := QuoteValue(in); got != want {
			t.Errorf("%q: got %s, want %s", in, got, want)
		}
	}
}

func TestShellQuote(t *testing.T) {
	for in, want := range map[string]string{
		"bin/memory-graph": "bin/memory-graph", "/opt/my tools/mg": "'/opt/my tools/mg'", "it's": `'it'\''s'`, "": "''", "$(reboot)": "'$(reboot)'",
	} {
		if got := ShellQuote(in); got != want {
			t.Errorf("%q: got %s, want %s", in, got, want)
		}
	}
}

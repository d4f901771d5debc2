package records

import (
	"slices"
	"strconv"
	"testing"
)

func TestPrefixesOfALongerText(t *testing.T) {
	prefixes := func(text string, json bool, step int) []ContentDigest {
		p := newPrefixScanner(json)
		for part := range slices.Chunk([]byte(text), step) {
			_, _ = p.Write(part)
		}
		return p.finish()
	}
	for _, tt := range []struct {
		short, long string
		json        bool
	}{
		{"[\n {\n  \"a\": \"b c\" \n }\n]", "[\n {\n  \"a\": \"b c\" \n },\n {}\n]", true},
		{`{"a":1}` + "\r\n" + `{"b":"half`, `{"a":1}` + "\r\n" + `{"b":"half way"}`, true},
		{"a,b\r\n1,2", "a,b\r\n1,2\r\n3,4\r\n", false},
	} {
		short, long := prefixes(tt.short, tt.json, 1), prefixes(tt.long, tt.json, 100)
		if at := slices.Index(long, short[len(short)-1]); at < 0 || at == len(long)-1 {
			t.Errorf("%q is prefix %d of the %d of %q", tt.short, at, len(long), tt.long)
		}
	}
}

func TestAnItemIsARepeatAtAnyDistance(t *testing.T) {
	var r Repeats
	for want := range 2 {
		for i := range 300_000 {
			if got := r.next(ItemDigest([]byte(strconv.Itoa(i)))); got != want {
				t.Fatalf("item %d occurred %d times before, want %d", i, got, want)
			}
		}
	}
}

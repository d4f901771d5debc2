package noise

import (
	"strings"
	"testing"
)

// TestAPauseStandsBeforeEachStatement, and nothing moves to another line.
func TestAPauseStandsBeforeEachStatement(t *testing.T) {
	const source = `package p

func f(c chan int) (n int) {
	switch { // no statement may stand before a case
	case n == 0:
		n++; n++
	default:
	}
again:
	select {
	case <-c:
		goto again
	default:
		func() { n = 3 }()
	}
	if n > 2 {
		return 1
	}
	return n
}
`
	var b builder
	got, err := b.pauses([]byte(source))
	if err != nil {
		t.Fatal(err)
	}
	want := strings.NewReplacer("switch {", "noisePause(1);switch {", "n++; n++", "noisePause(2);n++; noisePause(3);n++", "again:\n", "noisePause(4);again:\n",
		"\tgoto", "\tnoisePause(5);goto", "func() { n", "noisePause(6);func() { noisePause(7);n", "if n", "noisePause(8);if n", "return 1", "noisePause(9);return 1",
		"return n", "noisePause(10);return n").Replace(source)
	if string(got) != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

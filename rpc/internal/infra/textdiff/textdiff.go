// Package textdiff compares two texts line by line, for the console.
//
// The cost is linear in the size of the texts. Beyond about 100 changed lines the result is still correct, but may mark
// more lines than necessary. It escapes nothing.
package textdiff

import (
	"strconv"
	"strings"

	"github.com/aymanbagabas/go-udiff/lcs"
)

// A Line is one line of a difference.
type Line struct {
	// Op is ' ' for an unchanged line, '-' for a removed one, '+' for an added one, and '@' for a note on omitted lines.
	Op   byte
	Text string
}

// Lines returns the difference of two texts, or nil if they are equal. context is the number of unchanged lines to keep
// on each side of a change. A negative one keeps all.
func Lines(before, after string, context int) (lines []Line) {
	if before == after {
		return nil
	}
	add := func(op byte, texts ...string) {
		for _, text := range texts {
			lines = append(lines, Line{op, text})
		}
	}
	addUnchanged := func(texts []string, head, tail int) {
		if omitted := len(texts) - head - tail; context >= 0 && omitted > 1 {
			add(' ', texts[:head]...)
			add('@', strconv.Itoa(omitted)+" unchanged lines")
			texts = texts[head+omitted:]
		}
		add(' ', texts...)
	}
	a, b := split(before), split(after)
	done, head := 0, 0
	for _, d := range lcs.DiffLines(a, b) {
		addUnchanged(a[done:d.Start], head, context)
		add('-', a[d.Start:d.End]...)
		add('+', b[d.ReplStart:d.ReplEnd]...)
		done, head = d.End, context
	}
	addUnchanged(a[done:], head, 0)
	return lines
}

func split(text string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(text, "\n")
}

// String returns the line with its Op in front.
func (l Line) String() string { return string(l.Op) + " " + l.Text }

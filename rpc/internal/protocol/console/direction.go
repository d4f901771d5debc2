package console

// This file chooses the direction of each paragraph. A browser's dir="auto" goes by the first letter, so it sets an
// Arabic sentence that begins with "iPhone 15" from left to right, which reverses its clauses.

import (
	"html"
	"strings"

	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/parser"
	"github.com/yuin/goldmark/text"
	"golang.org/x/text/unicode/bidi"
)

func isRightToLeft(r rune) bool {
	const firstHebrew = 0x590 // no earlier letter is written from right to left
	if r < firstHebrew {
		return false
	}
	p, _ := bidi.LookupRune(r)
	return p.Class() == bidi.R || p.Class() == bidi.AL
}

func isLeftToRight(r rune) bool {
	p, _ := bidi.LookupRune(r)
	return p.Class() == bidi.L
}

// A wordCount counts the words of a text by their direction. A number has none.
type wordCount struct{ leftToRight, rightToLeft int }

func countWords(s string) (c wordCount) {
	for word := range strings.FieldsSeq(s) {
		if strings.ContainsFunc(word, isRightToLeft) {
			c.rightToLeft++
		} else if strings.ContainsFunc(word, isLeftToRight) {
			c.leftToRight++
		}
	}
	return c
}

// direction is "rtl" from two words in five on, because such a text has more Latin names than a Latin text has Arabic ones.
func (c wordCount) direction() string {
	switch {
	case c.rightToLeft == 0:
		return "auto"
	case 3*c.rightToLeft >= 2*c.leftToRight:
		return "rtl"
	}
	return "ltr"
}

// directionOf returns the attribute dir of a title.
func directionOf(s string) string { return countWords(s).direction() }

// directedLines escapes a plain text. If it has words from right to left, each line gets its direction.
func directedLines(s string) string {
	if len(s) > maxFormattedBytes || !strings.ContainsFunc(s, isRightToLeft) {
		return html.EscapeString(s)
	}
	var lines strings.Builder
	for line := range strings.Lines(s) {
		lines.WriteString(`<span class="line" dir="` + directionOf(line) + `">` + html.EscapeString(line) + "</span>")
	}
	return lines.String()
}

// directedBlocks gives each block of Markdown its direction, if the text has words from right to left.
type directedBlocks struct{}

// Transform implements parser.ASTTransformer.
func (directedBlocks) Transform(document *ast.Document, reader text.Reader, _ parser.Context) {
	if strings.ContainsFunc(string(reader.Source()), isRightToLeft) {
		direct(document, reader.Source())
	}
}

// direct returns the words of a node outside code. The items of a list take its direction, so that their markers align.
func direct(n ast.Node, source []byte) (c wordCount) {
	switch n := n.(type) {
	case *ast.Text:
		return countWords(string(n.Value(source)))
	case *ast.CodeSpan:
		return c
	}
	for child := n.FirstChild(); child != nil; child = child.NextSibling() {
		words := direct(child, source)
		c.leftToRight += words.leftToRight
		c.rightToLeft += words.rightToLeft
	}
	if n.Type() == ast.TypeBlock && n.Kind() != ast.KindListItem {
		n.SetAttributeString("dir", []byte(c.direction()))
	}
	return c
}

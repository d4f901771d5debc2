package recorded

// This file finds the documents that an application has pasted into a user's message.

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// DocumentTexts are documents that a message may contain, whole or cut.
type DocumentTexts struct{ ids, texts []string }

// AddSession adds the documents of a session whose id is wanted. A nil function wants all. Any message of the session
// may contain them, because a call names its documents but not the message that has them.
func (d *DocumentTexts) AddSession(v graph.View, session graph.Position, wanted func(id string) bool) error {
	for n, err := range stored.Walk(v, graph.Walk{Session: session, Type: stored.DocumentType}) {
		if err != nil {
			return err
		}
		if wanted != nil && !wanted(n.Id) {
			continue
		}
		text, err := stored.In(v).Text(n.Node, stored.ContentField)
		if err != nil {
			return err
		}
		d.ids = append(d.ids, n.Id)
		d.texts = append(d.texts, text)
	}
	return nil
}

// Add adds a document, unless its text is empty or known.
func (d *DocumentTexts) Add(id, text string) {
	if text != "" && !slices.Contains(d.texts, text) {
		d.ids = append(d.ids, id)
		d.texts = append(d.texts, text)
	}
}

// AreIn reports whether a message contains one of the documents.
func (d *DocumentTexts) AreIn(text string) bool {
	return slices.ContainsFunc(d.locateIn(text), func(found location) bool { return len(found.ranges) > 0 })
}

func (d *DocumentTexts) locateIn(text string) []location {
	if len(d.texts) == 0 {
		return nil
	}
	return locate([]message.Message{message.NewText(message.User, text)}, d.texts)
}

// Blank returns a message with spaces in place of the documents, so that the other words keep their offsets.
func (d *DocumentTexts) Blank(text string) string {
	var ranges []ByteRange
	for _, found := range d.locateIn(text) {
		ranges = append(ranges, found.ranges...)
	}
	if len(ranges) == 0 {
		return text
	}
	slices.SortFunc(ranges, func(a, b ByteRange) int { return a.Start - b.Start })
	blanked := []byte(text)
	position := 0
	previousEnd := 0
	for r, at := range skeleton(text) {
		for len(ranges) > 0 && ranges[0].End <= position {
			ranges = ranges[1:]
		}
		if len(ranges) > 0 && position >= ranges[0].Start {
			if position > ranges[0].Start { // the skeleton lacks the escapes and marks within a document
				at.Start = previousEnd
			}
			copy(blanked[at.Start:], strings.Repeat(" ", at.End-at.Start))
		}
		position += utf8.RuneLen(r)
		previousEnd = at.End
	}
	return string(blanked)
}

// Quoted returns the ids of the documents that a quote from a message overlaps. It returns none if the message also has
// the quote outside of them.
func (d *DocumentTexts) Quoted(text, quote string) (ids []string) {
	locations := d.locateIn(text)
	quote = strings.Trim(lowerSkeleton(quote), ".")
	if len(locations) == 0 || quote == "" {
		return nil
	}
	input := lowerSkeleton(text)
	for _, at := range occurrencesOf(quote, input) {
		overlaps := func(other ByteRange) bool { return at.Start < other.End && other.Start < at.End }
		before := len(ids)
		for i, found := range locations {
			if slices.ContainsFunc(found.ranges, overlaps) {
				ids = append(ids, d.ids[i])
			}
		}
		if len(ids) == before {
			return nil
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// lowerSkeleton returns the skeleton of a text in lower case, as far as that keeps its offsets.
func lowerSkeleton(text string) string {
	return strings.Map(func(r rune) rune {
		if lower := unicode.ToLower(r); utf8.RuneLen(lower) == utf8.RuneLen(r) {
			return lower
		}
		return r
	}, string(appendSkeleton(nil, text)))
}

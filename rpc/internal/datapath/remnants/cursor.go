package remnants

// Lists order rows with equal sort values by position, which an archival or a restore changes. This file detects when that
// happens between two pages.

import (
	"encoding/binary"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// CrossedWarning is the warning of a page for which [MayHaveCrossed] holds.
const CrossedWarning = "rows that tie with the end of the previous page may be missing or repeated, because sessions were " +
	"archived or restored meanwhile: list again from the first page"

// MayHaveCrossed reports whether a row may have changed sides of a cursor since newest was the last position of the graph.
// Archived rows sort above live ones, so a restored row cannot cross the cursor of a live row.
func MayHaveCrossed(row, cursor graph.Place, newest graph.Position) bool {
	eitherArchived := IsArchived(row.Position) || IsArchived(cursor.Position)
	return eitherArchived && row.Time == cursor.Time && StoredAt(row.Position) > newest
}

// A Cursor resumes a list of live and archived rows.
type Cursor struct {
	// Place is nil on the first page.
	Place  *graph.Place
	tokens txn.Tokens
	// newest was the last position of the graph when the list reached the sort value of Place.
	newest  graph.Position
	crossed bool
}

// ReadCursor verifies a page token, which may be empty.
func ReadCursor(tokens txn.Tokens, token string) (c Cursor, err error) {
	c = Cursor{tokens: tokens, newest: graph.Position(tokens.System.Position)}
	if !strings.Contains(token, ".") {
		c.Place, err = tokens.Cursor(token)
		return c, err
	}
	raw, err := tokens.VerifyBytes(token)
	if err != nil {
		return c, err
	}
	var numbers [3]uint64
	_, err = binary.Decode(raw, binary.BigEndian, &numbers)
	c.Place = &graph.Place{Time: int64(numbers[0]), Position: graph.Position(numbers[1])}
	c.newest = graph.Position(numbers[2])
	return c, err
}

// Token returns the token of the next page, or "" for nil.
func (c *Cursor) Token(next *graph.Place) string {
	if next == nil {
		return ""
	}
	newest := graph.Position(c.tokens.System.Position)
	if c.Place != nil && c.Place.Time == next.Time {
		newest = c.newest
	}
	raw := binary.BigEndian.AppendUint64(nil, uint64(next.Time))
	raw = binary.BigEndian.AppendUint64(raw, uint64(next.Position))
	return c.tokens.SignBytes(binary.BigEndian.AppendUint64(raw, uint64(newest)))
}

// Observe checks a row that the list reads, on either side of the cursor.
func (c *Cursor) Observe(row graph.Place) {
	if c.Place != nil && MayHaveCrossed(row, *c.Place, c.newest) {
		c.crossed = true
	}
}

// Warnings returns a warning if an observed row may have crossed the cursor.
func (c *Cursor) Warnings() []string {
	if !c.crossed {
		return nil
	}
	return []string{CrossedWarning}
}

package search

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A Cursor is where a page begins. Hits in order of time resume at a key. Scores change with every write, so the other
// orders count the earlier results, among the nodes that existed at the first page.
type Cursor struct {
	// Offset counts the results on earlier pages, and Rejected the nodes that those pages read and rejected.
	Offset, Rejected int64
	// Newest, if not 0, is the highest position that can be a hit.
	Newest graph.Position
	// Checksum, if not 0, identifies the set of the earlier results.
	Checksum uint64
	// Last, if not zero, is the sort key of the last node that a time-ordered page has passed.
	Last [2]int64
}

// CursorOf returns the cursor in a page token, or, if the token is empty, the cursor after offset results.
func CursorOf(tokens txn.Tokens, token string, offset int32) (c Cursor, err error) {
	if token == "" {
		return Cursor{Offset: int64(offset)}, nil
	}
	encoded, err := tokens.VerifyBytes(token)
	if err == nil {
		_, err = binary.Decode(encoded, binary.BigEndian, &c)
	}
	return c, err
}

// Token returns the page token of a cursor, "" for nil.
func (c *Cursor) Token(tokens txn.Tokens) string {
	if c == nil {
		return ""
	}
	encoded, _ := binary.Append(nil, binary.BigEndian, c) // a Cursor has a fixed size
	return tokens.SignBytes(encoded)
}

// restrictToCursor leaves out the nodes that were stored after the first page, and the nodes up to the cursor's sort
// key.
func (s *searcher) restrictToCursor(c Cursor) {
	if c.Newest != 0 {
		s.test(func(d document) bool { return d.position <= c.Newest })
	}
	if c.Last != [2]int64{} {
		s.test(func(d document) bool {
			order := s.timedMatch(ref{}, d, 0).order
			return slices.Compare(order[:], c.Last[:]) < 0
		})
	}
}

// countResult adds a result of this page or an earlier one to the checksum.
func (p *page) countResult(c *candidate) {
	at := c.position
	if p.request.GroupBySession {
		at = c.session
	}
	mixed := uint64(at) * 0x9e3779b97f4a7c15
	p.checksum += mixed ^ mixed>>29
}

// nextCursor returns the cursor that follows a complete page, or nil. newest is the highest position in the snapshot.
func (p *page) nextCursor(newest graph.Position) *Cursor {
	from := p.options.From
	if from.Checksum != 0 && from.Checksum != p.skippedChecksum {
		p.reply.Warnings = append(p.reply.Warnings,
			"the order has changed since the previous page, so a result may repeat or be missing: search again, or order by time")
	}
	offset := from.Offset + int64(p.results)
	switch {
	case !p.more && !p.stopped:
		return nil
	case byTime(p.request.OrderBy) && !p.request.GroupBySession:
		return &Cursor{Last: p.last}
	case offset > MaxOffset:
		p.reply.Warnings = append(p.reply.Warnings, fmt.Sprintf("paging ends after %d results: narrow the query", MaxOffset))
		return nil
	}
	return &Cursor{Offset: offset, Rejected: int64(p.rejected), Newest: cmp.Or(from.Newest, newest), Checksum: p.checksum}
}

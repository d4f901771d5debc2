package txn

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// Limits of a list.
const (
	DefaultLimit = 100
	MaxLimit     = 1000
	// maxSkipped ends a page that has passed over so many records, however few matched.
	maxSkipped = 100_000
)

// Limit checks the field `limit` of a list, and applies its default.
func Limit(n int32) (int, error) {
	if n < 0 || n > MaxLimit {
		return 0, graph.Invalidf("limit", "must be 0 to %d, got %d", MaxLimit, n)
	}
	return cmp.Or(int(n), DefaultLimit), nil
}

// ComparePlaces orders sort keys, lowest first.
func ComparePlaces(a, b graph.Place) int {
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Position, b.Position))
}

// A Page collects one page of a list that is read in the order of its sort keys. It ends at its limit, at the size of a
// reply, or after too many records that did not match. The next page resumes at a key, so writes do not shift it.
type Page[T proto.Message] struct {
	Items []T
	// Next is the cursor of the next page. It is nil unless the page ended before the list did.
	Next *graph.Place

	limit, skipped int
	last           graph.Place
	budget         *PageBudget
}

// NewPage returns an empty page. Limit 0 means that the caller cannot ask for another, so a list that does not fit is an error.
func NewPage[T proto.Message](ctx context.Context, limit int) *Page[T] {
	return &Page[T]{limit: limit, budget: NewPageBudget(ctx, limit > 0)}
}

// Add offers the next item, with the cursor that resumes after it. It returns false if the page is full without the item.
func (p *Page[T]) Add(item T, cursor graph.Place) (added bool, err error) {
	full := p.limit > 0 && len(p.Items) == p.limit
	if !full {
		full, err = p.budget.Add(item)
	}
	if err != nil || full {
		p.Next = &p.last
		return false, err
	}
	p.Items = append(p.Items, item)
	p.last = cursor
	return true, nil
}

// Skip passes over a record that does not match. It returns false if the page ends there.
func (p *Page[T]) Skip(cursor graph.Place) (more bool) {
	p.last = cursor
	p.skipped++
	if p.skipped == maxSkipped {
		p.Next = &p.last
	}
	return p.Next == nil
}

// PageSize checks a page_size; 0 is no paging.
func PageSize(n int32, most int) (int, error) {
	if n < 0 || int(n) > most {
		return 0, graph.Invalidf("page_size", "must be 0 to %d, got %d", most, n)
	}
	return int(n), nil
}

// A PageBudget keeps a reply below graph.MaxReplyBytes, and charges it to the memory budget of its call.
type PageBudget struct {
	call  *Call
	paged bool
	used  int
}

// NewPageBudget returns the budget of a call's reply. paged is false if the caller cannot ask for a next page.
func NewPageBudget(ctx context.Context, paged bool) *PageBudget {
	return &PageBudget{call: CallOf(ctx), paged: paged}
}

// EntryOverhead is the tag and the length of a list entry, in bytes.
const EntryOverhead = 8

// Add counts an entry. full means that the entry belongs on the next page. Without paging that is an error, because a
// reply is never truncated silently.
func (b *PageBudget) Add(m proto.Message) (full bool, err error) {
	size := proto.Size(m) + EntryOverhead
	if b.used+size <= MaxPageBytes || b.used == 0 {
		b.used += size
		return false, b.call.ReserveReply(b.used)
	}
	if b.paged {
		return true, nil
	}
	return false, &graph.Error{Kind: graph.Exhausted, Field: "page_size", Reason: graph.ReasonReplyTooLarge,
		Message: "the reply would exceed 4 MiB: set page_size and follow next_page_token"}
}

// MaxPageBytes leaves space in a reply for the count and the token.
const MaxPageBytes = graph.MaxReplyBytes - 4<<10

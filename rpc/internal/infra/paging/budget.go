package paging

// A filter with few matches would make one page read the whole store: to list 50 tool calls that contain an absent text,
// a server would read every tool call. So a list charges its reads to a budget, and ends its page or its count when that is spent.

import "context"

// The costs of reads. The unit is one row of an index scan, about a microsecond.
const (
	// DefaultBudget is the budget of a call, unless its context has another.
	DefaultBudget = 100_000
	seekCost      = 10
	// A node needs a compressed block of its own, unless it is within nearPositions of the previous one.
	nodeCost      = 50
	nearNodeCost  = 5
	nearPositions = 4
	// A budget pays for at least minCandidates, because none is charged more than its share. An expensive read, such as that
	// of a day's scores, often serves the next candidates too, and every page would repeat it.
	minCandidates = 100
)

// A Budget counts the reads of one call. A nil Budget has no limit. It is not safe for concurrent use.
type Budget struct {
	limit, spent int64
	// pending is the cost of the current candidate.
	pending  int64
	lastNode uint64
}

type budgetKey struct{}

// WithBudget returns a context whose lists have another budget, or none for 0. Like a [Count], it works only within the
// server's process.
func WithBudget(ctx context.Context, rows int64) context.Context {
	return context.WithValue(ctx, budgetKey{}, rows)
}

// WithoutBudget returns the context for a caller that needs full pages and exact totals, whatever they cost.
func WithoutBudget(ctx context.Context) context.Context { return WithBudget(ctx, 0) }

// NewBudget returns the budget of a call.
func NewBudget(ctx context.Context) *Budget {
	rows, isSet := ctx.Value(budgetKey{}).(int64)
	if !isSet {
		rows = DefaultBudget
	}
	if rows == 0 {
		return nil
	}
	return &Budget{limit: rows}
}

// Limit returns the size of a budget that is not nil.
func (b *Budget) Limit() int64 { return b.limit }

// MaxNodes returns how many scattered nodes a budget that is not nil pays for, and at least 1.
func (b *Budget) MaxNodes() int { return int(max(1, b.limit/nodeCost)) }

// Next ends the reads for one candidate of a list, and reports whether the list may test another.
func (b *Budget) Next() (more bool) {
	if b == nil {
		return true
	}
	b.spent += min(b.pending, max(1, b.limit/minCandidates))
	b.pending = 0
	return b.spent < b.limit
}

// Reset forgets the reads so far, for another scan.
func (b *Budget) Reset() {
	if b != nil {
		b.spent = 0
		b.pending = 0
	}
}

// ChargeRow charges the next row of a scan.
func (b *Budget) ChargeRow() { b.charge(1) }

// ChargeSeek charges the start of a scan, or the read of a single row.
func (b *Budget) ChargeSeek() { b.charge(seekCost) }

// ChargeNode charges the read of the node at a position.
func (b *Budget) ChargeNode(position uint64) {
	if b == nil {
		return
	}
	distance := max(position, b.lastNode) - min(position, b.lastNode)
	if distance <= nearPositions {
		b.charge(nearNodeCost)
	} else {
		b.charge(nodeCost)
	}
	b.lastNode = position
}

func (b *Budget) charge(cost int64) {
	if b != nil {
		b.pending += cost
	}
}

// Flag returns the value of a reply's field that is present only if it is true.
func Flag(isSet bool) *bool {
	if !isSet {
		return nil
	}
	return &isSet
}

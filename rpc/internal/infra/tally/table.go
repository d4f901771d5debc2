package tally

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

const (
	// MaxSenders bounds the senders of a tenant. Those that were seen longest ago are summed as OtherService.
	MaxSenders   = 100
	OtherService = "(other)"
	// RefusedService has the requests that were refused as a whole.
	RefusedService = "(refused)"
	// maxSenderCalls and maxTenantCalls bound the calls that are remembered, and so the nodes that a report reads.
	maxSenderCalls = 1000
	maxTenantCalls = 10_000
)

// Rows are the counts of some senders.
type Rows map[Sender]*peerpb.SenderCounts

func (r Rows) row(s Sender) *peerpb.SenderCounts {
	if r[s] == nil {
		s = Sender{strings.Clone(s.Service), strings.Clone(s.Instrumentation)} // a name may be a slice of a large request
		r[s] = &peerpb.SenderCounts{Service: s.Service, Instrumentation: s.Instrumentation, Counts: map[string]*peerpb.SenderCount{}}
	}
	return r[s]
}

// Add adds the counts of a sender.
func (r Rows) Add(from *peerpb.SenderCounts) {
	r.addAs(Sender{from.Service, from.Instrumentation}, from)
}

func (r Rows) addAs(s Sender, from *peerpb.SenderCounts) {
	to := r.row(s)
	to.LastSeen = max(to.LastSeen, from.LastSeen)
	to.Calls = append(to.Calls, from.Calls...)
	to.Totals = append(to.Totals, from.Totals...)
	for outcome, count := range from.Counts {
		AddCount(to, outcome, count)
	}
}

// AddCount adds to one count of a row, which keeps the later example.
func AddCount(row *peerpb.SenderCounts, outcome string, from *peerpb.SenderCount) {
	if row.Counts[outcome] == nil {
		row.Counts[outcome] = &peerpb.SenderCount{}
	}
	to := row.Counts[outcome]
	to.Count += from.GetCount()
	if from.GetLastSeen() >= to.LastSeen {
		to.LastSeen = from.GetLastSeen()
		to.Example = cmp.Or(from.GetExample(), to.Example)
	}
}

// Sorted trims the rows to their latest calls, and returns them by service and instrumentation.
func (r Rows) Sorted() (all []*peerpb.SenderCounts) {
	r.trimCalls(1)
	for _, s := range slices.SortedFunc(maps.Keys(r), Sender.Compare) {
		all = append(all, r[s])
	}
	return all
}

// trimCalls cuts each row that has more than slack times its share of calls down to that share.
func (r Rows) trimCalls(slack int) {
	for _, row := range r {
		share := min(maxSenderCalls, maxTenantCalls/len(r))
		row.Calls = latest(row.Calls, share, slack)
		row.Totals = latest(row.Totals, share, slack)
	}
}

func latest(calls []*peerpb.SenderCall, share, slack int) []*peerpb.SenderCall {
	if len(calls) <= slack*share {
		return calls
	}
	slices.SortStableFunc(calls, func(a, b *peerpb.SenderCall) int { return cmp.Compare(a.Time, b.Time) })
	return slices.Clone(calls[len(calls)-share:])
}

// evict enforces MaxSenders.
func (r Rows) evict() {
	other := Sender{Service: OtherService}
	excess := len(r) - MaxSenders
	if r[other] != nil {
		excess--
	}
	if excess <= 0 {
		return
	}
	oldest := slices.SortedFunc(maps.Keys(r), func(a, b Sender) int { return cmp.Compare(r[a].LastSeen, r[b].LastSeen) })
	oldest = slices.DeleteFunc(oldest, func(s Sender) bool { return s == other })
	for _, s := range oldest[:excess] {
		r.addAs(other, r[s])
		delete(r, s)
	}
}

// A Table has the counts of a node.
type Table struct {
	clock func() time.Time
	since int64

	mu      sync.Mutex
	tenants map[graph.Tenant]Rows
	totals  map[graph.Tenant]Totals
}

// NewTable returns a table that counts from now on.
func NewTable(clock func() time.Time) *Table {
	return &Table{clock: clock, since: clock().UnixNano(), tenants: map[graph.Tenant]Rows{}, totals: map[graph.Tenant]Totals{}}
}

// Begin returns the tally of a request, or nil if the table is nil.
func (t *Table) Begin(tenant graph.Tenant) *Tally {
	if t == nil {
		return nil
	}
	return &Tally{table: t, tenant: tenant, now: t.clock().UnixNano(), items: Rows{}, committed: Rows{}}
}

func (t *Table) add(tenant graph.Tenant, counted Rows) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tenants[tenant] == nil {
		t.tenants[tenant] = Rows{}
		t.totals[tenant] = Totals{}
	}
	rows := t.tenants[tenant]
	for _, row := range counted {
		rows.Add(row)
		t.totals[tenant].add(row)
	}
	rows.evict()
	rows.trimCalls(2) // so that few requests pay for it
}

// Read returns a copy of a tenant's counts.
func (t *Table) Read(tenant graph.Tenant) *peerpb.SendersReply {
	copied := Rows{}
	t.mu.Lock()
	for _, row := range t.tenants[tenant] {
		copied.Add(row)
	}
	t.mu.Unlock()
	return &peerpb.SendersReply{Since: t.since, Senders: copied.Sorted()}
}

// Forget drops the counts of the tenants that were deleted.
func (t *Table) Forget(isDeleted func(graph.Tenant) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.tenants, func(tenant graph.Tenant, _ Rows) bool { return isDeleted(tenant) })
	maps.DeleteFunc(t.totals, func(tenant graph.Tenant, _ Totals) bool { return t.tenants[tenant] == nil })
}

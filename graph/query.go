package graph

import (
	"errors"
	"iter"
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Query selects nodes, newest first. It is validated on construction and can run on any view.
type Query struct {
	session       string
	nodeType      pb.NodeType
	after, before *int64
	filters       []filter
	// most limits the rows that one call may read. It is MaxScanRows except in tests.
	most int
}

// NewQuery validates a request and returns its query. The caller handles the paging fields.
func NewQuery(req *pb.QueryRequest) (*Query, error) {
	q := &Query{nodeType: req.GetNodeType(), most: MaxScanRows}
	if req.SessionId != nil {
		id, err := CheckSessionID("session_id", req.GetSessionId())
		if err != nil {
			return nil, err
		}
		q.session = id
	}
	if _, known := pb.NodeType_name[int32(q.nodeType)]; !known {
		return nil, invalid("node_type", "%d is no node type", q.nodeType)
	}
	var err error
	if q.after, err = bound("after", req.After); err != nil {
		return nil, err
	}
	if q.before, err = bound("before", req.Before); err != nil {
		return nil, err
	}
	q.filters, err = newFilters(req.Filters)
	return q, err
}

// Selects reports whether a node meets every condition of the query.
func (q *Query) Selects(n *pb.Node) bool {
	at := Time(n)
	inSession := q.session == "" || q.session == n.GetSessionId()
	ofType := q.nodeType == 0 || q.nodeType == n.GetType()
	if !inSession || !ofType {
		return false
	}
	tooEarly := q.after != nil && at < *q.after
	tooLate := q.before != nil && at > *q.before
	return !tooEarly && !tooLate && all(q.filters, n)
}

// Sessions selects all sessions.
func Sessions() *Query { return &Query{nodeType: session, most: MaxScanRows} }

func bound(field string, t *timestamppb.Timestamp) (*int64, error) {
	if err := checkTime(field, t); err != nil || unset(t) {
		return nil, err
	}
	ns := nanos(t)
	return &ns, nil
}

// Scans reports whether the query must read and filter records one by one without being limited to a session.
func (q *Query) Scans() bool {
	if q.session != "" || len(q.filters) == 0 {
		return false
	}
	return len(q.filters) > 1 || q.filters[0].attribute == nil
}

// Paging selects a page of the matches and limits its cost.
type Paging struct {
	// From is a cursor to resume after. If it is set, Offset is ignored.
	From *Place
	// Offset and Limit count matches; neither is negative. Limit 0 returns none.
	Offset, Limit int
	// SkipTotal leaves Page.Total 0.
	SkipTotal bool
	// MaxBytes limits the size of the page, except that the first row is always returned. 0 means no limit.
	MaxBytes int
	// Grown, if not nil, is called with the size of the page each time it grows. An error aborts the read.
	Grown func(bytes int) error
	// Expired reports whether the caller's deadline is near, in which case counting stops.
	Expired func() bool
	// Undecoded, if not nil, may return a node that saves decoding a record: see [NodeRecord.Undecoded].
	Undecoded func(NodeRecord) *pb.Node
}

// Page is one page of a query's matches.
type Page struct {
	Nodes []*pb.Node
	// Total is the number of matches, a lower bound when LowerBound is set.
	Total      int64
	LowerBound bool
	// Next is where the next page starts, nil on the last one.
	Next *Place
}

// Page reads one page and counts all matches. An unindexed filter scans rows: Page returns Exhausted if MaxScanRows
// rows do not fill the page, and the total is a lower bound if counting reaches that limit.
func (q *Query) Page(v View, p Paging) (Page, error) {
	var page Page
	skip, bytes := p.Offset, 0
	if p.From != nil {
		skip = 0
	}
	full := func() bool { return len(page.Nodes) == p.Limit }
	late := func() bool {
		hasFullPage := p.Limit > 0 && full()
		return hasFullPage && p.Expired != nil && p.Expired()
	}
	err := q.each(v, p.From, skip, p.Limit+1, late, func(m Match) (bool, error) {
		if full() {
			return false, nil
		}
		n, size, err := m.measure()
		if err != nil {
			return false, err
		}
		if p.MaxBytes > 0 && len(page.Nodes) > 0 && bytes+size > p.MaxBytes {
			return false, nil
		}
		bytes += size
		if p.Grown != nil {
			if err := p.Grown(bytes); err != nil {
				return false, err
			}
		}
		if n == nil && p.Undecoded != nil {
			n = p.Undecoded(m.rec)
		}
		if n == nil {
			if n, err = m.Node(); err != nil {
				return false, err
			}
		}
		page.Nodes = append(page.Nodes, n)
		place := m.Place
		page.Next = &place
		return true, nil
	}, func() { page.Next = nil })
	if full() && errors.Is(err, Exhausted) { // the next page determines whether more matches exist
		err = nil
	}
	if err != nil || p.SkipTotal {
		return page, err
	}
	page.Total, page.LowerBound, err = q.count(v, p.Expired)
	return page, err
}

// measure returns an upper bound on the node's size in a reply. A session's mutable state is stored separately, so
// measure has to build a session node, and returns it for reuse.
func (m *Match) measure() (made *pb.Node, size int, err error) {
	if err := m.find(); err != nil {
		return nil, 0, err
	}
	if m.Type != session {
		return nil, len(m.rec.Wire) + wireOverhead, nil
	}
	made, err = m.Node()
	return made, proto.Size(made) + wireOverhead, err
}

// wireOverhead is the most bytes that a reply adds to a stored node: revision, timestamps and length prefixes.
const wireOverhead = 64

// A Match is a node that a query selected.
type Match struct {
	Entry
	view View
	rows NodeReader
	rec  NodeRecord
	node *pb.Node
}

// Node returns the decoded node, as [Present] does.
func (m *Match) Node() (*pb.Node, error) {
	if err := m.load(); err != nil {
		return nil, err
	}
	return present(m.view, m.rec, m.node)
}

// Wire returns the encoding of the result of Node; the caller may retain it. It copies the stored bytes without
// decoding them, except for a session, whose mutable state is stored separately.
func (m *Match) Wire() ([]byte, error) {
	if err := m.find(); err != nil {
		return nil, err
	}
	if m.Type == session {
		n, err := m.Node()
		if err != nil {
			return nil, err
		}
		return Encode(n), nil
	}
	return m.rec.sent(), nil
}

// find reads the record.
func (m *Match) find() error {
	if m.rec.Position != 0 {
		return nil
	}
	rec, ok, err := m.rows.NodeAt(m.Position)
	if err != nil || !ok {
		return orDamaged(err, m.Position)
	}
	m.rec = rec
	return nil
}

func (m *Match) load() error {
	if m.node != nil {
		return nil
	}
	err := m.find()
	if err == nil {
		m.node, err = m.rec.Node()
	}
	return err
}

// Present decodes a record for a reader. For a session it adds the mutable state and, if archived, the archive id.
func Present(v View, rec NodeRecord) (*pb.Node, error) {
	n, err := rec.Node()
	if err != nil {
		return nil, err
	}
	return present(v, rec, n)
}

func present(v View, rec NodeRecord, n *pb.Node) (*pb.Node, error) {
	if s := n.GetSession(); s != nil {
		state, err := sessionState(v, rec.Position)
		if err != nil {
			return nil, err
		}
		fill(s, state)
		if state.State == SessionArchived {
			return n, addArchiveID(v, rec.Position, s)
		}
	}
	return n, nil
}

// Each visits matches in order until visit returns false. It resumes after from if that is not nil, omits the first
// skip matches, and visits up to most (all if negative). If it runs out of matches, it calls end, which may be nil.
func (q *Query) Each(v View, from *Place, skip, most int, visit func(Match) (bool, error), end func()) error {
	return q.each(v, from, skip, most, nil, visit, end)
}

func (q *Query) each(v View, from *Place, skip, most int, expired func() bool, visit func(Match) (bool, error), end func()) error {
	walk, err := q.walk(v)
	if err != nil {
		return err
	}
	walk.From = from
	rows := v.NodeReader()
	defer rows.Close()
	for m, err := range q.matches(v, rows, walk, expired) {
		if err != nil {
			return err
		}
		if skip > 0 {
			skip--
			continue
		}
		if most == 0 {
			return nil
		}
		most--
		more, err := visit(m)
		isLast := most == 0 && end == nil // stop now: the next match may take a long scan
		if err != nil || !more || isLast {
			return err
		}
	}
	if end != nil {
		end()
	}
	return nil
}

// walk picks the cheapest index that covers the query: by session, else by the first indexed filter, else by time.
func (q *Query) walk(v View) (Walk, error) {
	w := Walk{Type: q.nodeType, After: q.after, Before: q.before}
	at, err := q.sessionAt(v)
	if err != nil {
		return w, err
	}
	w.Session = at
	if at == 0 && len(q.filters) > 0 && q.filters[0].attribute != nil {
		w.Attribute = q.filters[0].attribute
	}
	return w, nil
}

func (q *Query) sessionAt(v View) (Position, error) {
	if q.session == "" {
		return 0, nil
	}
	rec, ok, err := v.NodeByID(q.session)
	if err != nil {
		return 0, err
	}
	if !ok || rec.Session != rec.Position {
		return 0, missing("session", "Session", q.session)
	}
	return rec.Position, nil
}

// deadlineCheckEntries is the number of entries scanned between deadline checks.
const deadlineCheckEntries = 1024

// matches filters a walk. It reads rows only for filters that the index does not cover. If expired is not nil and
// returns true, the walk ends with the same error as for an exhausted scan budget.
func (q *Query) matches(v View, rows NodeReader, w Walk, expired func() bool) iter.Seq2[Match, error] {
	filters := q.filters
	if w.Attribute != nil {
		filters = filters[1:]
	}
	return func(yield func(Match, error) bool) {
		passed := 0
		for e, err := range v.Walk(w) {
			if err == nil && w.Type == 0 && Hidden(e.Type) {
				continue
			}
			m := Match{Entry: e, view: v, rows: rows}
			passed++
			overBudget := len(filters) > 0 && passed > q.most
			checksDeadline := expired != nil && passed%deadlineCheckEntries == 0
			switch {
			case err != nil:
			case overBudget, checksDeadline && expired():
				err = q.spent()
			case len(filters) > 0:
				err = m.load()
			}
			if err != nil {
				yield(m, err)
				return
			}
			if all(filters, m.node) && !yield(m, nil) {
				return
			}
		}
	}
}

func (q *Query) spent() error {
	return &Error{Kind: Exhausted, Reason: ReasonBudget, Message: "the filters would read more than " + strconv.Itoa(q.most) +
		" records in one call: narrow the query by session, type, time or an indexed filter"}
}

func all(filters []filter, n *pb.Node) bool {
	for _, f := range filters {
		if !f.matches(n) {
			return false
		}
	}
	return true
}

// count counts all matches. It uses counters if possible, and otherwise a walk that stops at MaxScanRows or when
// expired returns true (docs/internals/decisions.md, D14).
func (q *Query) count(v View, expired func() bool) (n int64, lowerBound bool, err error) {
	w, err := q.walk(v)
	if err != nil {
		return 0, false, err
	}
	if len(q.filters) == 0 && q.after == nil && q.before == nil {
		if q.nodeType == 0 {
			n, err = CountListed(v, w.Session)
		} else {
			n, err = v.CountNodes(w.Session, q.nodeType)
		}
		return n, false, err
	}
	rows := v.NodeReader()
	defer rows.Close()
	for _, err := range q.matches(v, rows, w, expired) {
		if errors.Is(err, Exhausted) {
			return n, true, nil
		}
		if err != nil {
			return n, false, err
		}
		if n == int64(q.most) {
			return n, true, nil
		}
		n++
	}
	return n, false, nil
}

package memory

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// Get returns a memory.
func (m *Service) Get(ctx context.Context, req *pb.MemoryRef) (*pb.Memory, error) {
	found, err := m.BatchGet(ctx, &pb.BatchGetMemoriesRequest{Refs: []*pb.MemoryRef{req}})
	switch {
	case err != nil:
		return nil, txn.RenameField(err, "refs[0].", "")
	case len(found.Memories) == 0:
		return nil, NotFound(req.Id)
	}
	return found.Memories[0], nil
}

// BatchGet returns the memories that exist, in the order asked for. A quarantined one is returned only by its id.
func (m *Service) BatchGet(ctx context.Context, req *pb.BatchGetMemoriesRequest) (*pb.BatchMemoriesResponse, error) {
	if err := cmp.Or(CheckRefs("refs", req.GetRefs()), checkSessionKey(req.GetSessionKey())); err != nil {
		return nil, err
	}
	defer m.Graph.TimeRead()()
	st, err := m.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	reply, now := &pb.BatchMemoriesResponse{}, m.Clock()
	budget, withheld := txn.NewPageBudget(ctx, true), m.Quarantined(st)
	for i, ref := range req.GetRefs() {
		found, err := Get(st.Graph, ref, element("refs", i), now)
		if err != nil {
			return nil, err
		}
		if found == nil || ref.Id == "" && !withheld.Allows(found.Id) {
			continue
		}
		if full, err := budget.Add(found); err != nil {
			return nil, err
		} else if full {
			return nil, &graph.Error{
				Kind: graph.Exhausted, Field: "refs", Reason: graph.ReasonReplyTooLarge,
				Message: "the reply would exceed 4 MiB: ask for fewer memories",
			}
		}
		reply.Memories = append(reply.Memories, found)
	}
	m.noteReads(ctx, req.GetSessionKey(), reply.Memories) // this reply has no warnings
	return reply, withheld.Err()
}

// List returns a page of the memories under a namespace, or of those that match a text.
func (m *Service) List(ctx context.Context, req *pb.ListMemoriesRequest) (*pb.ListMemoriesResponse, error) {
	query := &pb.SearchRequest{Q: req.GetQ(), Types: []pb.NodeType{Type}, Limit: min(req.GetLimit(), search.MaxLimit)}
	selected, err := NewSelection(req, m.Clock())
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(search.Validate(query), checkSessionKey(req.GetSessionKey())); err != nil {
		return nil, err
	}
	defer m.Graph.TimeRead()()
	finish, options, err := m.Search.Prepare(ctx, query)
	if err != nil {
		return nil, err
	}
	selected.Narrow = options.Accept
	list := m.listMemories
	if query.Q != "" {
		list = m.searchMemories
	}
	request := proto.CloneOf(req)
	request.SessionKey = ""
	request.CheckVectors = false
	reply, err := list(ctx, memoryList{selected, request, query, req.GetPageToken()})
	if err == nil && req.CheckVectors {
		reply.VectorProblem, err = m.vectorProblem(ctx)
	}
	if err == nil {
		reply.Warnings = append(reply.Warnings, selected.lookup.Warnings()...)
		reply.Warnings = append(reply.Warnings, m.noteReads(ctx, req.GetSessionKey(), reply.Memories)...)
		finish(len(reply.Memories))
	}
	return reply, err
}

func (m *Service) vectorProblem(ctx context.Context) (string, error) {
	st, rows, err := m.Graph.OpenDerived(ctx, Name)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	return m.Search.VectorProblem(ctx, st.Graph)
}

// A memoryList is a List that has passed the plugins.
type memoryList struct {
	*Selection
	// request has the fields that are the same on every page.
	request *pb.ListMemoriesRequest
	query   *pb.SearchRequest
	token   string
}

func (m *Service) listMemories(ctx context.Context, l memoryList) (*pb.ListMemoriesResponse, error) {
	st, rows, err := m.Graph.OpenDerived(ctx, Name)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	l.lookup.Digester = st.Digester()
	pages, from := st.PageTokens(l.request), Cursor{Skip: int(l.request.Offset)}
	if l.token != "" {
		at, skip, err := pages.Verify(l.token)
		if err != nil {
			return nil, err
		}
		from = Cursor{At: graph.Position(at), Skip: int(skip)}
	}
	budget, withheld := txn.NewPageBudget(ctx, true), m.withhold(st, l)
	page, next, err := l.Page(rows, st.Graph, from, func(n *pb.Node) (bool, error) {
		full, err := budget.Add(stored.Memory(n))
		return !full, err
	})
	if err != nil {
		return nil, err
	}
	omitted, err := l.omitted(st, rows.Tx)
	reply := &pb.ListMemoriesResponse{Memories: page, Warnings: omitted}
	if next.At != 0 {
		reply.NextPageToken = pages.Sign(uint64(next.At), uint64(next.Skip))
	}
	if err != nil {
		return nil, err
	}
	return reply, withheld.Err()
}

func (m *Service) searchMemories(ctx context.Context, l memoryList) (*pb.ListMemoriesResponse, error) {
	if l.request.Offset > search.MaxOffset {
		return nil, graph.Invalidf("offset", "is %d, at most %d with q", l.request.Offset, search.MaxOffset)
	}
	run, err := m.Search.Begin(ctx, l.query, search.Scope{Metadata: l.metadata, MemoriesOnly: true})
	if err != nil {
		return nil, err
	}
	defer run.Rows.Close()
	l.lookup.Digester = run.State.Digester()
	pages := run.State.PageTokens(l.request)
	options := search.Options{Accept: l.Accepts}
	filter := search.MemoryFilter{Namespace: l.request.Namespace, Metadata: l.metadata, PinnedOnly: l.request.PinnedOnly}
	if options.Memories, err = run.SelectMemories(filter); err != nil {
		return nil, err
	}
	if options.From, err = search.CursorOf(pages, l.token, l.request.Offset); err != nil {
		return nil, err
	}
	withheld := m.withhold(run.State, l)
	found, next, err := run.Search(l.query, options)
	if err != nil {
		return nil, err
	}
	omitted, err := l.omitted(run.State, run.Rows.Tx)
	if err != nil {
		return nil, err
	}
	if err := withheld.Err(); err != nil {
		return nil, err
	}
	reply := &pb.ListMemoriesResponse{Warnings: append(found.Warnings, omitted...)}
	for _, hit := range found.Hits {
		stored.Memory(hit.Node).Score = hit.Score
		reply.Memories = append(reply.Memories, stored.Memory(hit.Node))
	}
	reply.NextPageToken = next.Token(pages)
	return reply, nil
}

// ListNamespaces returns a page of the namespaces that have memories.
func (m *Service) ListNamespaces(ctx context.Context, req *pb.ListNamespacesRequest) (*pb.ListNamespacesResponse, error) {
	defer m.Graph.TimeRead()()
	_, rows, err := m.Graph.BeginDerivedRead(ctx, Name)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	return ListNamespaces(rows, req, m.Clock(), ctx.Err)
}

// Recall returns the best memories and turns for a query.
func (m *Service) Recall(ctx context.Context, req *pb.RecallRequest) (*pb.RecallResponse, error) {
	query := &pb.SearchRequest{Q: req.GetQ()}
	if err := cmp.Or(ValidateRecall(req), search.Validate(query)); err != nil {
		return nil, err
	}
	defer m.Graph.TimeRead()()
	finish, narrowed, err := m.Search.Prepare(ctx, query)
	if err != nil {
		return nil, err
	}
	scope, err := newScope(req, m.IsOnePersons)
	if err != nil {
		return nil, err
	}
	run, err := m.Search.Begin(ctx, query, search.Scope{Metadata: scope.metadata, MemoriesOnly: req.MemoriesOnly || scope.kind == byNamespace})
	if err != nil {
		return nil, err
	}
	defer run.Rows.Close()
	var warnings []string
	text := PlainQuery(query.Q)
	run.Screened = withoutOperators(run.Screened)
	run.ForRecall = true
	run.State.Graph = run.State.Graph.Memoized() // each check of a turn reads the same neighbors
	if req.Profile {
		defer run.KeepDeadline()()
	}
	rule, err := m.newRule(run.State, req)
	if err != nil {
		return nil, err
	}
	r := &Recaller{View: run.State.Graph, Run: run, Now: rule.now, Lookup: rule.lookup, Narrow: narrowed.Accept, rule: rule}
	r.Search = func(filters *pb.SearchRequest, options search.Options) ([]*pb.SearchHit, error) {
		filters.Q = text
		found, _, err := run.Search(filters, options)
		warnings = append(warnings, found.GetWarnings()...)
		return found.GetHits(), err
	}
	if req.RecentMessages && m.Unextracted != nil {
		r.Unextracted = m.Unextracted(run.State, txn.CallOf(ctx).TenantName)
	}
	r.Question = search.NewQuestion(ctx, text, r.Now)
	r.Question.ForProfile = req.Profile
	finishEarlier := m.addEarlierMessages(ctx, r, req)
	reply, err := r.Recall(req)
	if err != nil {
		return nil, err
	}
	if err := rule.err(); err != nil {
		return nil, err
	}
	reply.Warnings = slices.Compact(slices.Sorted(slices.Values(slices.Concat(reply.Warnings, warnings, run.Warnings, r.Lookup.Warnings()))))
	reply.Warnings = append(reply.Warnings, m.noteRecall(ctx, reply)...)
	finish(len(reply.Items))
	for _, finish := range finishEarlier {
		finish(len(reply.Items))
	}
	return reply, nil
}

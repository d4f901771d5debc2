package rpc

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/search"
)

// Get returns a memory.
func (m *memoryService) Get(ctx context.Context, req *pb.MemoryRef) (*pb.Memory, error) {
	found, err := m.BatchGet(ctx, &pb.BatchGetMemoriesRequest{Refs: []*pb.MemoryRef{req}})
	switch {
	case err != nil:
		return nil, renameField(err, "refs[0].", "")
	case len(found.Memories) == 0:
		return nil, memory.NotFound(req.Id)
	}
	return found.Memories[0], nil
}

// BatchGet returns the memories that exist, in the order asked for.
func (m *memoryService) BatchGet(ctx context.Context, req *pb.BatchGetMemoriesRequest) (*pb.BatchMemoriesResponse, error) {
	if err := memory.CheckRefs("refs", req.GetRefs()); err != nil {
		return nil, err
	}
	defer m.metrics.Read()()
	st, err := m.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	reply, now := &pb.BatchMemoriesResponse{}, m.cfg.Clock()
	budget := pageBudget{paged: true, reserve: callOf(ctx).reserveReply}
	for i, ref := range req.GetRefs() {
		found, err := memory.Get(st.lookupView(), ref, at("refs", i)+".", now)
		if err != nil {
			return nil, err
		}
		if found == nil {
			continue
		}
		if full, err := budget.add(found); err != nil {
			return nil, err
		} else if full {
			return nil, &graph.Error{Kind: graph.Exhausted, Field: "refs", Reason: graph.ReasonReplyTooLarge, Message: "the reply would exceed 4 MiB: ask for fewer memories"}
		}
		reply.Memories = append(reply.Memories, found)
	}
	return reply, nil
}

// List returns a page of the memories under a namespace, or of those that match a text.
func (m *memoryService) List(ctx context.Context, req *pb.ListMemoriesRequest) (*pb.ListMemoriesResponse, error) {
	query := &pb.SearchRequest{Q: req.GetQ(), Types: []pb.NodeType{memory.Type}, Limit: min(req.GetLimit(), search.MaxLimit)}
	selection, err := memory.NewSelection(req, m.cfg.Clock())
	if err = cmp.Or(err, search.Validate(query)); err != nil {
		return nil, err
	}
	defer m.metrics.Read()()
	hooked, options, err := m.prepareSearch(ctx, query)
	if err != nil {
		return nil, err
	}
	selection.Narrow = options.Accept
	list := m.listMemories
	if query.Q != "" {
		list = m.searchMemories
	}
	request := proto.CloneOf(req)
	request.Limit, request.PageToken = 0, ""
	reply, err := list(ctx, memoryList{selection, request, query, req.GetPageToken()})
	if err == nil {
		hooked.finish(len(reply.Memories))
	}
	return reply, err
}

// A memoryList is a List that has passed the plugins.
type memoryList struct {
	*memory.Selection
	// request has the fields that are the same on every page.
	request *pb.ListMemoriesRequest
	query   *pb.SearchRequest
	token   string
}

func (m *memoryService) listMemories(ctx context.Context, l memoryList) (*pb.ListMemoriesResponse, error) {
	st, rows, err := m.openDerived(ctx, memory.Name)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	pages, from := st.pageTokens(ctx, l.request), memory.Cursor{Skip: int(l.request.Offset)}
	if l.token != "" {
		at, skip, err := pages.verify(l.token)
		if err != nil {
			return nil, err
		}
		from = memory.Cursor{At: graph.Position(at), Skip: int(skip)}
	}
	budget := pageBudget{paged: true, reserve: callOf(ctx).reserveReply}
	page, next, err := l.Page(rows, st.view, from, func(n *pb.Node) (bool, error) {
		full, err := budget.add(memory.Of(n))
		return !full, err
	})
	reply := &pb.ListMemoriesResponse{Memories: page}
	if next.At != 0 {
		reply.NextPageToken = pages.sign(uint64(next.At), uint64(next.Skip))
	}
	return reply, err
}

func (m *memoryService) searchMemories(ctx context.Context, l memoryList) (*pb.ListMemoriesResponse, error) {
	if l.request.Offset > search.MaxOffset {
		return nil, graph.Invalidf("offset", "is %d, at most %d with q", l.request.Offset, search.MaxOffset)
	}
	run, err := m.beginSearch(ctx)
	if err != nil {
		return nil, err
	}
	defer run.rows.Close()
	pages, options := run.state.pageTokens(ctx, l.request), search.Options{Namespace: l.request.Namespace, Accept: l.Accepts, Offset: int(l.request.Offset)}
	if l.token != "" {
		if options.Offset, err = pages.index(l.token, search.MaxOffset); err != nil {
			return nil, err
		}
	}
	found, next, err := run.search(l.query, options)
	if err != nil {
		return nil, err
	}
	reply := &pb.ListMemoriesResponse{Warnings: found.Warnings}
	for _, hit := range found.Hits {
		memory.Of(hit.Node).Score = hit.Score
		reply.Memories = append(reply.Memories, memory.Of(hit.Node))
	}
	if next > 0 {
		reply.NextPageToken = pages.sign(uint64(next), 0)
	}
	return reply, nil
}

// ListNamespaces returns a page of the namespaces that have memories.
func (m *memoryService) ListNamespaces(ctx context.Context, req *pb.ListNamespacesRequest) (*pb.ListNamespacesResponse, error) {
	defer m.metrics.Read()()
	_, rows, err := m.beginDerivedRead(ctx, memory.Name)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	return memory.ListNamespaces(rows, req, m.cfg.Clock(), ctx.Err)
}

// Recall returns the best memories and turns for a query.
func (m *memoryService) Recall(ctx context.Context, req *pb.RecallRequest) (*pb.RecallResponse, error) {
	query := &pb.SearchRequest{Q: req.GetQ()}
	if err := cmp.Or(memory.ValidateRecall(req), search.Validate(query)); err != nil {
		return nil, err
	}
	defer m.metrics.Read()()
	hooked, narrowed, err := m.prepareSearch(ctx, query)
	if err != nil {
		return nil, err
	}
	run, err := m.beginSearch(ctx)
	if err != nil {
		return nil, err
	}
	defer run.rows.Close()
	var warnings []string
	text := memory.PlainQuery(query.Q)
	r := &memory.Recaller{View: run.state.view, Now: m.cfg.Clock(), Similar: func(at graph.Position) bool { return run.similar[at] > 0 }}
	r.Search = func(filters *pb.SearchRequest, namespace []string, accept func(*pb.Node) bool) ([]*pb.SearchHit, error) {
		filters.Q = text
		found, _, err := run.search(filters, search.Options{Namespace: namespace, Accept: acceptsBoth(narrowed.Accept, accept)})
		warnings = append(warnings, found.GetWarnings()...)
		return found.GetHits(), err
	}
	if r.Coverage, err = search.Coverage(run.rows, text); err != nil {
		return nil, err
	}
	reply, err := r.Recall(req)
	if err != nil {
		return nil, err
	}
	reply.Warnings = slices.Compact(slices.Sorted(slices.Values(warnings)))
	hooked.finish(len(reply.Items))
	return reply, nil
}

// acceptsBoth combines two tests, each of which may be nil.
func acceptsBoth(a, b func(*pb.Node) bool) func(*pb.Node) bool {
	if a == nil {
		return b
	}
	return func(n *pb.Node) bool { return a(n) && (b == nil || b(n)) }
}

package conformance

import (
	"context"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func pagingCases() []Case {
	return []Case{
		{Name: "pages_by_offset_are_disjoint_and_complete", Section: "queries", Run: offsetPages, Calls: []string{query}},
		{Name: "page_tokens_visit_each_node_once_while_others_write", Section: "queries", Run: tokenPages, Calls: []string{query, addPrompt}},
		{Name: "a_page_token_survives_the_deletion_of_its_node", Section: "queries", Run: tokenOfDeleted, Calls: []string{query, deleteNode}},
		{Name: "total_count_is_exact_and_can_be_skipped", Section: "paging", Run: totals, Calls: []string{query}},
		{Name: "offset_beyond_the_end_is_an_empty_page", Section: "queries", Run: beyondTheEnd, Calls: []string{query, streamQuery}},
		{Name: "a_page_token_that_is_no_token_is_refused", Section: "revisions", Run: badTokens,
			Calls: []string{query, streamQuery, listSessions, getEdges, batchGetNodes}},
		{Name: "a_page_token_of_another_lineage_says_so", Section: "revisions", Run: foreignTokens,
			Calls: []string{query, listSessions, getEdges, batchGetNodes}},
		{Name: "page_tokens_survive_a_restart", Section: "revisions", Durable: true, Run: tokensSurvive, Calls: []string{query, listSessions}},
	}
}

// walk returns the records of all pages from a token on. A page has at most limit records, unless that is 0.
func walk[P paged, R any](t *testing.T, token string, limit int32, records func(P) []R, get func(token string) (P, error)) (all []R) {
	t.Helper()
	for {
		page := must(get(token))(t)
		if n := len(records(page)); limit > 0 && n > int(limit) {
			t.Errorf("page of %d records, want at most %d", n, limit)
		}
		all, token = append(all, records(page)...), page.GetNextPageToken()
		if token == "" {
			return all
		}
	}
}

// pages walks all pages of a query.
func (e *Env) pages(t *testing.T, request *graphpb.QueryRequest) []*graphpb.Node {
	t.Helper()
	request = clone(request)
	return walk(t, request.PageToken, request.Limit, (*graphpb.QueryResponse).GetNodes, func(token string) (*graphpb.QueryResponse, error) {
		request.PageToken = token
		return e.Graph.Query(t.Context(), request)
	})
}

func offsetPages(t *testing.T, e *Env) {
	session := e.session(t).GetId()
	made := e.prompts(t, session, 20)
	kind := graphpb.NodeType_NODE_TYPE_PROMPT.Enum()
	var seen []string
	for offset := int32(0); offset < 20; offset += 10 {
		page := e.query(t, &graphpb.QueryRequest{SessionId: &session, NodeType: kind, Limit: 10, Offset: offset})
		wantEqual(t, "size of a page", 10, len(page.GetNodes()))
		wantEqual(t, "total", int64(20), page.GetTotalCount())
		seen = append(seen, recordIDs(page.GetNodes())...)
	}
	wantEqual(t, "both pages", reversed(made), seen)
	for _, size := range []int32{1, 7, 19, 20, 21} {
		walked := e.pages(t, &graphpb.QueryRequest{SessionId: &session, NodeType: kind, Limit: size})
		wantEqual(t, fmt.Sprintf("pages of %d by token", size), reversed(made), recordIDs(walked))
	}
}

func tokenPages(t *testing.T, e *Env) {
	session := e.session(t).GetId()
	made := e.prompts(t, session, 12)
	request := &graphpb.QueryRequest{SessionId: &session, NodeType: graphpb.NodeType_NODE_TYPE_PROMPT.Enum(), Limit: 5}
	seen := walk(t, "", 5, (*graphpb.QueryResponse).GetNodes, func(token string) (*graphpb.QueryResponse, error) {
		if token != "" {
			e.prompt(t, session, "newer than the page")
			request.PageToken = token
			request.Offset = 3
		}
		return e.Graph.Query(t.Context(), request)
	})
	wantEqual(t, "nodes of the walk", reversed(made), recordIDs(seen))
}

func tokenOfDeleted(t *testing.T, e *Env) {
	session := e.session(t).GetId()
	made := e.prompts(t, session, 6)
	request := &graphpb.QueryRequest{SessionId: &session, NodeType: graphpb.NodeType_NODE_TYPE_PROMPT.Enum(), Limit: 2}
	page := e.query(t, request)
	for _, node := range page.GetNodes() {
		e.deleteNode(t, node.GetId())
	}
	request.PageToken = page.GetNextPageToken()
	wantEqual(t, "rest of the walk", reversed(made[:4]), recordIDs(e.pages(t, request)))
}

func totals(t *testing.T, e *Env) {
	made := e.talk(t, 3)
	id := &made.session.Id
	total := func(request *graphpb.QueryRequest) int64 { return e.query(t, request).GetTotalCount() }
	wantEqual(t, "session", int64(10), total(&graphpb.QueryRequest{SessionId: id, Limit: 1}))
	for kind, want := range map[graphpb.NodeType]int64{
		graphpb.NodeType_NODE_TYPE_PROMPT: 3, graphpb.NodeType_NODE_TYPE_SESSION: 1, graphpb.NodeType_NODE_TYPE_AGENT: 0,
	} {
		wantEqual(t, kind.String(), want, total(&graphpb.QueryRequest{SessionId: id, NodeType: kind.Enum(), Limit: 1}))
	}
	wantEqual(t, "with a time", int64(9),
		total(&graphpb.QueryRequest{SessionId: id, After: made.prompts[0].GetTimestamp(), Limit: 1}))
	wantEqual(t, "with a filter", int64(3), total(&graphpb.QueryRequest{
		SessionId: id, Limit: 1, Filters: map[string]string{"content": "answer"},
	}))
	skipped := e.query(t, &graphpb.QueryRequest{SessionId: id, SkipTotal: true})
	wantEqual(t, "skipped total", int64(0), skipped.GetTotalCount())
	wantEqual(t, "nodes with a skipped total", 10, len(skipped.GetNodes()))
	e.deleteNode(t, made.prompts[1].GetId())
	wantEqual(t, "after a deletion", int64(9), total(&graphpb.QueryRequest{SessionId: id}))
	for _, kind := range []graphpb.NodeType{graphpb.NodeType_NODE_TYPE_AGENT, graphpb.NodeType_NODE_TYPE_UNSPECIFIED} {
		page := e.query(t, &graphpb.QueryRequest{NodeType: kind.Enum(), Limit: 1})
		if page.GetTotalCount() < int64(len(page.GetNodes())) {
			t.Errorf("total of %v is %d", kind, page.GetTotalCount())
		}
	}
}

func beyondTheEnd(t *testing.T, e *Env) {
	made := e.talk(t, 1)
	for _, offset := range []int32{4, 5, 1 << 30} {
		request := &graphpb.QueryRequest{SessionId: &made.session.Id, Offset: offset}
		page := e.query(t, request)
		wantEqual(t, "nodes", 0, len(page.GetNodes()))
		wantEqual(t, "total", int64(4), page.GetTotalCount())
		wantEqual(t, "token", "", page.GetNextPageToken())
		wantEqual(t, "streamed nodes", 0, len(e.streamQuery(t, request)))
	}
}

func badTokens(t *testing.T, e *Env) {
	made := e.talk(t, 3)
	id := made.session.GetId()
	token := e.query(t, &graphpb.QueryRequest{SessionId: &id, Limit: 2}).GetNextPageToken()
	flipped := []byte(token)
	flipped[len(flipped)/2] ^= 1
	for _, bad := range []string{"garbage", "AAAA", string(flipped), token + "A", token[:len(token)-2], "0", "\x00"} {
		invalid(refusedStream(e.Graph.StreamQuery(open(t), &graphpb.QueryRequest{SessionId: &id, PageToken: bad})))(t, "page_token")
		for _, call := range e.pagedCalls(t.Context(), made) {
			invalid(call(bad))(t, "page_token")
		}
	}
}

// paged is a reply with a page token.
type paged interface{ GetNextPageToken() string }

// pagedCalls returns the calls that have pages, by name. Each reads a small page of a conversation after a token.
func (e *Env) pagedCalls(ctx context.Context, made talk) map[string]func(token string) (paged, error) {
	id := made.session.GetId()
	return map[string]func(string) (paged, error){
		"Query": func(token string) (paged, error) {
			return e.Graph.Query(ctx, &graphpb.QueryRequest{SessionId: &id, Limit: 2, PageToken: token})
		},
		"ListSessions": func(token string) (paged, error) {
			return e.Graph.ListSessions(ctx, &graphpb.ListSessionsRequest{Limit: 1, PageToken: token})
		},
		"GetEdges": func(token string) (paged, error) {
			return e.Graph.GetEdges(ctx, &graphpb.GetEdgesRequest{NodeId: id, Direction: incoming.Enum(), PageSize: 1, PageToken: token})
		},
		"BatchGetNodes": func(token string) (paged, error) {
			return e.Graph.BatchGetNodes(ctx, &graphpb.BatchGetNodesRequest{NodeIds: made.nodeIDs(), PageSize: 1, PageToken: token})
		},
	}
}

func foreignTokens(t *testing.T, e *Env) {
	other := e.own(t)
	theirs := other.pagedCalls(t.Context(), other.talk(t, 2))
	other.session(t)
	lineage := e.lineage(t)
	for name, call := range e.pagedCalls(t.Context(), e.talk(t, 2)) {
		token := must(theirs[name](""))(t).GetNextPageToken()
		wantReason(t, refusal(call(token))(t, codes.FailedPrecondition, lineage), "LINEAGE_CHANGED")
	}
}

func tokensSurvive(t *testing.T, e *Env) {
	own := e.own(t)
	made := own.talk(t, 3)
	id := made.session.GetId()
	own.session(t)
	first := own.query(t, &graphpb.QueryRequest{SessionId: &id, Limit: 4})
	sessions := must(own.Graph.ListSessions(t.Context(), &graphpb.ListSessionsRequest{Limit: 1}))(t)
	own.crash(t)
	rest := own.pages(t, &graphpb.QueryRequest{SessionId: &id, Limit: 4, PageToken: first.GetNextPageToken()})
	wantEqual(t, "both parts", reversed(made.nodeIDs()), append(recordIDs(first.GetNodes()), recordIDs(rest)...))
	more := must(own.Graph.ListSessions(t.Context(), &graphpb.ListSessionsRequest{PageToken: sessions.GetNextPageToken()}))(t)
	wantEqual(t, "rest of the sessions", []string{id}, recordIDs(more.GetSessions()))
}

//test:norace-file

package apitest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

func (r *rig) trySearch(req *pb.SearchRequest) (*pb.SearchResponse, error) {
	return graphgrpc.NewSearchServiceClient(r.conn).Search(r.ctx(), req)
}

// searchPages returns all pages as one.
func (r *rig) searchPages(req *pb.SearchRequest) *pb.SearchResponse {
	r.t.Helper()
	all := &pb.SearchResponse{}
	for req = proto.CloneOf(req); ; {
		page := must[*pb.SearchResponse](r.t)(r.trySearch(req))
		if proto.Merge(all, page); page.NextPageToken == "" {
			return all
		}
		req.PageToken = page.NextPageToken
	}
}

func (r *rig) searchAll(req *pb.SearchRequest) []*pb.SearchHit {
	r.t.Helper()
	return r.searchPages(req).Hits
}

func (r *rig) searchSessions(req *pb.SearchRequest) (ids []string) {
	r.t.Helper()
	for _, s := range r.searchPages(req).Sessions {
		ids = append(ids, s.Session.Id)
	}
	return ids
}

func (r *rig) wantSnippets(req *pb.SearchRequest, want ...string) {
	r.t.Helper()
	graphtest.WantSnippets(r.t, req, r.searchAll(req), want...)
}

func TestALongTextIsSearchedWholeAlsoIfItsChunksComeLate(t *testing.T) {
	t.Parallel()
	r, other := start(t), start(t)
	reply := r.turn("k", "s:secret instructions", strings.Repeat(".", 1_000_000-3)+"boundary"+strings.Repeat(".", 1000)+" tail", "a:ok")
	found := func(r *rig) int { return len(r.searchAll(&pb.SearchRequest{Q: `"boundary tail"`})) }
	r.wantSnippets(&pb.SearchRequest{Q: "secret"})
	r.wantSnippets(&pb.SearchRequest{Q: "secret", Types: []pb.NodeType{pb.NodeType_NODE_TYPE_MESSAGE}}, "[secret] instructions")
	parts, _ := r.exportAs(&pb.ExportRequest{})
	var late []*pb.ImportRequest
	for _, part := range parts {
		part.Nodes = slices.DeleteFunc(part.Nodes, func(n *pb.Node) bool {
			if n.Type == pb.NodeType_NODE_TYPE_CHUNK {
				late = append(late, &pb.ImportRequest{Nodes: []*pb.Node{n}})
			}
			return n.Type == pb.NodeType_NODE_TYPE_CHUNK
		})
	}
	must[*pb.ImportResponse](t)(other.importChunks(parts...))
	got := []int{found(r), found(other)}
	must[*pb.ImportResponse](t)(other.importChunks(late...))
	if got = append(got, found(other)); !slices.Equal(got, []int{1, 0, 1}) {
		t.Errorf("hits when recorded, imported without chunks, and with them = %v", got)
	}
	prompt := r.nodeByID(reply.PromptId)
	prompt.GetPrompt().Content = "short"
	must[*pb.Node](t)(r.UpdateNode(r.ctx(), &pb.UpdateNodeRequest{Node: prompt}))
	r.wantSnippets(&pb.SearchRequest{Q: "short tail boundary", MatchesOnly: true}, "[short]")
	r.wantSnippets(&pb.SearchRequest{Q: "tail"})
}

func TestOneTenantChangesNeitherHitsNorScoresOfAnother(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.createTenant("acme", nil)
	acme, q := r.sending("memory-graph-tenant", "acme"), &pb.SearchRequest{Q: "what did ada say about red apples and pears"}
	acme.turn("k", "red apples", "a:green apples", "ada likes red", "a:fine")
	before := acme.searchAll(q)
	for i := range 20 {
		r.turn(fmt.Sprint(i), obj{"role": "user", "name": "ada", "content": "say red red apples pears"}, "a:apples")
	}
	if diff := cmp.Diff(before, acme.searchAll(q), protocmp.Transform()); diff != "" || len(before) != 4 || len(r.searchAll(q)) != 40 {
		t.Errorf("%d hits, then:\n%s", len(before), diff)
	}
}

func TestSearchRefusals(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.turn("k", "x", "a:x")
	token := must[*pb.SearchResponse](t)(r.trySearch(&pb.SearchRequest{Q: "x", Limit: 1})).NextPageToken
	for field, req := range map[string]*pb.SearchRequest{
		"q": {Q: strings.Repeat("x", 64<<10+1)}, "limit": {Limit: 101}, "status": {Status: "done"}, "session_id": {SessionId: "x"},
		"types": {Types: []pb.NodeType{pb.NodeType_NODE_TYPE_AGENT}}, "order_by": {OrderBy: "size"},
		"page_token": {Q: "y", PageToken: token}, "after": {After: &timestamppb.Timestamp{Nanos: -1}},
	} {
		_, err := r.trySearch(req)
		fixture.RefusedWith(t, err, codes.InvalidArgument, "", field)
	}
	_, err := start(t, func(c *rpc.Config) { c.SearchOff = true }).trySearch(&pb.SearchRequest{Q: "x"})
	wantRefusal(t, err, codes.FailedPrecondition, "SEARCH_OFF", "--search=off")
}

func TestAPluginCanChangeAndNarrowASearch(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("narrow", func(_ context.Context, c *sdk.Call) error {
		if c.Hook == sdk.BeforeQuery {
			c.Set("filters.content", "apples")
			c.Set("filters.finish_reason", "stop")
		}
		return nil
	}))))
	r.response(r.prompt(r.session().Id, "apples?").Id, "apples!")
	r.wantSnippets(&pb.SearchRequest{Q: "pears"}, "[apples]!")
}

func TestTheConsoleFindsSessionsAndOrdersByTime(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := r.turn("ticket-4711", "my printer is stuck", "a:open the tray")
	w := r.browser()
	w.page("search?q=ticket-4711", "sessions/"+call.SessionId, "<mark>ticket-4711</mark>", "my printer is stuck")
	w.page("search?q=printer+tray&order=time", "Nothing matches", `value="time" selected`)
}

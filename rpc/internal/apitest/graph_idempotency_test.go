package apitest

import (
	"context"
	"encoding/base64"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func TestAKeyTakesEffectOnce(t *testing.T) {
	t.Parallel()
	r := start(t)
	req := &pb.CreateSessionRequest{Metadata: map[string]string{"a": "1", "b": "2"}}
	first := must[*pb.Session](t)(r.CreateSession(r.ctx(keyIdempotency, "k"), req))
	again := must[*pb.Session](t)(r.CreateSession(r.ctx(keyIdempotency, "k"), req))
	if diff := cmp.Diff(first, again, protocmp.Transform()); diff != "" {
		t.Errorf("the retry made another session:\n%s", diff)
	}
	_, err := r.CreateSession(r.ctx(keyIdempotency, "k"), &pb.CreateSessionRequest{})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", keyIdempotency)
	if got := fixture.InfoOf(err).Reason; got != graph.ReasonKeyReused {
		t.Errorf("reason is %q", got)
	}
	other := must[*pb.Session](t)(r.CreateSession(r.ctx(keyIdempotency, "l"), req))
	if other.Id == first.Id {
		t.Error("another key gives the same session")
	}
	if _, err := r.DeleteSession(r.ctx(), &pb.DeleteSessionRequest{SessionId: first.Id}); err != nil {
		t.Fatal(err)
	}
	_, err = r.CreateSession(r.ctx(keyIdempotency, "k"), req)
	fixture.RefusedWith(t, err, codes.NotFound, "", "")
	if got := fixture.InfoOf(err).Reason; got != graph.ReasonResultDeleted {
		t.Errorf("reason is %q", got)
	}
}

// Clients that generate a key for each call do not leave a day's worth of idempotency records.
func TestAKeyForRetriesIsForgottenSoon(t *testing.T) {
	t.Parallel()
	r := start(t)
	req := &pb.CreateSessionRequest{}
	create := func(life string) string {
		t.Helper()
		return must[*pb.Session](t)(r.CreateSession(r.ctx(keyIdempotency, "k-"+life, keyLife, life), req)).Id
	}
	short, long := create("retry"), create("day")
	if create("retry") != short || create("day") != long {
		t.Error("a retry made another session")
	}
	r.log.Set(func() { r.log.Stamp += int64(16 * time.Minute) }) // without any write
	if create("retry") == short {
		t.Error("a key for retries is remembered for more than 15 minutes")
	}
	if create("day") != long {
		t.Error("a key is forgotten after 16 minutes")
	}
	_, err := r.CreateSession(r.ctx(keyIdempotency, "k", keyLife, "week"), req)
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", keyLife)
}

func TestRefusalsAreRemembered(t *testing.T) {
	t.Parallel()
	r := start(t)
	req := &pb.AddResponseRequest{PromptId: "p", TokenUsage: &pb.TokenUsage{}}
	_, err := r.AddResponse(r.ctx(keyIdempotency, "k"), req)
	fixture.RefusedWith(t, err, codes.NotFound, "Prompt not found: p", "")
	s := r.session()
	must[*pb.Node](t)(r.CreateNode(r.ctx(), &pb.CreateNodeRequest{Node: &pb.Node{
		Id: "p", NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: s.Id, Content: "x"}},
	}}))
	_, err = r.AddResponse(r.ctx(keyIdempotency, "k"), req)
	fixture.RefusedWith(t, err, codes.NotFound, "Prompt not found: p", "")
}

// The retry is looked up before the template, which has changed.
func TestAKeyedInstantiationDoesNotRenderAgain(t *testing.T) {
	t.Parallel()
	r := start(t)
	s, tpl := r.session(), r.template()
	req := &pb.InstantiateTemplateRequest{TemplateId: tpl.Id, SessionId: s.Id, VariableValues: map[string]string{"name": "A"}}
	first := must[*pb.PromptNode](t)(r.InstantiateTemplate(r.ctx(keyIdempotency, "k"), req))
	if _, err := r.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: tpl.Id}); err != nil {
		t.Fatal(err)
	}
	again := must[*pb.PromptNode](t)(r.InstantiateTemplate(r.ctx(keyIdempotency, "k"), req))
	if again.Id != first.Id {
		t.Errorf("rendered again as %v", again)
	}
}

func TestCascadeBelongsToTheRequest(t *testing.T) {
	t.Parallel()
	r := start(t)
	p := r.prompt(r.session().Id, "x")
	if _, err := r.DeleteNode(r.ctx(keyIdempotency, "k"), &pb.DeleteNodeRequest{NodeId: p.Id}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.DeleteNode(r.ctx(keyIdempotency, "k"), &pb.DeleteNodeRequest{NodeId: p.Id}); err != nil {
		t.Errorf("the retry: %v", err)
	}
	_, err := r.DeleteNode(r.ctx(keyIdempotency, "k", keyCascade, "true"), &pb.DeleteNodeRequest{NodeId: p.Id})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", keyIdempotency)
}

func TestEveryReplyCarriesRevisionAndLineage(t *testing.T) {
	t.Parallel()
	r := start(t)
	var header metadata.MD
	s := must[*pb.Session](t)(r.CreateSession(r.ctx(), &pb.CreateSessionRequest{}, grpc.Header(&header)))
	check := func(what, revision string) {
		t.Helper()
		if diff := cmp.Diff([]string{revision}, header.Get(headerRevision)); diff != "" {
			t.Errorf("%s: revision (-want +got):\n%s", what, diff)
		}
		if diff := cmp.Diff([]string{"abcdef01"}, header.Get(headerLineage)); diff != "" {
			t.Errorf("%s: lineage (-want +got):\n%s", what, diff)
		}
	}
	check("write", "2")
	_, err := r.GetSession(r.ctx(keyConsistency, "local"), &pb.GetSessionRequest{SessionId: s.Id}, grpc.Header(&header))
	check("read", "2")
	if err != nil {
		t.Error(err)
	}
	_, err = r.AddPrompt(r.ctx(), &pb.AddPromptRequest{SessionId: "00000000-0000-4000-8000-000000000000", Content: "x"}, grpc.Header(&header))
	check("refusal", "3")
	fixture.RefusedWith(t, err, codes.NotFound, "", "")
	_, err = r.GetNode(r.ctx(), &pb.GetNodeRequest{}, grpc.Header(&header))
	check("bad input", "3")
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "node_id")
	_, err = r.CreateSession(r.ctx(keyConsistency, "x"), &pb.CreateSessionRequest{}, grpc.Header(&header))
	check("bad metadata", "3")
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", keyConsistency)
	stream := must[grpc.ServerStreamingClient[pb.Node]](t)(r.StreamQuery(r.ctx(), &pb.QueryRequest{Limit: -1}))
	_, err = stream.Recv()
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "limit")
	header = must[metadata.MD](t)(stream.Header())
	check("bad stream", "3")
	stream = must[grpc.ServerStreamingClient[pb.Node]](t)(r.StreamQuery(r.ctx(), &pb.QueryRequest{}))
	header = must[metadata.MD](t)(stream.Header())
	check("stream", "3")
}

func TestReadsAskForWhatTheCallerWants(t *testing.T) {
	t.Parallel()
	r := start(t)
	list := func(pairs ...string) {
		must[*pb.ListSessionsResponse](t)(r.ListSessions(r.ctx(pairs...), &pb.ListSessionsRequest{}))
	}
	list()
	list(keyConsistency, "linearizable", keyMaxStaleness, "3s")
	list(keyConsistency, "bounded")
	list(keyConsistency, "bounded", keyMaxStaleness, "250ms")
	list(keyConsistency, "local")
	want := []time.Duration{0, 0, rpc.DefaultStaleness, 250 * time.Millisecond}
	if diff := cmp.Diff(want, r.log.Stale); diff != "" {
		t.Errorf("barriers (-want +got):\n%s", diff)
	}
}

func TestMinRevisionWaits(t *testing.T) {
	t.Parallel()
	r := start(t)
	done := make(chan error, 1)
	ctx := r.ctx(keyMinRevision, "3")
	go func() {
		_, err := r.ListSessions(ctx, &pb.ListSessionsRequest{})
		done <- err
	}()
	r.session()
	r.session()
	if err := <-done; err != nil {
		t.Error(err)
	}
	must[*pb.Session](t)(r.CreateSession(r.ctx(keyMinRevision, strconv.Itoa(3)), &pb.CreateSessionRequest{}))
	inVain, cancel := context.WithTimeout(r.ctx(keyMinRevision, "1000"), 50*time.Millisecond)
	defer cancel()
	if _, err := r.ListSessions(inVain, &pb.ListSessionsRequest{}); status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("a read of a revision that never comes: got %v", err)
	}
}

func TestTokensNameNothingThatTheServerDidNot(t *testing.T) {
	t.Parallel()
	r := start(t)
	s := r.session()
	for range 3 {
		r.prompt(s.Id, "x")
	}
	page := must[*pb.QueryResponse](t)(r.Query(r.ctx(), &pb.QueryRequest{Limit: 1}))
	token := page.NextPageToken
	raw := must[[]byte](t)(base64.RawURLEncoding.DecodeString(token))
	for i := range raw {
		edited := append([]byte(nil), raw...)
		edited[i] ^= 1
		_, err := r.Query(r.ctx(), &pb.QueryRequest{Limit: 1, PageToken: base64.RawURLEncoding.EncodeToString(edited)})
		if i >= 1 && i < 5 { // the lineage
			fixture.RefusedWith(t, err, codes.FailedPrecondition, "", "")
			if info := fixture.InfoOf(err); info.Reason != graph.ReasonLineage || info.Metadata["lineage"] != "abcdef01" {
				t.Errorf("another lineage: %v", info)
			}
			continue
		}
		fixture.RefusedWith(t, err, codes.InvalidArgument, "", "page_token")
	}
	for _, other := range []*pb.QueryRequest{
		{SessionId: &s.Id}, {Filters: map[string]string{"model": "x"}}, {NodeType: pb.NodeType_NODE_TYPE_PROMPT.Enum()},
		{SessionKey: "x"}, {User: "x"},
	} {
		other.PageToken = token
		_, err := r.Query(r.ctx(), other)
		fixture.RefusedWith(t, err, codes.InvalidArgument, "page_token: belongs to another request", "page_token")
	}
	if rest := must[*pb.QueryResponse](t)(r.Query(r.ctx(), &pb.QueryRequest{After: graph.Timestamp(1), PageToken: token})); len(rest.Nodes) != 3 {
		t.Errorf("with another time the token continues with %v, want the 3 other nodes", rest.Nodes)
	}
	_, err := r.ListSessions(r.ctx(), &pb.ListSessionsRequest{PageToken: token})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "page_token")
	tenant := txn.Tokens{System: r.log.Machine.Store().System(), Tenant: 2, Field: "page_token"}
	mine := tenant
	mine.Tenant = graph.DefaultTenant
	if _, _, err := mine.Verify(tenant.Sign(1, 2)); err == nil {
		t.Error("the token of another tenant is good")
	}
	if _, err := mine.Index(mine.Sign(9, 0), 5); err == nil {
		t.Error("a token beyond the list is good")
	}
}

func TestABatchPageThatHoldsNothingEnds(t *testing.T) {
	t.Parallel()
	r := start(t)
	page := must[*pb.BatchGetNodesResponse](t)(r.BatchGetNodes(r.ctx(), &pb.BatchGetNodesRequest{NodeIds: []string{"x", "y"}, PageSize: 1}))
	if len(page.Nodes) != 0 || page.NextPageToken != "" {
		t.Errorf("page is %v", page)
	}
	if !proto.Equal(page, &pb.BatchGetNodesResponse{}) {
		t.Errorf("page is %v", page)
	}
}

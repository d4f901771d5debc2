//test:norace-file

package apitest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// wantOmitted checks that a list by user warns of a session, or for "" that it has no warning.
func (r *rig) wantOmitted(user, id string) {
	r.t.Helper()
	reply, err := graphgrpc.NewUsageServiceClient(r.conn).ListSessionSummaries(r.ctx(), &pb.ListSessionSummariesRequest{User: user})
	got := strings.Join(reply.GetWarnings(), "; ")
	if err != nil || !strings.Contains(got, id) || id == "" && got != "" {
		r.t.Errorf("the sessions of %s: got the warnings %q (%v), want one for %q", user, got, err, id)
	}
}

func TestAListWarnsOfTheDaysBeforeItsUserWasNamed(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"live", "archived", "named"} {
		f := startForgetful(t, maskingHost(t))
		must[*pb.RetentionPolicy](t)(f.setPerCallPolicy())
		omitted := ""
		if first != "named" {
			omitted = f.recordAt(noonOf(0), obj{"input": "q0", "output": "a"}).SessionId
		}
		if first == "archived" {
			f.archiveNow(omitted)
		}
		for day := 1; day < 3; day++ {
			f.recordAt(noonOf(day), obj{"input": fmt.Sprint("q", day), "output": "a", "session_metadata": asUser(dave)})
		}
		f.wantOmitted(dave, omitted)
		f.wantOmitted("bob", "")
		f.checkState()
	}
}

// startWithUnknownPlaceholder starts a server whose plugin stores dave as "someone".
func startWithUnknownPlaceholder(t *testing.T) *forgetful {
	return startForgetful(t, with(plugged(t, on("masker", func(_ context.Context, c *sdk.Call) error {
		for name, value := range c.Texts() {
			if c.Hook.Before() && c.Hook != sdk.BeforeQuery && value == dave {
				c.Set(name, "someone")
			}
		}
		return nil
	}))))
}

// warningAbout returns a check that a reply warns of a record, or for "" that it has no warning.
func warningAbout(t *testing.T, id string) func(interface{ GetWarnings() []string }, error) {
	return func(reply interface{ GetWarnings() []string }, err error) {
		t.Helper()
		got := strings.Join(reply.GetWarnings(), "; ")
		if err != nil || !strings.Contains(got, id) || id == "" && got != "" {
			t.Errorf("got the warnings %q (%v), want one for %q", got, err, id)
		}
	}
}

func TestReadsOfSessionsWarnOfAnUnknownPlaceholder(t *testing.T) {
	t.Parallel()
	f := startWithUnknownPlaceholder(t)
	queries := graphgrpc.NewMemoryGraphServiceClient(f.conn)
	f.runOf("bob", "k")
	for user, id := range map[string]string{dave: f.runOf(dave, dave).SessionId, "someone": "", "bob": "", "nobody": ""} {
		f.wantOmitted(user, id)
		check := warningAbout(t, id)
		check(graphgrpc.NewSearchServiceClient(f.conn).Search(f.ctx(), &pb.SearchRequest{Q: "q", User: user}))
		check(graphgrpc.NewMemoryServiceClient(f.conn).Recall(f.ctx(), &pb.RecallRequest{Q: "q", User: user}))
		check(graphgrpc.NewTraceServiceClient(f.conn).ListSpans(f.ctx(), &pb.ListSpansRequest{User: user}))
		check(graphgrpc.NewScoreServiceClient(f.conn).List(f.ctx(), &pb.ListScoresRequest{User: user}))
		check(queries.Query(f.ctx(), &pb.QueryRequest{User: user}))
		check(queries.Query(f.ctx(), &pb.QueryRequest{User: user, SessionKey: user}))
		warningAbout(t, "")(queries.Query(f.ctx(), &pb.QueryRequest{User: user, SessionKey: "k"}))

		stream, err := queries.StreamQuery(f.ctx(), &pb.QueryRequest{User: user})
		for err == nil {
			_, err = stream.Recv()
		}
		if errors.Is(err, io.EOF) != (id == "") || !strings.Contains(err.Error(), id) {
			t.Errorf("the stream of %s ended with %v, want an error for %q", user, err, id)
		}
	}
}

func TestReadsOfMemoriesWarnOfAnUnknownPlaceholder(t *testing.T) {
	t.Parallel()
	f := startWithUnknownPlaceholder(t)
	memories := graphgrpc.NewMemoryServiceClient(f.conn)
	// The second version passes the masked value back, and the third belongs to another user.
	for _, user := range []string{dave, "someone", "bob"} {
		put := &pb.PutMemoryRequest{Namespace: []string{"n"}, Key: "k", Text: "walnut " + user, Metadata: asUser(user)}
		check := warningAbout(t, must[*pb.Memory](t)(memories.Put(f.ctx(), put)).Id)
		none := warningAbout(t, "")
		if user == "bob" {
			check = none
		}
		check(memories.List(f.ctx(), &pb.ListMemoriesRequest{User: dave}))
		check(memories.List(f.ctx(), &pb.ListMemoriesRequest{Metadata: asUser(dave), Q: "walnut"}))
		check(memories.Recall(f.ctx(), &pb.RecallRequest{User: dave, Q: "walnut"}))
		check(graphgrpc.NewSearchServiceClient(f.conn).Search(f.ctx(), &pb.SearchRequest{User: dave, Q: "walnut"}))
		query := &pb.QueryRequest{NodeType: stored.MemoryType.Enum(), Filters: map[string]string{"metadata.user_id": dave}}
		check(graphgrpc.NewMemoryGraphServiceClient(f.conn).Query(f.ctx(), query))
		none(memories.List(f.ctx(), &pb.ListMemoriesRequest{User: dave, Namespace: []string{"other"}}))
		none(memories.List(f.ctx(), &pb.ListMemoriesRequest{User: "someone"}))
	}
	f.checkState()
}

func TestASecondUserCausesNoWarningInARecallOrAQuery(t *testing.T) {
	t.Parallel()
	r := start(t)
	for _, user := range []string{"ada", "bob"} {
		r.record(obj{"session_key": "k", "session_metadata": asUser(user), "input": user, "output": "a"})
	}
	none := warningAbout(t, "")
	none(r.memories().Recall(r.ctx(), &pb.RecallRequest{Q: "bob", User: "bob"}))
	none(r.Query(r.ctx(), &pb.QueryRequest{User: "bob"}))
}

func TestASecondUserDoesNotFailAStreamByMetadata(t *testing.T) {
	t.Parallel()
	f := startWithUnknownPlaceholder(t)
	for _, user := range []string{"ada", "bob"} {
		f.record(obj{"session_key": "k", "session_metadata": asUser(user), "input": user, "output": "a"})
	}
	query := &pb.QueryRequest{NodeType: stored.SessionType.Enum(), Filters: map[string]string{"metadata.user_id": "bob"}}
	stream, err := graphgrpc.NewMemoryGraphServiceClient(f.conn).StreamQuery(f.ctx(), query)
	if err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("the stream ended with %v, want an empty result", err)
	}
}

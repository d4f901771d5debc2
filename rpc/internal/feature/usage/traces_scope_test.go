package usage

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	adaSession   = "0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11"
	userTraces   = minListLimit + 10
	tenantTraces = (traceRowCost + 2) * userTraces
)

// A largeTenant has the traces of "ada" in one session, and those of "bob" in one session each. All but the last of each
// are older than the other traces.
type largeTenant struct {
	*Service
	// traces has the ids for each user, newest first.
	traces map[string][]string
}

func newLargeTenant(t *testing.T) *largeTenant {
	s := store.OpenMemory()
	t.Cleanup(func() { succeed(t, s.Close()) })
	indexer := derived.New(s, hclog.NewNullLogger(), Consumer(nil))
	l := &largeTenant{Service: &Service{Graph: &traceHistory{t: t, indexer: indexer}}, traces: map[string][]string{}}
	both := []string{"ada", "bob"}
	users := slices.Concat(slices.Repeat(both, userTraces-1), slices.Repeat([]string{"other"}, tenantTraces-2*userTraces), both)
	sessions := map[string]graph.Position{}
	commitTo(t, s, func(tx graph.Tx) {
		sessions["ada"] = tx.NextPosition()
		putSessionAt(tx, sessions["ada"], adaSession, "ada")
		for i, user := range users {
			if sessions[user] == 0 || user == "bob" {
				sessions[user] = putSession(tx, user)
			}
			call := listedCall{at: tx.NextPosition(), model: user, trace: fmt.Sprint("trace-", i), ms: 5}
			call.end = monthStart.Add(time.Duration(i) * time.Second)
			tx.PutNode(graph.NodeRecord{Position: call.at, Session: sessions[user]}, call.node())
			l.traces[user] = append(l.traces[user], call.trace)
		}
	})
	succeed(t, indexer.CatchUp())
	for _, ids := range l.traces {
		slices.Reverse(ids)
	}
	return l
}

// limitReads returns a context that ends after as many checks as a scan of some rows makes. Each read of the index checks it.
func limitReads(t *testing.T, rows int) context.Context {
	const checksPerRow = 2
	return &endingContext{Context: t.Context(), limit: checksPerRow * rows, err: fmt.Errorf("read more than %d rows", rows)}
}

//test:norace
func TestManyTracesOfAUserAreListedWithoutAScan(t *testing.T) {
	t.Parallel()
	l := newLargeTenant(t)
	const page, noScan = 50, tenantTraces / 3
	type request = pb.ListTracesRequest
	for name, c := range map[string]struct {
		req  *request
		user string
		rows int
	}{
		"counted":                {&request{User: "ada", WithTotal: true}, "ada", noScan},
		"not counted":            {&request{User: "ada"}, "ada", noScan},
		"with an offset":         {&request{User: "ada", WithTotal: true, Offset: 900}, "ada", noScan},
		"by duration":            {&request{User: "ada", OrderBy: "duration"}, "ada", noScan},
		"with a model":           {&request{User: "ada", Model: new("ada"), WithTotal: true}, "ada", noScan},
		"of a session":           {&request{SessionId: adaSession, WithTotal: true}, "ada", noScan},
		"many sessions":          {&request{User: "bob"}, "bob", tenantTraces / 2},
		"many sessions, counted": {&request{Metadata: map[string]string{"user_id": "bob"}, WithTotal: true}, "bob", noScan},
		"only a model":           {&request{Model: new("bob"), WithTotal: true}, "bob", tenantTraces + noScan},
		"most traces":            {&request{User: "other"}, "other", minListLimit},
		"most traces, counted":   {&request{User: "other", WithTotal: true}, "other", tenantTraces + noScan},
	} {
		t.Run(name, func(t *testing.T) {
			c.req.Limit = page
			first, err := l.ListTraces(limitReads(t, c.rows), c.req)
			succeed(t, err)
			all := l.traces[c.user]
			if c.req.WithTotal && first.GetTotal() != int64(len(all)) {
				t.Errorf("the total is %d, want %d", first.GetTotal(), len(all))
			}
			c.req.PageToken = first.NextPageToken
			second, err := l.ListTraces(limitReads(t, c.rows), c.req)
			succeed(t, err)
			var got []string
			for _, trace := range slices.Concat(first.Traces, second.Traces) {
				got = append(got, trace.TraceId)
			}
			if want := all[c.req.Offset:][:2*page]; !slices.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
	for _, withTotal := range []bool{true, false} {
		var got []string
		present := func(n *pb.Node) (*pb.Span, error) {
			got = append(got, n.Recording.Span.TraceId)
			return &pb.Span{}, nil
		}
		ctx := limitReads(t, noScan)
		succeed(t, l.ReadLocal(ctx, func(st *txn.Snapshot, r *Reader) error {
			reply, err := r.ListSteps(ctx, st, &pb.ListSpansRequest{User: "ada", WithTotal: withTotal, PageSize: page}, present)
			if withTotal && reply.GetTotal() != userTraces {
				t.Errorf("the total of spans is %d, want %d", reply.GetTotal(), userTraces)
			}
			return err
		}))
		if want := l.traces["ada"][:page]; !slices.Equal(got[:page], want) {
			t.Errorf("got spans of %v, want %v", got, want)
		}
	}
	if _, err := l.ListTraces(limitReads(t, tenantTraces-1), &request{Name: "absent"}); err == nil {
		t.Error("a scan of all traces stays within the limit, so its rows are not counted")
	}
}

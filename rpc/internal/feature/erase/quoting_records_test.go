package erase_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
)

// listedFor returns the kinds of the records that a search lists for a user, by id.
func listedFor(t *testing.T, g *calltest.Graph, search ownership.QuoteSearch, user string) (map[string]string, *ownership.Findings) {
	t.Helper()
	st := txntest.Must(g.BeginRead(t.Context()))(t)
	defer st.Close()
	found := findUsers(t, st, user)[0]
	if !txntest.Must(search.Run(t.Context(), st, found))(t) {
		t.Fatal("the search stopped early")
	}
	kinds := map[string]string{}
	for _, f := range found.All {
		if f.Action == ownership.Review {
			kinds[f.ID] = f.Kind()
		}
	}
	return kinds, found
}

func wantListed(t *testing.T, g *calltest.Graph, user string, want map[string]string) {
	t.Helper()
	got, _ := listedFor(t, g, ownership.QuoteSearch{}, user)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("listed for %s (-want +got):\n%s", user, diff)
	}
}

func TestAQuotingScoreOrJudgeIsListedWithoutItsSession(t *testing.T) {
	const (
		question = "My landlord in Coimbra kept the whole deposit, can I sue him for it?"
		answer   = "Send a registered letter first, and then go to the small claims court of your district."
	)
	g := calltest.New(t)
	sayAt(g, "ada", 0, question, answer)
	say := func(role, text string) obj { return obj{"role": role, "content": text} }
	judge := func(input ...any) string {
		return g.Record(obj{"session_key": "judges", "input": input, "output": "4 of 5", "start_time": instant(time.Hour)}).ResponseId
	}
	ofBob := judge(say("user", "Rate this answer: Feed the starter once a week."))
	comment := func(req *pb.Score) string {
		req.Name, req.Value = "tone", structpb.NewNumberValue(1)
		txntest.Must((&score.Service{Graph: g.Engine}).Put(t.Context(), req))(t)
		st := txntest.Must(g.BeginRead(t.Context()))(t)
		defer st.Close()
		return txntest.Must(stored.First(stored.Walk(st.Graph, graph.Walk{Type: stored.ScoreType})))(t).Id
	}
	comment(&pb.Score{ResponseId: ofBob, Comment: "Fine for: Feed the starter once a week."})
	wantListed(t, g, "ada", map[string]string{
		comment(&pb.Score{SessionKey: "judges", Comment: "Fine for: " + question}): "score",
		comment(&pb.Score{ResponseId: ofBob, Comment: "Worse than: " + answer}):    "score",

		judge(say("user", "Rate this answer: "+answer)):                                         "response",
		judge(say("system", "The answer was: "+answer), say("user", "Is it correct?")):          "response",
		judge(say("user", question), say("assistant", answer), say("user", "Was that polite?")): "response",
	})
}

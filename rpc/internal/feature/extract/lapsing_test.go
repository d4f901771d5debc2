package extract

import (
	"fmt"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const inTokyo = "I am in Tokyo this week"

func (h *harness) inDays(days int) string {
	return h.Now.UTC().AddDate(0, 0, days).Format(time.DateOnly)
}

func (h *harness) learnTrip(key string, trip testFact) *pb.Memory {
	h.t.Helper()
	trip.Text = "Is in Tokyo"
	trip.Quote = inTokyo
	h.chat(key, obj{"user": "ada", stored.ValidUntilMetadata: "2001-01-01T00:00:00Z"}, inTokyo)
	reply := h.learn(key, nil, trip)
	if len(reply.Memories) != 1 {
		h.t.Fatalf("got %v, want one memory", reply)
	}
	return reply.Memories[0]
}

func TestALimitedFactSupersedesNoLastingOneAndIsNotPinned(t *testing.T) {
	h := start(t)
	home := h.put(&pb.PutMemoryRequest{Namespace: []string{"all"}, Text: "Lives in Porto", User: "ada", Pinned: new(true)})
	until := h.inDays(6)
	m := h.learnTrip("chat", testFact{Until: until, Supersedes: home.Id, Pinned: true})
	if m.Metadata[stored.ValidUntilMetadata] != until+"T23:59:59Z" || m.Pinned {
		t.Errorf("got %v, want it to end on %s without a pin", m, until)
	}
	h.want(1, home.Text, m.Text)
}

func TestARestatementMovesTheEnd(t *testing.T) {
	for _, days := range []int{2, 15} {
		t.Run(fmt.Sprint(days), func(t *testing.T) {
			h := start(t)
			first := h.learnTrip("first", testFact{Until: h.inDays(6)})
			h.Now = h.Now.AddDate(0, 0, days)
			until := h.inDays(6)
			second := h.learnTrip("second", testFact{Until: until})
			if lastDay(second) != until || second.Supersedes != first.Id {
				t.Errorf("got %v, want a successor that ends on %s", second, until)
			}
			if lasting := h.learnTrip("third", testFact{Supersedes: second.Id}); lastDay(lasting) != "" {
				t.Errorf("the lasting successor has an end: %v", lasting)
			}
			h.want(3, first.Text)
		})
	}
}

func TestTheLastEndInABatchCounts(t *testing.T) {
	h := start(t)
	h.chat("chat", nil, inTokyo, "I stay another week")
	until := h.inDays(13)
	reply := h.learn("chat", nil,
		testFact{Text: "Is in Tokyo", Quote: inTokyo, Until: h.inDays(6)}, testFact{Text: "Is in Tokyo", Quote: "another week", Until: until})
	if len(reply.Memories) != 1 || lastDay(reply.Memories[0]) != until {
		t.Errorf("got %v, want one fact that ends on %s", reply, until)
	}
}

func TestABadEndLosesNoFact(t *testing.T) {
	for _, until := range []any{"next week", "1999-01-01", "9999-12-31", "2030-02-31", 7, obj{"days": 7}} {
		t.Run(fmt.Sprint(until), func(t *testing.T) {
			h := start(t)
			home := h.put(&pb.PutMemoryRequest{Namespace: []string{"all"}, Text: "Lives in Porto", User: "ada"})
			m := h.learnTrip("chat", testFact{Until: until, Supersedes: home.Id})
			if _, has := m.Metadata[stored.ValidUntilMetadata]; has {
				t.Errorf("got %v, want no end", m)
			}
			h.want(1, home.Text, m.Text)
		})
	}
}

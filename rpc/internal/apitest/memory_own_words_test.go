package apitest

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
)

func TestSpansShowWhichPromptsAreTheUsers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		// outer is the kind of the span around both calls, and inner that of the span around the second.
		outer, inner string
		isHers       bool
	}{
		"a tool":                {"CHAIN", "TOOL", false},
		"a nested agent":        {"AGENT", "AGENT", false},
		"the next agent":        {"CHAIN", "AGENT", true},
		"the agent's next step": {"AGENT", "CHAIN", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, extractingWith(extracttest.New(t)))
			kind := func(kind string) obj {
				return obj{"openinference.span.kind": kind, "tool.name": "read", "session.id": "chat", "user.id": "ann"}
			}
			r.ingest(eachSpan(
				testSpan(1, 1, 0, kind(c.outer)), chatSpan(1, 2, 1, "I row", "a:Good"),
				testSpan(1, 3, 1, kind(c.inner)), chatSpan(1, 4, 3, "I moved to Berlin", "a:Berlin is far"),
			)...)
			recalled := must[*pb.RecallResponse](t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{Q: "moved to Berlin", User: "ann"})).Text
			learned := r.extract(r.nodesOf(stored.PromptType)[0].SessionId, "ann").String()
			if strings.Contains(recalled, "Berlin") != c.isHers || strings.Contains(learned, "Berlin") != c.isHers || !strings.Contains(learned, "I row") {
				t.Errorf("recalled %q and learned %s", recalled, learned)
			}
		})
	}
}

func TestMaskingKeepsTheEndOfAFactAndTheUserOfAReplacedMemory(t *testing.T) {
	t.Parallel()
	model := extracttest.New(t)
	r := start(t, extractingWith(model))
	r.redact()
	const ada = "ada@example.com"
	until := time.Now().AddDate(1, 0, 0).Format(time.DateOnly)
	model.Answer(http.StatusOK, extracttest.Facts(extracttest.Fact{Text: "Is in Tokyo", Quote: "I am in Tokyo", Until: until}))
	fact := r.extract(r.sayAs(ada, "1", "I am in Tokyo for a year")).Memories[0]
	if end := fact.Metadata[stored.ValidUntilMetadata]; end != until+"T23:59:59Z" {
		t.Errorf("the fact ends at %q", end)
	}
	for _, put := range []*pb.PutMemoryRequest{{Key: "drink", Text: "tea", User: ada}, {Key: "drink", Text: "coffee"}} {
		must[*pb.Memory](t)(r.memories().Put(r.ctx(), put))
	}
	r.wantMemories(&pb.ListMemoriesRequest{User: ada}, "Is in Tokyo", "coffee")
	r.wantMemories(&pb.ListMemoriesRequest{User: "bob@example.com"})
}

func TestAFactStaysPrivateAfterItsSessionIsDeleted(t *testing.T) {
	t.Parallel()
	r := start(t, extractingWith(extracttest.New(t)))
	id := r.sayAs("ada", "1", "I row")
	r.extract(id)
	r.record(obj{"session_key": "1", "input": "Hello", "output": "ok", "session_metadata": obj{stored.MemoryMetadata: stored.MemoryOff}})
	must[*emptypb.Empty](t)(r.DeleteSession(r.ctx(), &pb.DeleteSessionRequest{SessionId: id}))
	if got := must[*pb.RecallResponse](t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{Q: "row", User: "ada", Profile: true})); len(got.Items) > 0 {
		t.Errorf("recalled %v", got.Items)
	}
	if again := r.extract(r.sayAs("ada", "2", "I row")); len(again.Memories) != 1 {
		t.Errorf("the fact cannot be stated again: %v", again)
	}
}

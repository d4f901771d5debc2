package memory_test

import (
	"fmt"
	"math"
	"testing"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// rowsOfProfile returns the rows that Ada's profile reads, if other users have 100 turns each with the word of her question.
func rowsOfProfile(t *testing.T, otherUsers int) uint64 {
	rows := txntest.Must(store.OpenPebble(t.TempDir(), store.Options{}))(t)
	r := startOn(t, txntest.NewOn(t, rows, memory.Consumer(), search.Consumer(derived.DefaultStepBytes)))
	r.service.Unextracted = func(*txn.Snapshot, string) memory.UnextractedText {
		return func(prompt stored.Node) (string, error) { return prompt.GetPrompt().GetContent(), nil }
	}
	awaitIndex := func() { // after each write, so that the segments do not depend on timing
		_, index, err := r.OpenDerived(t.Context(), search.Name)
		txntest.Must(index, err)(t).Close()
	}
	source := r.exchange("own", "user_id=ada", "I play chess", "Fine").PromptId
	awaitIndex()
	r.rememberOf("ada", "Plays chess", source)
	for user := range otherUsers {
		awaitIndex()
		var messages []any
		for i := range 100 {
			messages = append(messages, fmt.Sprint("chess ", user, i))
		}
		txntest.Must((&calls.Service{Graph: r.Graph}).RecordCall(t.Context(), &pb.RecordCallRequest{
			SessionKey: fmt.Sprint(user), SessionMetadata: map[string]string{"user_id": fmt.Sprint(user)},
			Input: txntest.Must(structpb.NewValue(messages))(t),
		}))(t)
	}
	rowsRead := func() uint64 {
		counts := txntest.Must(rows.Operations())(t)
		return counts.PointReads + counts.Seeks + counts.Steps
	}
	fewest := uint64(math.MaxUint64)
	for range 5 { // the first also writes a receipt
		awaitIndex()
		before := rowsRead()
		r.wantRecalled(&pb.RecallRequest{Q: "chess", User: "ada", Profile: true, RecentMessages: true}, "Plays chess", "I play chess")
		fewest = min(fewest, rowsRead()-before)
	}
	return fewest
}

func TestTheRowsOfAProfileHardlyGrowWithOtherUsers(t *testing.T) {
	few := rowsOfProfile(t, 10)
	many := rowsOfProfile(t, 100)
	t.Logf("%d rows, and %d with ten times the other users", few, many)
	if many > few*3/2 { // each further segment costs a look-up for each term
		t.Error("the rows grow by more than half")
	}
}

// rowsOfTheRule returns the rows that the rule reads for the last answer of a chat with some turns.
func rowsOfTheRule(t *testing.T, turns int) uint64 {
	rows := txntest.Must(store.OpenPebble(t.TempDir(), store.Options{}))(t)
	r := startOn(t, txntest.NewOn(t, rows))
	r.deleteByID(r.rememberOf("ada", "Rows", r.exchange("other", "user_id=ada", "I row", "Fine").PromptId).Id)
	c := r.chat("ada", "long")
	req := &pb.CheckRecallRequest{User: "ada"}
	for turn := range turns {
		req.NodeIds = []string{c.say(fmt.Sprint("Hello ", turn), "", fmt.Sprint("Welcome ", turn)).ResponseId}
	}
	before := txntest.Must(rows.Operations())(t)
	if got := txntest.Must(r.service.CheckRecall(t.Context(), req))(t).Restrictions; len(got) > 0 {
		t.Fatalf("got %v, want no restriction", got)
	}
	after := txntest.Must(rows.Operations())(t)
	return after.PointReads + after.Seeks + after.Steps - before.PointReads - before.Seeks - before.Steps
}

func TestTheRuleReadsNoHistoryOfAChatWithoutAWithdrawnText(t *testing.T) {
	short := rowsOfTheRule(t, 4)
	long := rowsOfTheRule(t, 40)
	t.Logf("%d rows, and %d with ten times the history", short, long)
	if long > short*3/2 {
		t.Error("the rows grow by more than half")
	}
}

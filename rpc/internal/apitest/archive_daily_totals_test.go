//test:norace-file

package apitest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func TestACaptureThatExpiredDoesNotCountAgain(t *testing.T) {
	t.Parallel()
	for i, path := range must[[]string](t)(filepath.Glob(filepath.Join("testdata", "otlp*", "*", "expected.json"))) {
		t.Run(filepath.Base(filepath.Dir(path)), func(t *testing.T) {
			t.Parallel()
			requests := readRequests(t, must[[]string](t)(filepath.Glob(filepath.Join(filepath.Dir(path), "[0-9]*"))))
			a := startArchiveRigAt(t, fsm.FeatureLevel)
			a.ingest(requests...)
			if i%2 == 0 {
				a.archiveEverySession()
			}
			a.expireEverySession()
			total := a.usageOfTrace("")
			a.ingest(requests...)
			a.wantUsageTotal("sent again", total)
		})
	}
}

func (r *rig) wantCountedCalls(when string, want int64) {
	r.t.Helper()
	if got := r.usageOfTrace("").Calls; got != want {
		r.t.Errorf("%s: got %d calls, want %d", when, got, want)
	}
}

func TestAnExpiredCallCountsOnceAndASimilarOneCounts(t *testing.T) {
	t.Parallel()
	for _, archived := range []bool{false, true} {
		a := startArchiveRigAt(t, fsm.FeatureLevel)
		withoutID := func(user string) {
			a.record(obj{"input": "q", "output": "a", "session_metadata": obj{"user_id": user}})
		}
		send := func() {
			a.recordScoredCalls("k", 2)
			withoutID("ada")
		}
		send()
		export, _ := a.exportAs(&pb.ExportRequest{})
		importExport := func() { must[*pb.ImportResponse](t)(a.importChunks(export...)) }
		total := a.usageOfTrace("")
		for _, again := range []func(){importExport, send, send} {
			if archived {
				a.archiveEverySession()
			}
			a.expireEverySession()
			again()
			again()
			a.wantUsageTotal("sent again", total)
		}
		if got := len(a.nodesOf(stored.FoldedType)); got != 2 {
			t.Errorf("got %d nodes of digests, want one for each of the first two sessions", got)
		}
		moved := startOtherCluster(t, fsm.FeatureLevel)
		moved.importFrom(a.rig)
		moved.wantCountedCalls("in another cluster", 3)

		withoutID("bob")
		a.record(obj{"session_key": "k", "call_id": "k0", "input": "another question", "output": "zebra k0"})
		a.record(obj{"session_key": "other", "call_id": "k0", "input": "zebra stripes k0", "output": "zebra k0"})
		a.wantCountedCalls("with similar calls", 6)
		a.checkState()
	}
}

func TestAChatIsRecognizedByItsIDsAndItsTextOrTime(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	const id = "00000000-0000-5000-8000-000000000001"
	importChat := func(answer string, at *timestamppb.Timestamp) {
		response := &pb.ResponseNode{Id: "r", PromptId: "p", Content: answer, Timestamp: at, TokenUsage: &pb.TokenUsage{}}
		must[*pb.ImportResponse](t)(a.importChunks(&pb.ImportRequest{Nodes: []*pb.Node{
			{Id: id, Type: stored.SessionType, NodeData: &pb.Node_Session{Session: &pb.Session{Id: id}}},
			{Id: "p", Type: stored.PromptType, SessionId: id, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Id: "p", SessionId: id, Content: "q"}}},
			{Id: "r", Type: stored.ResponseType, NodeData: &pb.Node_Response{Response: response}},
		}}))
	}
	importChat("first", nil)
	a.web(nil).call("DELETE /v1/sessions/"+id, "")
	a.wantCountedCalls("deleted", 0)
	for i, at := range []*timestamppb.Timestamp{nil, {Seconds: 1e9}} {
		for range 2 {
			importChat([]string{"first", "second"}[i], at)
			a.wantCountedCalls("imported", int64(i+1))
			if at != nil {
				a.archiveEverySession()
			}
			a.expireEverySession()
		}
	}
}

func TestAnExpiredChatWithoutAnIDCountsOnceAfterItHasGrown(t *testing.T) {
	t.Parallel()
	chat := func(user string, turns int) string {
		var messages []string
		for i := range 2 * turns {
			role := []string{"user", "assistant"}[i%2]
			messages = append(messages, fmt.Sprintf(`{"role":%q,"content":"text %d","timestamp":"2020-03-01T09:00:0%[2]dZ"}`, role, i))
		}
		return fmt.Sprintf(`{"user_id":%q,"messages":[%s]}`, user, strings.Join(messages, ","))
	}
	for _, archived := range []bool{false, true} {
		a := startArchiveRigAt(t, fsm.FeatureLevel)
		chatRig{a.rig}.importChats(chat("ada", 1), importer.Options{})
		if archived {
			a.archiveEverySession()
		}
		a.expireEverySession()
		a.policy(&pb.RetentionPolicy{Name: "short", Days: 1, IsDefault: true}) // one that deletes would keep the chats out
		chatRig{a.rig}.importChats(chat("ada", 2), importer.Options{})
		a.wantCountedCalls("grown", 2)
		chatRig{a.rig}.importChats(chat("bob", 3), importer.Options{})
		a.wantCountedCalls("of another user", 5)
	}
}

// The export is what release 0.10.0 made of the file. Three of its four chats are undated, and one of those has no id.
func TestTheExpiredChatsOfAnEarlierReleaseCountOnce(t *testing.T) {
	t.Parallel()
	read := func(name string) string {
		return string(must[[]byte](t)(os.ReadFile("testdata/import/earlier-chats/" + name)))
	}
	for _, archived := range []bool{false, true} {
		a := startArchiveRigAt(t, fsm.FeatureLevel)
		a.importFile(read("export.jsonl"), false)
		if archived {
			a.archiveEverySession()
		}
		for range 2 {
			a.expireEverySession()
			if got, reports := (chatRig{a.rig}).importChats(read("chats.jsonl"), importer.Options{}); got.Warnings > 0 {
				t.Errorf("got the reports %q", reports)
			}
			a.wantCountedCalls("imported again", 4)
		}
		chatRig{a.rig}.importChats(`{"messages":[{"role":"user","content":"Hey"},{"role":"assistant","content":"Hello"}]}`, importer.Options{})
		a.wantCountedCalls("another chat", 5)
	}
}

func TestDailyTotalsKeepOnlyDefinedAndSharedLabels(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("long ", 7)
	want := map[string]int64{"good": 3, "fine": 5, "other": 9, "defined": 1}
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	scores := graphgrpc.NewScoreServiceClient(a.conn)
	must[*pb.ScoreDefinition](t)(scores.SetDefinition(a.ctx(), &pb.ScoreDefinition{Name: "n", Labels: []*pb.ScoreLabel{{Label: "defined"}}}))
	anonymous := make([]string, 5)
	for label, users := range map[string][]string{
		"good": {"ada", "bob", "bob"}, "Lovelace": {"ada", "ada"}, long: {"ada", "bob"}, "defined": {"ada"},
		"fine": anonymous, "call 555 0100": anonymous,
	} {
		for i, user := range users {
			call := a.record(obj{"session_key": fmt.Sprint(label, i), "input": "q", "output": "a", "session_metadata": obj{"user_id": user}})
			must[*pb.Score](t)(scores.Put(a.ctx(), &pb.Score{Name: "n", Value: structpb.NewStringValue(label), ResponseId: call.ResponseId}))
			if i == 0 {
				a.archiveNow(call.SessionId)
			}
		}
	}
	wantLabels := func(when string) {
		if got := a.usageOfTrace("").Scores["n"].GetLabels(); !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", when, got, want)
		}
	}
	a.expireEverySession()
	wantLabels("expired")
	if len(a.nodesOf(stored.FoldedType)) == 0 {
		t.Error("no digests are stored")
	}
	want["other"] += must[*pb.FoldScoreLabelResponse](t)(scores.FoldLabel(a.ctx(), &pb.FoldScoreLabelRequest{Name: "n", Label: "good"})).Scores
	delete(want, "good")
	wantLabels("folded")
	a.web(nil).call("GET /v1/audit/records", "").want(200, "FoldLabel").without("good")
	a.checkState()
}

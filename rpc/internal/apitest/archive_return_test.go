package apitest

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
)

func TestOnlyAWriterRestoresAThreadAndThatIsAudited(t *testing.T) {
	t.Parallel()
	operator := startAuditRig(t)
	config := startArchiveRig(t).config
	config.Graph = operator.server.Archives.Graph()
	operator.server.Archives.SetArchiver(archival.New(config))
	writer, reader := operator.caller("acme", "writer"), operator.caller("acme", "reader")
	admin := graphgrpc.NewArchiveServiceClient(operator.caller("acme", "admin").conn)
	id := writer.putCheckpoints(checkpointOf("t", "1", "one"))
	other := writer.putCheckpoints(checkpointOf("other", "1", "one"))
	for _, id := range []string{id, other} {
		must[*pb.SessionArchive](t)(admin.Archive(writer.ctx(), &pb.ArchiveSessionRequest{SessionId: id}))
	}
	var requests sync.WaitGroup
	for _, checkpoint := range []string{"2", "3", "4"} {
		requests.Go(func() {
			if _, err := writer.checkpoints().Put(writer.ctx(keyIdempotency, checkpoint), checkpointOf("t", checkpoint, "x")); err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()
	reader.wantCheckpoints("t", "4 x", "3 x", "2 x", "1 one")
	_, err := reader.checkpoints().List(reader.ctx(), &pb.ListCheckpointsRequest{Thread: "other"})
	wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ARCHIVED", "archive restore "+other)
	method := "acme " + operator.server.ShortName(graphgrpc.ArchiveService_Restore_FullMethodName)
	operator.want(&pb.ListAuditRecordsRequest{CredentialId: writer.id}, method+" STARTED session_id="+id, method+" OK session_id="+id)
}

func TestAThreadIsNotRestoredDuringItsErasure(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	put := checkpointOf("t", "1", "zebra")
	put.SessionMetadata = map[string]string{"user_id": "ada"}
	f.archiveNow(f.putCheckpoints(put))
	must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{User: "ada"}))
	_, listed := f.checkpoints().List(f.ctx(), &pb.ListCheckpointsRequest{Thread: "t"})
	_, saved := f.checkpoints().Put(f.ctx(), checkpointOf("t", "2", "x"))
	for _, err := range []error{listed, saved, f.pruneError("t")} {
		wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "being erased")
	}
	if nodes := f.nodesOf(stored.CheckpointType); len(nodes) > 0 {
		t.Errorf("restored %v", nodes)
	}
}

// chatAt records a call of Ada's whose last message is the output.
func (r *rig) chatAt(key, date string, messages ...any) (sessionID string) {
	all := say(messages...)
	return r.record(obj{
		"session_key": key, "session_metadata": obj{"user_id": "ada"}, "start_time": date + "T10:00:00Z",
		"input": all[:len(all)-1], "output": all[len(all)-1:],
	}).SessionId
}

func (r *rig) recallOf(user, question string) *pb.RecallResponse {
	return must[*pb.RecallResponse](r.t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{User: user, Q: question}))
}

//test:norace
func TestResentHistoryKeepsItsDatesThroughArchivals(t *testing.T) {
	t.Parallel()
	for _, isOld := range []bool{true, false} {
		a := startArchiveRigAt(t, fsm.FeatureLevel)
		dropOldMark := func(m protoreflect.Message) { // feature level 4 did not mark a timestamp as unstated
			if r, ok := m.Interface().(*pb.Recording); ok && isOld {
				r.Unstated = slices.DeleteFunc(r.Unstated, func(field string) bool { return field == "timestamp" })
			}
		}
		history := []any{"Oslo", "a:OK", "Bergen", "a:OK", "Tromso", "a:Cold", "Narvik", "a:Unrecorded", "Bodo", "a:OK"}
		var id string
		a.editingCommands(dropOldMark, func() {
			a.chatAt("k", "2025-01-01", history[:2]...)
			a.archiveNow(a.chatAt("k", "2025-01-02", history[:4]...))
			a.archiveNow(a.chatAt("k", "2025-03-01", history[2:6]...))
			id = a.chatAt("k", "2025-05-01", history...)
		})
		for word, date := range map[string]string{"Oslo": " 2025-01-01", "Bergen": " 2025-01-02", "Tromso": " 2025-03-01", "Narvik": ""} {
			if got, want := a.recallOf("ada", word).Text, "[user"+date+"] "+word; !strings.Contains(got, want) {
				t.Errorf("old records %t: recalled %q, want %q", isOld, got, want)
			}
		}
		marked := slices.ContainsFunc(a.nodesOf(stored.PromptType), func(n *pb.Node) bool { return stored.Unstated(n, "timestamp") })
		if marked == isOld {
			t.Errorf("old records %t: a timestamp is marked as unstated: %t", isOld, marked)
		}
		list := must[*pb.ListSessionSummariesResponse](t)(a.usage().ListSessionSummaries(a.ctx(), &pb.ListSessionSummariesRequest{}))
		if s := list.Sessions[0]; s.Id != id || s.StartedAt.AsTime().Month() != time.May {
			t.Errorf("old records %t: the latest session is %v, want the successor, started by its own call", isOld, s)
		}
		for user, want := range map[string]bool{"ada": true, "bob": false} {
			if got := a.recallOf(user, "Oslo").Warnings; strings.Contains(strings.Join(got, " "), "archived") != want {
				t.Errorf("old records %t: %s has the warnings %q", isOld, user, got)
			}
		}
	}
}

func TestRecallAnswersWhatWasSaidAtATime(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *rpc.Config) {
		c.Clock = func() time.Time { return time.Date(2025, 3, 12, 12, 0, 0, 0, time.UTC) }
	})
	r.chatAt("old", "2025-03-04", "Let us talk about yesterday", "a:Gladly")
	r.chatAt("trip", "2025-03-11", "Oslo", "a:Cold")
	r.chatAt("trip", "2025-03-11", "Oslo", "a:Cold", "Bergen", "a:Wet")
	r.chatAt("coffee", "2025-03-11", "Espresso", "a:Strong")
	const yesterday = "Oslo Espresso Bergen Cold Strong Wet"
	for _, c := range []struct{ user, question, want string }{
		{"ada", "What did we talk about yesterday?", yesterday},
		{"ada", "Remind me what we discussed yesterday", yesterday},
		{"ada", "what were we chatting about on March 11", yesterday},
		{"ada", "Summarize yesterday's conversation", yesterday},
		{"ada", "What did you tell me last week?", "Gladly Let us talk about yesterday"},
		{"ada", "What did we talk about the day before yesterday?", ""},
		{"ada", "Did it snow this week?", ""},
		{"bob", "What did we talk about yesterday?", ""},
	} {
		var texts []string
		for _, item := range r.recallOf(c.user, c.question).Items {
			texts = append(texts, item.Text)
		}
		if got := strings.Join(texts, " "); got != c.want {
			t.Errorf("%s asks %q: got %q, want %q", c.user, c.question, got, c.want)
		}
	}
}

// listedSpans returns the number of spans and their tokens, by time and by arrival.
func (r *rig) listedSpans() (sums [2]struct{ spans, tokens int64 }) {
	for i, order := range []string{"time", "arrival"} {
		req := &pb.ListSpansRequest{OrderBy: order, PageSize: 1000}
		for _, span := range must[*pb.ListSpansResponse](r.t)(graphgrpc.NewTraceServiceClient(r.conn).ListSpans(r.ctx(), req)).Spans {
			sums[i].spans++
			sums[i].tokens += int64(span.TokenUsage.GetTotalTokens())
		}
	}
	return sums
}

package apitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// maskedUsers mask alike in pairs.
var maskedUsers = []string{"ada@example.com", "bob@example.com", "+1 415 555 2671", "+1 415 555 2672"}

// writeAsUsers gives each user a session with a thread, a memory from the session before it, and a place in other sessions.
func (r *rig) writeAsUsers() {
	var sources []string
	for i, user := range maskedUsers {
		say := func(key, as string) string {
			return r.record(obj{"session_key": key, "input": fmt.Sprint("walnut ", key == user, i, as == user), "output": "ok", "session_metadata": obj{"user": as}}).SessionId
		}
		next := maskedUsers[(i+1)%len(maskedUsers)]
		session := say(user, user)
		say(user, next) // a key keeps its first value
		must[*pb.Session](r.t)(r.CloseSession(r.ctx(), &pb.CloseSessionRequest{SessionId: say("closed", user)}))
		r.putCheckpoints(checkpointOf(user, fmt.Sprint(i), "state"))
		put := &pb.PutMemoryRequest{Key: fmt.Sprint("k", i), Text: "old", Metadata: map[string]string{"user": next}, SourceIds: sources}
		r.putMemory(put)
		put.Metadata["user"] = user
		put.Metadata, put.Text = r.putMemory(put).Metadata, fmt.Sprint("walnut memory ", i) // passes the masked value back
		r.putMemory(put)
		sources = []string{session}
	}
}

// lookUp returns, by call, what the filters by a user find and whether the call warned.
func (r *rig) lookUp(user string) (found map[string][]string, warned map[string]bool) {
	t, by := r.t, map[string]string{"user": user}
	found, warned = map[string][]string{}, map[string]bool{}
	add := func(call, text string) { found[call] = slices.Sorted(slices.Values(append(found[call], text))) }
	for call, req := range map[string]*pb.ListSessionSummariesRequest{"sessions": {Metadata: by}, "key": {SessionKey: user}} {
		reply := must[*pb.ListSessionSummariesResponse](t)(r.usage().ListSessionSummaries(r.ctx(), req))
		for _, s := range reply.Sessions {
			add(call, s.FirstPrompt)
		}
		warned[call] = len(reply.Warnings) > 0
	}
	for _, groupBy := range []string{"metadata.user", "session"} {
		reply := must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{Metadata: by, GroupBy: []string{groupBy}}))
		for _, row := range reply.Rows {
			add("usage by "+groupBy, fmt.Sprint(row.Group["metadata.user"], row.Calls))
		}
		warned["usage by "+groupBy] = len(reply.Warnings) > 0
	}
	for _, typ := range []pb.NodeType{stored.SessionType, stored.MemoryType} {
		reply := must[*pb.QueryResponse](t)(r.Query(r.ctx(), &pb.QueryRequest{NodeType: &typ, Filters: map[string]string{"metadata.user": user}}))
		for _, n := range reply.Nodes {
			add(typ.String(), stored.Memory(n).GetText())
		}
		warned[typ.String()] = len(reply.Warnings) > 0
	}
	for _, q := range []string{"", "walnut"} {
		reply := must[*pb.ListMemoriesResponse](t)(r.memories().List(r.ctx(), &pb.ListMemoriesRequest{Q: q, Metadata: by}))
		for _, m := range reply.Memories {
			add("memories "+q, m.Text)
		}
		warned["memories "+q] = len(reply.Warnings) > 0
	}
	for call, req := range map[string]*pb.RecallRequest{"recall": {Metadata: by}, "exclude": {ExcludeSession: user}} {
		req.Q, req.Limit, req.MinRelevance = "walnut", 100, new(0.0)
		reply := must[*pb.RecallResponse](t)(r.memories().Recall(r.ctx(), req))
		for _, item := range reply.Items {
			add(call, item.Text)
		}
		warned[call] = len(reply.Warnings) > 0
	}
	hits := must[*pb.SearchResponse](t)(r.trySearch(&pb.SearchRequest{Q: "walnut", SessionMetadata: by}))
	for _, hit := range hits.Hits {
		add("search", hit.Snippet)
	}
	warned["search"] = len(hits.Warnings) > 0
	for _, c := range must[*pb.ListCheckpointsResponse](t)(r.checkpoints().List(r.ctx(), &pb.ListCheckpointsRequest{Thread: user})).Records {
		add("thread", c.CheckpointId)
	}
	warned["thread"] = false
	return found, warned
}

func TestMaskingChangesNoLookupAndAnImportSaysWhatItCannotMatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		rollups := func(c *rpc.Config) { c.UsageMetadataKeys = []string{"user"} }
		allUsers := func(c *rpc.Config) { c.IsOnePersons = true } // so that only exclude_session narrows a recall without a user
		plain, masked := start(t, allUsers), start(t, allUsers, rollups).redact()
		imported := startOtherCluster(t, fsm.FeatureLevel, allUsers).redact()
		plain.writeAsUsers()
		masked.writeAsUsers()
		imported.importFrom(masked)
		if created := masked.importFrom(masked) + imported.importFrom(masked) + masked.importFrom(imported); created != 0 {
			t.Errorf("repeated imports created %d nodes", created)
		}
		for _, user := range append(maskedUsers, "nobody") {
			want, _ := plain.lookUp(user)
			got, warned := masked.lookUp(user)
			after, warnedAfter := imported.lookUp(user)
			if diff := cmp.Diff(want, got); diff != "" || user != "nobody" && len(want) != len(warned) {
				t.Errorf("%s: %d of %d calls find something (-plain +masked):\n%s", user, len(want), len(warned), diff)
			}
			for call := range warned {
				lost := user != "nobody" && !slices.Contains([]string{"key", "exclude", "thread"}, call) // checkpoints name their thread
				if lost {
					want[call] = nil
				}
				isSecondUser := user != "nobody" && (call == "sessions" || strings.HasPrefix(call, "usage"))
				if warned[call] != isSecondUser || warnedAfter[call] != lost || !slices.Equal(after[call], want[call]) {
					t.Errorf("%s, %s: warned %v, after the import %v and found %q, want %q", user, call, warned[call], warnedAfter[call], after[call], want[call])
				}
			}
		}
		for r, want := range map[*rig]string{masked: "[mail] #1,[mail] #2,[phone] #1,[phone] #2", imported: "[mail],[phone],warning"} {
			reply := must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{GroupBy: []string{"metadata.user"}}))
			var got []string
			for _, row := range reply.Rows {
				got = append(got, row.Group["metadata.user"])
			}
			if len(reply.Warnings) > 0 {
				got = append(got, "warning")
			}
			if strings.Join(got, ",") != want {
				t.Errorf("usage by user: got %q, want %s", got, want)
			}
		}
		for _, r := range []*rig{masked, imported} {
			perThread := len(r.nodesOf(stored.CheckpointType)) / len(maskedUsers)
			must[*pb.DeleteCheckpointsResponse](t)(r.checkpoints().Delete(r.ctx(), &pb.DeleteCheckpointsRequest{Thread: maskedUsers[0]}))
			r.wantCheckpoints(maskedUsers[0])
			if found, _ := r.lookUp(maskedUsers[0]); len(found["key"]) != 1 || len(r.nodesOf(stored.CheckpointType)) != perThread*(len(maskedUsers)-1) {
				t.Errorf("after the deletion of one thread: %d checkpoints, and its key finds %q", len(r.nodesOf(stored.CheckpointType)), found["key"])
			}
		}
	})
}

func TestAFilterOnAMaskedValueWithoutADigestSaysSo(t *testing.T) {
	t.Parallel()
	r := start(t).redact()
	r.putMemory(&pb.PutMemoryRequest{Json: `{"owner": {"mail": "ada@example.com"}}`})
	list := must[*pb.ListMemoriesResponse](t)(r.memories().List(r.ctx(), &pb.ListMemoriesRequest{Filter: `{"owner": {"mail": "ada@example.com"}}`}))
	if len(list.Memories) != 0 || len(list.Warnings) != 1 {
		t.Errorf("a filter on a masked value gives %v, want a warning", list)
	}
	must[*pb.PromptNode](t)(r.AddPrompt(r.ctx(), &pb.AddPromptRequest{
		SessionId: r.session().Id, Content: "hello", Metadata: &pb.PromptMetadata{Model: "m", Custom: map[string]string{"user": "ada@example.com"}},
	}))
	stream, err := r.StreamQuery(r.ctx(), &pb.QueryRequest{Filters: map[string]string{"custom.user": "ada@example.com"}})
	if err == nil {
		_, err = stream.Recv()
	}
	if fixture.InfoOf(err).GetReason() != "SUBJECT_MASKED" {
		t.Errorf("a stream ends with %v, want SUBJECT_MASKED", err)
	}
}

// reachesRecording reports whether a message can hold a recording.
func reachesRecording(m protoreflect.MessageDescriptor, seen map[protoreflect.FullName]bool) bool {
	if seen[m.FullName()] {
		return false
	}
	seen[m.FullName()] = true
	for i := range m.Fields().Len() {
		if inner := m.Fields().Get(i).Message(); inner != nil && reachesRecording(inner, seen) {
			return true
		}
	}
	return m.Name() == "Recording"
}

func TestNoCallReturnsASubjectDigest(t *testing.T) {
	t.Parallel()
	r := start(t).redact()
	id := r.putMemory(&pb.PutMemoryRequest{Text: "walnut", Metadata: map[string]string{"user": maskedUsers[0]}}).Id
	query := &pb.QueryRequest{NodeType: new(stored.MemoryType)}
	// nil stands for a call that cannot return a memory.
	requests := map[string]proto.Message{
		"GetNode": &pb.GetNodeRequest{NodeId: id}, "BatchGetNodes": &pb.BatchGetNodesRequest{NodeIds: []string{id}}, "Query": query,
		"StreamQuery": query, "Search": &pb.SearchRequest{Q: "walnut"}, "Export": &pb.ExportRequest{},
		"CreateNode": nil, "BatchCreateNodes": nil, "UpdateNode": nil, "Read": nil,
	}
	for name, m := range r.servedMethods() {
		if !reachesRecording(m.Output(), map[protoreflect.FullName]bool{}) {
			continue
		}
		req, listed := requests[string(m.Name())]
		if !listed {
			t.Errorf("%s can return a recording: add it to withoutDigests and to this test", name)
		}
		if req == nil {
			continue
		}
		replies, err := r.invokeAny(r.ctx(), name, m, req)
		if err != nil || len(replies) != 1 {
			t.Fatalf("%s: %d replies, %v", name, len(replies), err)
		}
		if text := protojson.Format(replies[0]); !strings.Contains(text, "walnut") || strings.Contains(text, "subjectDigests") {
			t.Errorf("%s returns %s, want the memory without its digests", name, text)
		}
	}
}

func TestAnImportReportsTheSubjectsThatItsExportLacks(t *testing.T) {
	t.Parallel()
	source, target := start(t), startOtherCluster(t, fsm.FeatureLevel)
	say := func(key, user string) string {
		return source.record(obj{"session_key": key, "input": "hello " + user, "output": "ok", "session_metadata": obj{"user": user}}).SessionId
	}
	say("shared", "bob")
	source.remember("a/shared", "goes with its session", say("shared", "carol"))
	source.remember("a/own", "goes with its session", say("own", "dave"))
	gone := say("gone", "carol")
	source.remember("a/orphan", "has only the digests of its session", gone)
	source.deleted(gone)
	target.importFrom(source)
	third := start(t)
	third.importFrom(target)
	for name, r := range map[string]*rig{"first": target, "second": third} {
		if chunks, _ := r.exportAs(&pb.ExportRequest{User: "carol"}); !strings.Contains(fmt.Sprint(chunks), "orphan") {
			t.Errorf("the %s import lost the user of the orphan", name)
		}
		f := &forgetful{archiveRig: &archiveRig{rig: r}}
		for key, want := range map[string]int64{"user": 1, "team": 1} {
			if ids, unmatched := f.exportSubject(key, "carol"); len(ids) != 0 || unmatched != want {
				t.Errorf("after the %s import %s=carol has %d sessions and %d unmatched, want 0 and %d", name, key, len(ids), unmatched, want)
			}
		}
	}
}

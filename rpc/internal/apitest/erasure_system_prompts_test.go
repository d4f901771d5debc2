package apitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// systemText has a marker, and an address for a plugin to mask.
func systemText(marker int) string { return numbered(marker) + " Write to desk@example.com." }

func systemID(marker int) string { return recorded.SystemPrompt(systemText(marker)).Id }

func chatWithSystem(user string, marker int) string {
	return fmt.Sprintf(`{"conversation_id": "chat-%.2s-%d", "user_id": %q, "messages": [{"role": "system", "content": %q}, `+
		`{"role": "user", "content": "Hi"}, {"role": "assistant", "content": "Yes."}]}`+"\n", user, marker, user, systemText(marker))
}

// earlierChat returns chatWithSystem as releases before 0.11.0 imported it: its system prompt is a template.
func earlierChat(user string, marker int) *pb.ImportRequest {
	session := &pb.Session{Id: txn.NewID(), IsActive: true, Metadata: map[string]string{
		"import_format": "openai", "import_version": "2", "conversation_id": fmt.Sprintf("chat-%.2s-%d", user, marker),
	}}
	if user != "" {
		session.Metadata["user_id"] = user
	}
	template := recorded.SystemPrompt(systemText(marker))
	prompt := &pb.PromptNode{Id: txn.NewID(), SessionId: session.Id, Content: "Hi", Metadata: &pb.PromptMetadata{Model: "unknown"}}
	edge := func(kind pb.EdgeType, to string) *pb.Edge {
		return &pb.Edge{Id: txn.NewID(), Type: kind, FromNodeId: prompt.Id, ToNodeId: to}
	}
	return &pb.ImportRequest{
		Nodes: []*pb.Node{
			{Id: session.Id, Type: stored.SessionType, NodeData: &pb.Node_Session{Session: session}},
			{Id: template.Id, Type: stored.TemplateType, NodeData: &pb.Node_Template{Template: template}},
			{Id: prompt.Id, Type: stored.PromptType, SessionId: session.Id, NodeData: &pb.Node_Prompt{Prompt: prompt}},
		},
		Edges: []*pb.Edge{edge(pb.EdgeType_EDGE_TYPE_BELONGS_TO, session.Id), edge(pb.EdgeType_EDGE_TYPE_INSTANTIATES, template.Id)},
	}
}

// storeSystemChats returns the ids of the sessions.
func (r *rig) storeSystemChats(chats ...*pb.ImportRequest) (ids []string) {
	for _, chat := range chats {
		must[*pb.ImportResponse](r.t)(r.importChunks(chat))
		ids = append(ids, chat.Nodes[0].Id)
	}
	return ids
}

func (r *rig) previewUser(user string) *pb.ErasurePreview {
	req := &pb.PreviewErasureRequest{Erasure: &pb.EraseRequest{User: user}}
	return must[*pb.ErasurePreview](r.t)(graphgrpc.NewErasureServiceClient(r.conn).Preview(r.ctx(), req))
}

func wantListed(t *testing.T, r receipt.Receipt, systemPrompts []string, nearMisses ...string) {
	t.Helper()
	var got []string
	for _, miss := range r.NearMisses {
		got = append(got, miss.ID)
	}
	for _, ids := range [][]string{got, nearMisses, r.SystemPrompts, systemPrompts} {
		slices.Sort(ids)
	}
	if !slices.Equal(r.SystemPrompts, systemPrompts) || !slices.Equal(got, nearMisses) || int(r.NearMissCount) != len(got) {
		t.Errorf("got %+v, want the system prompts %v and the near misses %v", r.Sharing, systemPrompts, nearMisses)
	}
}

//test:norace
func TestASystemPromptIsErasedOnlyIfUneditedAndUnshared(t *testing.T) {
	t.Parallel()
	const own, ownArchived, shared, anonymous, held, archived, edited = 1, 2, 3, 4, 5, 6, 7
	for _, masked := range []bool{false, true} {
		f := startForgetful(t)
		if masked {
			f.usePlugins(maskingHost(t))
		}
		for _, marker := range []int{own, shared, anonymous, held, archived, edited} {
			f.storeSystemChats(earlierChat(erasedUser, marker))
		}
		f.archiveNow(f.storeSystemChats(earlierChat(erasedUser, ownArchived))[0])
		others := f.storeSystemChats(earlierChat(otherUser, held), earlierChat(otherUser, archived),
			earlierChat(otherUser, shared), earlierChat("", anonymous))
		f.hold(others[0], "case 7")
		f.archiveNow(others[1])
		template := f.nodeByID(systemID(edited))
		template.GetTemplate().TemplateText += " Be brief."
		must[*pb.Node](t)(f.UpdateNode(f.ctx(), &pb.UpdateNodeRequest{Node: template}))

		if preview := f.previewUser(erasedUser); len(preview.Records) != 7+2 || len(preview.NearMisses) != 2 {
			t.Errorf("got %v, want 7 sessions, 2 system prompts and 2 near misses", preview)
		}
		receipt := f.wantErasure(shared, anonymous, held, archived, edited)
		wantListed(t, receipt, []string{systemID(own), systemID(ownArchived)}, systemID(anonymous), systemID(edited))
		f.restoreNow(others[1])
		f.wantExport(otherUser, shared, held, archived)
	}
}

func TestASystemPromptGoesWithItsLastUserAlsoInABackup(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	ids := f.storeSystemChats(earlierChat(erasedUser, 1), earlierChat(otherUser, 1))
	file := f.backUp()
	receipts := []receipt.Receipt{f.eraseNow(&pb.EraseRequest{User: erasedUser}), f.eraseNow(&pb.EraseRequest{SessionId: ids[1]})}
	f.wantExport("")
	restored, _ := restoreWith(t, file, receipts)
	restored.wantExport("")
}

func TestARefusedChatDoesNotBringItsSystemPromptBack(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	erased := chatWithSystem(erasedUser, 1) + chatWithSystem(erasedUser, 2)
	f.importText(erased, importer.Options{})
	f.wantErasure()
	f.importText(erased+chatWithSystem(otherUser, 2)+chatWithSystem(otherUser, 3), importer.Options{})
	f.wantExport("", 2, 3)
	f.wantExport(otherUser, 2, 3)
}

// commitBefore commits a command once, just before the first proposal that matches.
func (r *rig) commitBefore(matches func(*logpb.Command) bool, racing *logpb.Command) {
	racing.Tenant = uint32(graph.DefaultTenant)
	encoded := must[[]byte](r.t)(fsm.EncodeCommand(racing))
	r.log.Set(func() {
		r.log.Meddle = func(c *logpb.Command) {
			if matches(c) {
				r.log.Meddle = nil
				r.log.ApplyLocked(encoded)
			}
		}
	})
}

func TestASystemPromptThatIsLinkedJustBeforeItsDeletionStays(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.storeSystemChats(earlierChat(erasedUser, 1))
	edge := &pb.Edge{Id: txn.NewID(), Type: pb.EdgeType_EDGE_TYPE_INSTANTIATES, FromNodeId: f.prompt(f.session().Id, "Hi").Id, ToNodeId: systemID(1)}
	f.commitBefore(func(c *logpb.Command) bool {
		return slices.ContainsFunc(c.GetWriteRecords().GetWrites(), func(w *logpb.RecordWrite) bool { return w.GetDelete() == systemID(1) })
	}, &logpb.Command{Operation: &logpb.Command_Import{Import: &logpb.Import{Edges: []*pb.Edge{edge}}}})
	wantListed(t, f.eraseNow(&pb.EraseRequest{User: erasedUser}), nil, systemID(1))
	f.wantExport("", 1)
}

//test:norace
func TestASystemPromptIsANearMissIfItsUsesCannotBeChecked(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.storeSystemChats(earlierChat(erasedUser, 1), earlierChat(otherUser, 2))
	a.storeWithout(func() { a.archiveEverySession() }, "SetArchive.facts")
	preview := a.previewUser(erasedUser)
	if len(preview.Records) != 1 || !strings.Contains(fmt.Sprint(preview.NearMisses), "without facts") {
		t.Errorf("got %v, want one session and a near miss for the missing facts", preview)
	}
}

func TestTheReplayOnABackupOfLevel5ErasesOnlyListedSystemPrompts(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.storeSystemChats(earlierChat(erasedUser, 1))
	f.overwriteLevel(5)
	file := f.backUp()
	f.overwriteLevel(fsm.FeatureLevel)
	listed := f.eraseNow(&pb.EraseRequest{User: erasedUser})
	unlisted := listed
	unlisted.SystemPrompts = nil
	for want, one := range []receipt.Receipt{listed, unlisted} {
		restored, _ := restoreWith(t, file, []receipt.Receipt{one})
		restored.overwriteLevel(fsm.FeatureLevel)
		if got := len(restored.nodesOf(stored.TemplateType)); got != want {
			t.Errorf("%d system prompts remain, want %d", got, want)
		}
	}
}

func TestAUserInCallMetadataOrAResourceIsANearMiss(t *testing.T) {
	t.Parallel()
	for _, user := range []string{erasedUser, strings.Repeat("long", 20)} {
		f := startForgetful(t)
		export := spans(chatSpan(1, 1, 0, "Hi", "a:Yes.")).(*tracecollector.ExportTraceServiceRequest)
		export.ResourceSpans[0].Resource = &resourcepb.Resource{Attributes: testSpan(1, 1, 0, obj{"enduser.id": user}).Attributes}
		f.ingest(export)
		want := []string{f.nodesOf(stored.SessionType)[0].Id}
		call := func(key string, session, metadata obj) string {
			return f.record(obj{"session_key": key, "session_metadata": session, "metadata": metadata, "input": "q", "output": "a"}).SessionId
		}
		call("own", obj{"user_id": user}, obj{"user_id": user})
		call("similar", obj{}, obj{"user_id": user + "x"})
		call("coincidence", obj{"user_id": otherUser}, obj{"step": user})
		want = append(want, call("archived", obj{}, obj{"customer": user}), call("twice", obj{}, obj{"buyer": user, "payer": user}),
			call("other", obj{"user_id": otherUser}, obj{"userId": user}))
		f.archiveNow(want[1])
		f.usageBy("model") // waits for the index
		wantListed(t, f.eraseNow(&pb.EraseRequest{User: user}), nil, want...)
		if left := len(f.nodesOf(stored.SessionType)); left != 6 {
			t.Errorf("%d sessions stay, want 6", left)
		}
	}
}

func TestAnErasureListsTheSystemPromptsOfDeletedChats(t *testing.T) {
	t.Parallel()
	const own, ofOther, anonymous, unmarked, inUse, expired = 1, 2, 3, 4, 5, 6
	f := startForgetful(t)
	f.deleteSessionNow(f.storeSystemChats(earlierChat(otherUser, unmarked))[0])
	f.dropNodes(stored.MarksType) // as below feature level 8
	f.storeSystemChats(earlierChat(erasedUser, expired))
	f.archiveEverySession()
	f.expireEverySession()
	for _, id := range f.storeSystemChats(earlierChat(erasedUser, own), earlierChat(otherUser, ofOther), earlierChat("", anonymous)) {
		f.deleteSessionNow(id)
	}
	f.storeSystemChats(earlierChat(otherUser, inUse))

	first := f.eraseNow(&pb.EraseRequest{User: erasedUser, DeletedBefore: true})
	wantListed(t, first, nil, systemID(own), systemID(expired), systemID(anonymous), systemID(unmarked))
	f.wantState(first.Erasure, "incomplete", 1)
	f.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: first.Erasure, EraseAll: true}})
	f.wantExport("", ofOther, inUse)
}

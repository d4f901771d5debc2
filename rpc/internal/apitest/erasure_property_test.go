package apitest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/mcp"
)

// The users of the property test. maskingHost masks the address of the one who is erased.
const (
	erasedUser = dave
	otherUser  = "erin@example.com"
)

// An owned is the model of a session or a memory: the marked texts in it, and whose it is.
type owned struct {
	id, key string
	users   map[string]bool
	// sources are what a memory was derived from. It is theirs too, whenever they gain a user.
	sources []*owned
	// markers are in its texts.
	markers []string
	// gone: it was deleted. waiting: parts of its trace have not been sent yet.
	gone, archived, waiting bool
	// backedUp: a backup holds it. changedSince: it gained a user after that.
	backedUp, changedSince bool
}

func (o *owned) isOf(user string) bool {
	return o.users[user] || slices.ContainsFunc(o.sources, func(s *owned) bool { return s.isOf(user) })
}

func (o *owned) tag(user string) {
	o.changedSince = o.changedSince || o.backedUp && !o.users[user]
	o.users[user] = true
}

// A privacyHistory applies random writes to a server and to the model.
type privacyHistory struct {
	*forgetful
	*rand.Rand
	all, sessions, memories []*owned
	// late has the requests that are still on their way, and retries those that may be sent again.
	late, retries []func()
	backups       []privacyBackup
	count         int
	traces        byte
	hasChunks     bool
}

// A privacyBackup is a backup with the markers that it held.
type privacyBackup struct {
	file []byte
	held map[string]bool
}

func (h *privacyHistory) name() string {
	h.count++
	return numbered(h.count)
}

// mark returns a new marker of a record.
func (h *privacyHistory) mark(o *owned) string {
	o.markers = append(o.markers, h.name())
	return o.markers[len(o.markers)-1]
}

func (h *privacyHistory) own(users ...string) *owned {
	o := &owned{key: fmt.Sprint("k", len(h.all)), users: map[string]bool{}}
	for _, user := range users {
		o.users[user] = true
	}
	h.all = append(h.all, o)
	return o
}

// pick returns a record that is in the graph and complete, or nil.
func (h *privacyHistory) pick(from []*owned) *owned {
	from = slices.DeleteFunc(slices.Clone(from), func(o *owned) bool { return o.gone || o.archived || o.waiting })
	if len(from) == 0 {
		return nil
	}
	return from[h.IntN(len(from))]
}

func asUser(user string) map[string]string { return map[string]string{recorded.UserMetadata: user} }

// recordCall writes every kind of record that a call has. The call names its user, or a later one does.
func (h *privacyHistory) recordCall(user string) {
	o := h.own()
	h.sessions = append(h.sessions, o)
	toolCall := obj{"role": "assistant", "tool_calls": []any{obj{"id": "t", "type": "function", "function": obj{"name": "f", "arguments": h.mark(o)}}}}
	long := h.mark(o)
	if !h.hasChunks { // one text with chunks is enough
		h.hasChunks = true
		long += strings.Repeat(" -", 600_000)
	}
	call := obj{"session_key": o.key, "call_id": "c" + o.key, "documents": []any{obj{"source": h.mark(o), "text": h.mark(o)}}, "tags": []string{h.mark(o)},
		"output": say("a:" + h.mark(o))[0],
		"input":  say("s:"+h.mark(o), long, toolCall, obj{"role": "tool", "tool_call_id": "t", "content": h.mark(o)})}
	o.id = h.record(call).SessionId
	if h.IntN(2) == 0 {
		h.remember(user, o)
	}
	h.tagSession(o, user)
	h.retry(o, func() { _, _ = h.tryRecord(call) })
}

// extractFact writes a session, and the fact that extraction finds in it. Each is in a namespace of its own.
func (h *privacyHistory) extractFact(user string) {
	session, fact := h.own(user), h.own()
	text := "I said " + h.mark(session)
	session.id = h.record(obj{"session_key": session.key, "session_metadata": asUser(user), "input": text, "output": "ok"}).SessionId
	fact.id, fact.sources = h.extract(session.id, session.key).Memories[0].Id, []*owned{session}
}

func (h *privacyHistory) tagSession(o *owned, user string) {
	if o == nil {
		return
	}
	o.tag(user)
	h.record(obj{"session_id": o.id, "session_metadata": asUser(user), "input": h.mark(o), "output": "ok"})
}

// retry may repeat a request of a session later. A deletion is not remembered, so a retry would undo it.
func (h *privacyHistory) retry(o *owned, send func()) {
	h.retries = append(h.retries, func() {
		if !o.gone && !o.archived {
			send()
		}
	})
}

// addPrompt uses the calls of the first release.
func (h *privacyHistory) addPrompt(user string) {
	o := h.own(user)
	h.sessions = append(h.sessions, o)
	o.id = must[*pb.Session](h.t)(h.CreateSession(h.ctx(), &pb.CreateSessionRequest{Metadata: asUser(user)})).Id
	h.response(h.prompt(o.id, h.mark(o)).Id, h.mark(o))
}

// checkpoint writes a thread, and sometimes a copy of it that names no user.
func (h *privacyHistory) checkpoint(user string) {
	o := h.own(user)
	req := checkpointOf(o.key, "1", h.mark(o))
	req.SessionMetadata = asUser(user)
	o.id = h.putCheckpoints(req)
	h.sessions = append(h.sessions, o)
	if h.IntN(2) == 0 {
		copied := h.own(user)
		req = checkpointOf(copied.key, "1", h.mark(copied))
		req.SourceThread = o.key
		h.putCheckpoints(req)
	}
}

// trace sends a trace in parts. Its root, which has the key and the user, comes last, and joins the rest to a session
// that exists already.
func (h *privacyHistory) trace(user string) {
	o := h.own(user)
	o.id = h.record(obj{"session_key": o.key, "session_metadata": asUser(user), "input": h.mark(o), "output": "ok"}).SessionId
	o.waiting = true
	h.sessions = append(h.sessions, o)
	h.traces++
	parts := []proto.Message{spans(chatSpan(h.traces, 2, 1, h.mark(o), "a:"+h.mark(o))), spans(toolSpan(h.traces, 3, 1, h.mark(o)))}
	parts = append(parts, messageLogs(h.traces, 4, h.mark(o), "a:"+h.mark(o))...)
	parts = append(parts, spans(chatSpan(h.traces, 4, 1)), spans(retrieverSpan(h.traces, 5, 1, h.mark(o))), spans(chainSpan(h.traces, 6, 1, h.mark(o))))
	h.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	parts = append(parts, spans(testSpan(h.traces, 1, 0, obj{"session.id": o.key, "user.id": user})))
	send := func(some ...proto.Message) {
		for _, part := range some {
			if _, _, err := h.tryExport(part); err != nil {
				h.t.Fatal(err)
			}
		}
	}
	first := h.IntN(len(parts))
	send(parts[:first]...)
	h.late = append(h.late, func() {
		send(parts[first:]...)
		o.waiting, o.changedSince = false, o.changedSince || o.backedUp
		for _, part := range parts {
			h.retry(o, func() { send(part) })
		}
	})
}

// waitingTrace leaves a message and a file in a trace that has no call.
func (h *privacyHistory) waitingTrace(user string) {
	o := h.own(user)
	h.traces++
	h.ingest(messageLogs(h.traces, 2, h.mark(o), "a:never sent")[0], spans(testSpan(h.traces, 1, 0, obj{"user.id": user})))
	h.putMedia(o, &pb.PutMediaRequest{TraceId: fmt.Sprintf("%x", chatSpan(h.traces, 2, 1).TraceId)})
}

func (h *privacyHistory) deliver() {
	if len(h.late) > 0 {
		send := h.late[0]
		h.late = h.late[1:]
		send()
	}
}

func (h *privacyHistory) deliverAll() {
	for len(h.late) > 0 {
		h.deliver()
	}
}

// remember puts a memory that is derived from a source, or else names its user.
func (h *privacyHistory) remember(user string, source *owned) {
	o := h.own()
	put := putAt("notes/"+o.key, h.mark(o))
	if source != nil {
		o.sources, put.SourceIds = []*owned{source}, []string{source.id}
	} else {
		o.users[user], put.Metadata = true, asUser(user)
	}
	o.id = h.putMemory(put).Id
	h.memories = append(h.memories, o)
}

// tagMemory extends a memory in the name of a user.
func (h *privacyHistory) tagMemory(o *owned, user string) {
	put := putAt("notes/"+o.key, strings.Join(o.markers, " ")+" "+h.mark(o))
	put.Metadata = asUser(user)
	o.tag(user)
	h.putMemory(put)
}

// update extends or supersedes a memory. It passes the stored metadata back, none, or that of a user.
func (h *privacyHistory) update(user string) {
	o := h.pick(h.memories)
	if o == nil {
		return
	}
	old := must[*pb.Memory](h.t)(h.rig.memories().Get(h.ctx(), &pb.MemoryRef{Id: o.id}))
	put := putAt("notes/"+o.key, old.Text+" "+h.mark(o), old.SourceIds...)
	switch h.IntN(4) {
	case 0:
		put.Metadata = old.Metadata
	case 1:
		put.Metadata = asUser(user)
		o.tag(user)
	case 2:
		if len(o.sources) == 0 {
			put.Metadata, put.Supersedes = old.Metadata, old.Id
			h.memories = slices.DeleteFunc(h.memories, func(m *owned) bool { return m == o })
		}
	}
	h.putMemory(put)
}

// extendEntity creates an MCP entity, to which its user and a random one add.
func (h *privacyHistory) extendEntity(user string) {
	o := h.own(user)
	h.callTool(user, "create_entities", obj{"entities": []any{obj{"name": o.key, "entityType": "t", "observations": []string{h.mark(o)}}}})
	for _, adder := range []string{user, erasedUser, otherUser} {
		h.callTool(adder, "add_observations", obj{"observations": []any{obj{"entityName": o.key, "contents": []string{h.mark(h.own(adder))}}}})
	}
}

// callTool returns the reply of an MCP tool.
func (f *forgetful) callTool(user, tool string, arguments obj) string {
	body := must[[]byte](f.t)(json.Marshal(obj{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": obj{"name": tool, "arguments": arguments}}))
	target := mcp.Path
	if user != "" {
		target += "?metadata.user_id=" + url.QueryEscape(user)
	}
	req := httptest.NewRequest(http.MethodPost, target, bytes.NewReader(body))
	req.Header = http.Header{"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}}
	reply := httptest.NewRecorder()
	mcp.NewHandler(f.conn, "test").ServeHTTP(reply, req)
	if text := reply.Body.String(); !strings.Contains(text, `"result"`) || strings.Contains(text, `"isError":true`) {
		f.t.Fatalf("%s: %s", tool, text)
	}
	return reply.Body.String()
}

// deleteSession deletes a session, unless it gained a user after a backup: nothing then says that the copy in the backup
// is that user's (docs/privacy/erasure.md).
func (h *privacyHistory) deleteSession(string) {
	if o := h.pick(h.sessions); o != nil && !o.changedSince {
		must[*emptypb.Empty](h.t)(h.DeleteSession(h.ctx(), &pb.DeleteSessionRequest{SessionId: o.id}))
		h.sweep()
		o.gone = true
	}
}

func (h *privacyHistory) archive(string) {
	if o := h.pick(h.sessions); o != nil {
		h.archiveNow(o.id)
		h.sweep()
		o.archived = true
	}
}

func (h *privacyHistory) takeBackup(string) {
	h.backups = append(h.backups, privacyBackup{h.backUp(), h.markersIn()})
	for _, o := range h.all {
		o.backedUp = true
	}
}

// markersIn returns the markers in the rows of the store, its indexes included, and in the parts that wait.
func (f *forgetful) markersIn() map[string]bool {
	f.t.Helper()
	found := map[string]bool{}
	search := func(data []byte) {
		for _, marker := range markerPattern.FindAll(data, -1) {
			found[string(marker)] = true
		}
	}
	st := must[*txn.Snapshot](f.t)(f.server.Engine.OpenSnapshot(f.t.Context()))
	err := errors.Join(f.server.Engine.Indexer.CatchUp(), pending.Each(st, pending.All(st.Graph), func(p *pending.Entry) { search(p.Data) }))
	st.Close()
	snap := f.log.Machine.Store().Snapshot()
	defer snap.Close()
	err = errors.Join(err, snap.WalkRows(func(key, value []byte) error {
		search(key)
		search(value)
		return nil
	}))
	if err != nil {
		f.t.Fatal(err)
	}
	return found
}

// numbered returns a marker. It is too long to occur by chance in base64, such as the digests of a receipt.
func numbered(n int) string { return fmt.Sprintf("zq%06dx", n) }

var markerPattern = regexp.MustCompile(`zq\d{6}x`)

// compare requires that a server has no marker of the erased user, and all the others that it had before.
func (h *privacyHistory) compare(where string, f *forgetful, before map[string]bool) {
	h.t.Helper()
	now := f.markersIn()
	for _, o := range h.all {
		for _, marker := range o.markers {
			if erased := o.isOf(erasedUser); erased && now[marker] {
				h.t.Errorf("%s: %s of %s remains in %v", where, marker, o.key, f.remains(marker))
			} else if !erased && before[marker] && !now[marker] {
				h.t.Errorf("%s: %s of %s, which is not the subject's, is gone", where, marker, o.key)
			}
		}
	}
}

// finishErasures returns the receipts of all erasures, once they are done.
func (f *forgetful) finishErasures() (receipts []receipt.Receipt) {
	for _, e := range must[*pb.ListErasuresResponse](f.t)(f.ErasureServiceClient.List(f.ctx(), &pb.ListErasuresRequest{})).Erasures {
		receipts = append(receipts, f.receiptOf(e))
	}
	return receipts
}

func (f *forgetful) countKinds() map[pb.NodeType]int {
	counts := map[pb.NodeType]int{}
	snap := f.log.Machine.Store().Snapshot()
	defer snap.Close()
	for _, k := range stored.Kinds() {
		counts[k.Type] = int(must[int64](f.t)(snap.View(graph.DefaultTenant).CountNodes(0, k.Type)))
	}
	return counts
}

// write applies a random history. It begins with every write path, for the user who is erased.
func (h *privacyHistory) write(steps int) {
	paths := []func(user string){
		h.recordCall, h.addPrompt, h.checkpoint, h.trace, h.waitingTrace, h.extendEntity, func(user string) { h.remember(user, nil) }, h.extractFact,
		h.ownItem,
	}
	h.evaluatedCall(erasedUser)
	h.trace(erasedUser)
	h.deliver()
	for _, path := range paths {
		path(erasedUser)
	}
	h.watchSession(h.sessions[0])
	h.remember(otherUser, nil)
	h.takeBackup("")
	h.tagMemory(h.memories[len(h.memories)-1], erasedUser)
	h.sessions = h.sessions[5:] // no later step removes these, so that the erasure meets every kind
	said := h.record(obj{"session_key": "archived", "input": "Hello", "session_metadata": obj{recorded.UserMetadata: erasedUser}})
	forgotten := h.putMemory(&pb.PutMemoryRequest{Text: "Says hello", SourceIds: []string{said.PromptId}})
	must[*pb.BatchMemoriesResponse](h.t)(h.rig.memories().Batch(h.ctx(), &pb.BatchMemoriesRequest{Deletes: []*pb.MemoryRef{{Id: forgotten.Id}}}))
	h.archiveNow(said.SessionId)
	paths = append(paths, h.evaluatedCall, h.trace, h.update, h.update, h.deleteSession, h.archive, h.takeBackup,
		func(string) { h.deliver() },
		func(user string) { h.tagSession(h.pick(h.sessions), user) },
		func(user string) { h.remember(user, h.pick(h.sessions)) },
		func(user string) { h.remember(user, h.pick(h.memories)) },
		func(string) { h.retries[h.IntN(len(h.retries))]() },
	)
	h.updateIndexes()
	for i := range steps {
		paths[h.IntN(len(paths))]([]string{erasedUser, otherUser}[h.IntN(2)])
		if i%10 != 0 {
			continue
		}
		if _, indexed := h.compareWithScan(recorded.UserMetadata, erasedUser); !indexed {
			h.t.Errorf("step %d: the search did not use the index", i)
		}
	}
}

// eraseInImport erases in a server that has imported an export. Digests stay behind, so it may report instead.
func (h *privacyHistory) eraseInImport(req *pb.EraseRequest) {
	imported := startForgetful(h.t)
	imported.take(h.lines())
	before := imported.markersIn()
	e, err := imported.Erase(imported.ctx(), req)
	if err != nil {
		wantRefusal(h.t, err, codes.NotFound, "SUBJECT_MASKED", "cannot be matched")
	} else if imported.receiptOf(e).Unmatched == nil {
		h.compare("after an import", imported, before)
	}
}

//test:norace
func TestAnErasureRemovesItsSubjectAndNothingElse(t *testing.T) {
	t.Parallel()
	seeds := uint64(40)
	if testing.Short() {
		seeds = 4
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &privacyHistory{forgetful: startForgetful(t, extractingWith(extracttest.New(t)), withScoreRules(t)), Rand: rand.New(rand.NewPCG(seed, 39))}
			if seed%2 == 1 {
				h.usePlugins(maskingHost(t))
			}
			h.write(60)
			req := &pb.EraseRequest{MetadataKey: recorded.UserMetadata, MetadataValue: erasedUser}
			if seed%4 < 2 { // otherwise some parts arrive after the erasure
				h.deliverAll()
				h.eraseInImport(req)
			}
			before, kinds := h.markersIn(), h.countKinds()
			if r := h.eraseNow(req); r.Unmatched != nil || r.DigestsIncomplete {
				t.Errorf("the erasure is incomplete: %+v", r)
			}
			for kind, count := range h.countKinds() {
				if stored.KindOf(kind).Subjects != stored.NoSubjects && count >= kinds[kind] {
					t.Errorf("no record of type %v was erased: add its write path to this test", kind)
				}
			}
			h.deliverAll()
			for _, o := range h.all {
				o.archived = o.archived && !o.isOf(erasedUser)
			}
			for _, retry := range h.retries {
				retry()
			}
			receipts := h.finishErasures()
			h.compareArchives(before)
			h.compare("after the erasure", h.forgetful, before)
			h.checkLog()
			h.checkState()
			for i, b := range h.backups {
				restored, _ := restoreWith(t, b.file, receipts)
				h.compare(fmt.Sprint("backup ", i), restored, b.held)
			}
		})
	}
}

// compareArchives restores the archives of the other user, whose markers must then be back. No other may be in the vault.
func (h *privacyHistory) compareArchives(before map[string]bool) {
	kept := map[string]bool{}
	for _, o := range h.all {
		if o.archived {
			kept[o.id] = true
			must[*pb.RestoreSessionResponse](h.t)(h.Restore(h.ctx(), &pb.RestoreSessionRequest{SessionId: o.id}))
			before[o.markers[0]] = true
		}
	}
	for id, err := range h.vault.Vault.List(h.t.Context()) {
		m, failed := h.vault.Vault.Stat(h.t.Context(), id)
		if err != nil || failed != nil || !kept[m.SessionID] {
			h.t.Errorf("the vault has an archive of session %s: %v, %v", m.SessionID, err, failed)
		}
	}
}

// checkLog requires that a purge covers every log entry with a marker of the erased user.
func (h *privacyHistory) checkLog() {
	var purged uint64
	for _, e := range must[[]*logpb.Erasure](h.t)(h.server.Erasures.Graph().All()) {
		purged = max(purged, e.Index)
	}
	h.log.Set(func() {
		for _, e := range h.log.Applied {
			for _, o := range h.all {
				if e.Index > purged && o.isOf(erasedUser) && slices.ContainsFunc(o.markers, func(m string) bool { return bytes.Contains(e.Data, []byte(m)) }) {
					h.t.Errorf("entry %d has text of %s, and the log is purged up to %d", e.Index, o.key, purged)
				}
			}
		}
	})
}

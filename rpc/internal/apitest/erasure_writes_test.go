package apitest

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const lateText = "late-canary"

// lastEntryWith returns the index of the last log entry that contains a text, or 0.
func (f *forgetful) lastEntryWith(text string) (index uint64) {
	f.log.Set(func() {
		for _, e := range f.log.Applied {
			if bytes.Contains(e.Data, []byte(text)) {
				index = e.Index
			}
		}
	})
	return index
}

// writesTo returns every kind of write that carries text into a session.
func (f *forgetful) writesTo(session string) map[string]func() error {
	question := f.prompt(session, "question")
	answer, agent := f.response(question.Id, "answer"), f.agent("ada")
	template := must[*pb.TemplateNode](f.t)(f.CreateTemplate(f.ctx(), &pb.CreateTemplateRequest{Template: &pb.TemplateNode{
		Name: "echo-" + session, TemplateText: "{{text}}", Variables: []*pb.VariableSpec{{Name: "text"}},
	}}))
	prompt := func(id string) *pb.Node {
		return &pb.Node{Id: id, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: session, Content: lateText}}}
	}
	edge := &pb.Edge{Id: "e-" + session, FromNodeId: question.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY, Properties: map[string]string{"note": lateText}}
	errOf := func(_ any, err error) error { return err }
	return map[string]func() error{
		"prompt": func() error {
			return errOf(f.AddPrompt(f.ctx("idempotency-key", "k"), &pb.AddPromptRequest{SessionId: session, Content: lateText}))
		},
		"response": func() error {
			return errOf(f.AddResponse(f.ctx(), &pb.AddResponseRequest{PromptId: question.Id, Content: lateText, TokenUsage: answer.TokenUsage}))
		},
		"tool": func() error {
			return errOf(f.AddToolInvocation(f.ctx(), &pb.AddToolInvocationRequest{ToolInvocation: &pb.ToolInvocationNode{ResponseId: answer.Id, ToolName: lateText}}))
		},
		"batch": func() error {
			return errOf(f.BatchCreateNodes(f.ctx(), &pb.BatchCreateNodesRequest{Nodes: []*pb.Node{prompt("")}}))
		},
		"update": func() error { return errOf(f.UpdateNode(f.ctx(), &pb.UpdateNodeRequest{Node: prompt(question.Id)})) },
		"edge":   func() error { return errOf(f.CreateEdge(f.ctx(), &pb.CreateEdgeRequest{Edge: edge})) },
		"template": func() error {
			return errOf(f.InstantiateTemplate(f.ctx(), &pb.InstantiateTemplateRequest{
				TemplateId: template.Id, SessionId: session, VariableValues: map[string]string{"text": lateText},
			}))
		},
		"import node": func() error {
			return errOf(f.importChunks(&pb.ImportRequest{Nodes: []*pb.Node{prompt("p-" + session)}}))
		},
		"import edge": func() error { return errOf(f.importChunks(&pb.ImportRequest{Edges: []*pb.Edge{edge}})) },
	}
}

func TestAWriteToAnErasedSessionStaysOutOfTheLog(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	id := f.session().Id
	writes, byApply := f.writesTo(id), map[string]*status.Status{}
	must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: id}))
	for name, write := range writes {
		byApply[name] = status.Convert(write())
	}
	before := f.lastEntryWith(lateText)
	if before == 0 {
		t.Fatal("refused writes were not logged before the first erasure: this test shows nothing")
	}
	f.eraseNow(&pb.EraseRequest{SessionId: id, DeletedBefore: true})
	f.log.Set(func() { f.log.Stamp += int64(48 * time.Hour) }) // the idempotency key has expired
	for name, write := range writes {
		got := status.Convert(write())
		if diff := cmp.Diff(byApply[name].Proto(), got.Proto(), protocmp.Transform(), protocmp.IgnoreFields(got.Proto(), "details")); diff != "" || got.Code() != codes.NotFound {
			t.Errorf("%s: %v differs from the refusal by apply: %s", name, got, diff)
		}
		if at := f.lastEntryWith(lateText); at != before {
			t.Fatalf("%s: its text is in log entry %d", name, at)
		}
	}
}

func TestWritesSucceedAfterAnErasure(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.eraseNow(&pb.EraseRequest{SessionId: f.session().Id})
	for _, name := range slices.Sorted(maps.Keys(f.writesTo(f.session().Id))) {
		if err := f.writesTo(f.session().Id)[name](); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	// The records of an import refer to each other.
	id, _ := f.conversation()
	chunks, _, _ := f.export()
	must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: id}))
	if done := must[*pb.ImportResponse](t)(f.importChunks(chunks...)); done.NodesCreated != 5 {
		t.Errorf("imported %v, want 5 nodes", done)
	}
}

// delayedLog calls a function before it proposes the first command that contains lateText.
type delayedLog struct {
	rpc.Log
	once   sync.Once
	before func()
}

func (l *delayedLog) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	if bytes.Contains(command, []byte(lateText)) {
		l.once.Do(l.before)
	}
	return l.Log.Propose(ctx, command)
}

// The write passes the check while its session exists, and reaches the log when the erasure is at some later step.
func TestAWriteInFlightExtendsThePurge(t *testing.T) {
	t.Parallel()
	for name, reached := range map[string]func(*pb.Erasure) bool{
		"purging": func(e *pb.Erasure) bool { return e.Problem != "" },
		"done":    isDone,
	} {
		t.Run(name, func(t *testing.T) {
			f := startForgetful(t)
			proposing, resume, refused := make(chan struct{}), make(chan struct{}), make(chan error)
			f.server.Engine.Log = &delayedLog{Log: f.log, before: func() { close(proposing); <-resume }}
			id := f.session().Id
			go func() {
				_, err := f.AddPrompt(f.ctx(), &pb.AddPromptRequest{SessionId: id, Content: lateText})
				refused <- err
			}()
			<-proposing
			f.company.down["n3"] = name == "purging"
			e := must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: id}))
			f.work(e.ErasureId, f.worker.Graph, reached)
			close(resume)
			if err := <-refused; status.Code(err) != codes.NotFound {
				t.Fatal(err)
			}
			f.company.down["n3"], f.company.purged = false, nil
			f.work(e.ErasureId, f.worker.Graph, func(e *pb.Erasure) bool { return isDone(e) && len(e.Members) == 3 })
			if entry := f.lastEntryWith(lateText); f.company.padded < entry || !slices.Contains(f.company.purged, "n1") {
				t.Errorf("%q purged up to entry %d, and the text is in entry %d", f.company.purged, f.company.padded, entry)
			}
		})
	}
}

// The worker has chosen its purge index, and the write reaches the log before the worker has saved it.
func TestAWriteInFlightInvalidatesAChosenPurgeIndex(t *testing.T) {
	t.Parallel()
	for _, level := range []uint32{8, txn.Level9} {
		f := startForgetfulAt(t, level)
		id := f.session().Id
		var chosen *logpb.Erasure
		f.server.Engine.Log = &delayedLog{Log: f.log, before: func() {
			must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: id}))
			must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: id}))
			chosen = must[[]*logpb.Erasure](t)(f.worker.Graph.All())[0]
			chosen.Step = logpb.ErasureStep_ERASURE_STEP_PURGING
			chosen.Index = f.log.Machine.Applied()
		}}
		if _, err := f.server.Graph.AddPrompt(t.Context(), &pb.AddPromptRequest{SessionId: id, Content: lateText}); !errors.Is(err, graph.NotFound) {
			t.Fatal(err)
		}
		if _, err := f.worker.Graph.Save(t.Context(), chosen); !errors.Is(err, graph.Stale) {
			t.Errorf("level %d: saving the earlier index returned %v", level, err)
		}
	}
}

func TestARefusalBeforeTheLogIsStoredUnderItsIdempotencyKey(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.eraseNow(&pb.EraseRequest{SessionId: f.session().Id})
	const id = "0190f3c2-7e1a-7c3b-9d4e-5f6071829304"
	write := func(key string) error {
		_, err := f.AddPrompt(f.ctx("idempotency-key", key), &pb.AddPromptRequest{SessionId: id, Content: lateText})
		return err
	}
	fixture.RefusedWith(t, write("first"), codes.NotFound, "Session not found: "+id, "")
	must[*pb.ImportResponse](t)(f.importChunks(&pb.ImportRequest{Nodes: []*pb.Node{
		{Id: id, NodeData: &pb.Node_Session{Session: &pb.Session{Id: id, IsActive: true}}},
	}}))
	fixture.RefusedWith(t, write("first"), codes.NotFound, "Session not found: "+id, "")
	if at := f.lastEntryWith(lateText); at != 0 {
		t.Errorf("the refused text is in log entry %d", at)
	}
	if err := write("second"); err != nil {
		t.Error(err)
	}
}

// abandoningLog commits a command that contains lateText, but its caller disconnects before the result.
type abandoningLog struct {
	rpc.Log
	disconnect context.CancelFunc
}

func (l abandoningLog) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	result, err := l.Log.Propose(ctx, command)
	if !bytes.Contains(command, []byte(lateText)) {
		return result, err
	}
	l.disconnect()
	return fsm.Result{}, &txn.LogError{Kind: txn.Interrupted, Err: context.Canceled}
}

func TestAnAbandonedWriteExtendsThePurgeAtLevel8(t *testing.T) {
	t.Parallel()
	f := startForgetfulAt(t, 8)
	id := f.session().Id
	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	var e *pb.Erasure
	f.server.Engine.Log = &delayedLog{Log: abandoningLog{f.log, disconnect}, before: func() {
		e = must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: id}))
		f.work(e.ErasureId, f.worker.Graph, isDone)
	}}
	if _, err := f.server.Graph.AddPrompt(ctx, &pb.AddPromptRequest{SessionId: id, Content: lateText}); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	f.work(e.ErasureId, f.worker.Graph, func(e *pb.Erasure) bool { return isDone(e) && len(e.Members) == 1 })
	if entry := f.lastEntryWith(lateText); f.company.padded < entry {
		t.Errorf("purged up to entry %d, and the text is in entry %d", f.company.padded, entry)
	}
}

// crashingLog commits a command that contains lateText, but its node stops before it learns the result.
type crashingLog struct{ rpc.Log }

func (l crashingLog) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	result, err := l.Log.Propose(ctx, command)
	if !bytes.Contains(command, []byte(lateText)) {
		return result, err
	}
	return fsm.Result{}, &txn.LogError{Kind: txn.Stopping, Err: errors.New("the node has crashed")}
}

// raceWithErasure sends a call to a session by its key, and lets it reach a log only once the session's erasure is done.
func (f *forgetful) raceWithErasure(log rpc.Log) {
	f.t.Helper()
	id := f.record(obj{"session_key": "chat", "input": "first", "output": "a"}).SessionId
	proposing := make(chan struct{})
	resume := make(chan struct{})
	f.server.Engine.Log = &delayedLog{Log: log, before: func() {
		close(proposing)
		<-resume
	}}
	refused := make(chan error)
	go func() {
		_, err := f.tryRecord(obj{"session_key": "chat", "input": lateText, "output": "a", "start_time": "2020-01-01T00:00:00Z"})
		refused <- err
	}()
	<-proposing
	name := f.eraseNow(&pb.EraseRequest{SessionId: id}).Erasure
	close(resume)
	if err := <-refused; err == nil {
		f.t.Fatal("the late call was recorded")
	}
	f.work(name, f.worker.Graph, func(e *pb.Erasure) bool { return len(e.Members) == len(f.company.ids) })
	if entry := f.lastEntryWith(lateText); entry == 0 || f.company.padded < entry {
		f.t.Errorf("purged up to entry %d, and the text is in entry %d", f.company.padded, entry)
	}
}

func TestALateWriteIsPurgedAlthoughItsNodeCrashes(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.raceWithErasure(crashingLog{f.log})
}

func TestALateWriteIsPurgedByItsProposerAtLevel8(t *testing.T) {
	t.Parallel()
	f := startForgetfulAt(t, 8)
	f.raceWithErasure(f.log)
}

package erase_test

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

type rig struct {
	*txntest.Graph
	t       *testing.T
	service *erase.Service
}

func start(t *testing.T) *rig {
	g := txntest.New(t, memory.Consumer())
	return &rig{Graph: g, t: t, service: &erase.Service{Engine: g.Engine, Machine: g.Engine.Machine, Logger: g.Engine.Logger}}
}

// propose commits a command as the original calls do.
func (r *rig) propose(c *logpb.Command) {
	r.t.Helper()
	txntest.Must(r.NewUnkeyedWrite(r.t.Context()).Propose(r.t.Context(), c))(r.t)
}

// sessionOf creates a session of a user.
func (r *rig) sessionOf(user string) string {
	r.t.Helper()
	s := &pb.Session{Id: txn.NewID(), IsActive: true, Metadata: map[string]string{"user": user}}
	r.propose(&logpb.Command{Operation: &logpb.Command_CreateSession{CreateSession: &logpb.CreateSession{Session: s}}})
	return s.Id
}

func (r *rig) remember(req *pb.PutMemoryRequest) {
	r.t.Helper()
	memories := &memory.Service{Graph: r.Graph, Clock: r.Clock}
	txntest.Must(memories.Put(r.t.Context(), req))(r.t)
}

func user(name string) *pb.EraseRequest {
	return &pb.EraseRequest{MetadataKey: "user", MetadataValue: name}
}

func TestThePlanForASubjectHasItsSessionsAndMemories(t *testing.T) {
	r := start(t)
	first, other, second := r.sessionOf("ada"), r.sessionOf("adam"), r.sessionOf("ada")
	r.remember(&pb.PutMemoryRequest{Key: "by metadata", Text: "x", Metadata: map[string]string{"user": "ada"}})
	r.remember(&pb.PutMemoryRequest{Key: "by source", Text: "y", SourceIds: []string{second}})
	r.remember(&pb.PutMemoryRequest{Key: "kept", Text: "z", SourceIds: []string{other}})

	started := txntest.Must(r.service.Erase(t.Context(), user("ada")))(t)
	if started.State != "deleting" || started.Sessions != 2 || started.Memories != 2 {
		t.Errorf("started %v, want 2 sessions and 2 memories", started)
	}
	var ids []string
	for _, s := range txntest.Must(r.service.Graph().All())(t)[0].Sessions {
		ids = append(ids, s.Id)
	}
	if !slices.Equal(ids, []string{first, second}) {
		t.Errorf("the plan has sessions %v, want %s and %s", ids, first, second)
	}
	if shown := txntest.Must(r.service.Show(t.Context(), &pb.ShowErasureRequest{ErasureId: started.ErasureId}))(t); !proto.Equal(shown, started) {
		t.Errorf("shown %v, want %v", shown, started)
	}
}

func TestTheCommandOfAnErasureDoesNotNameItsSubject(t *testing.T) {
	const name = "ada@example.com"
	r := start(t)
	r.sessionOf(name)
	r.Commands = nil
	txntest.Must(r.service.Erase(t.Context(), user(name)))(t)
	if len(r.Commands) == 0 || bytes.Contains(slices.Concat(r.Commands...), []byte(name)) {
		t.Errorf("commands %q", r.Commands)
	}
}

func TestADeletedSessionIsErasedOnlyOnRequest(t *testing.T) {
	r := start(t)
	id := r.sessionOf("ada")
	r.propose(&logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: id}}})
	_, err := r.service.Erase(t.Context(), &pb.EraseRequest{SessionId: id})
	r.WantRefusal(err, graph.NotFound, "")
	if e := txntest.Must(r.service.Erase(t.Context(), &pb.EraseRequest{SessionId: id, DeletedBefore: true}))(t); e.Sessions != 1 {
		t.Errorf("started %v, want one session", e)
	}
}

func TestARefusedRequestStartsNoErasure(t *testing.T) {
	r := start(t)
	id := r.sessionOf("ada")
	_, err := r.service.Erase(t.Context(), user("bob"))
	r.WantRefusal(err, graph.NotFound, "")
	_, err = r.service.Erase(t.Context(), &pb.EraseRequest{})
	r.WantRefusal(err, graph.Invalid, "session_id")
	_, err = r.service.Erase(t.Context(), &pb.EraseRequest{SessionId: id, MetadataKey: "user"})
	r.WantRefusal(err, graph.Invalid, "metadata_key")
	if all := txntest.Must(r.service.List(t.Context(), &pb.ListErasuresRequest{}))(t).Erasures; len(all) > 0 {
		t.Errorf("started %v", all)
	}
}

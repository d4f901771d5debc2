package apitest

// This file plants the records that earlier releases stored.

import (
	"slices"

	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// editingCommands runs do, and passes each message within its commands to edit before they are applied.
func (r *rig) editingCommands(edit func(protoreflect.Message), do func()) {
	rewrite := func(c *logpb.Command) {
		_ = protorange.Range(c.ProtoReflect(), func(path protopath.Values) error {
			if m, ok := path.Index(-1).Value.Interface().(protoreflect.Message); ok {
				edit(m)
			}
			return nil
		})
	}
	r.log.Set(func() { r.log.Rewrite = rewrite })
	defer r.log.Set(func() { r.log.Rewrite = nil })
	do()
}

// storeWithout runs do, whose commands lose some fields, each named as Message.field.
func (r *rig) storeWithout(do func(), fields ...string) {
	r.t.Helper()
	cleared := map[string]bool{}
	r.editingCommands(func(m protoreflect.Message) {
		m.Range(func(field protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
			if name := string(m.Descriptor().Name() + "." + field.Name()); slices.Contains(fields, name) {
				m.Clear(field)
				cleared[name] = true
			}
			return true
		})
	}, do)
	if len(cleared) != len(fields) {
		r.t.Fatalf("the commands had only %v of %v", cleared, fields)
	}
}

// dropNodes deletes the default tenant's nodes of a type, of which there must be some.
func (r *rig) dropNodes(nodeType pb.NodeType) {
	r.t.Helper()
	var writes []*logpb.RecordWrite
	for _, n := range r.nodesOf(nodeType) {
		writes = append(writes, txn.Delete(n.Id))
	}
	if len(writes) == 0 {
		r.t.Fatalf("there is no node of type %v", nodeType)
	}
	must[fsm.Result](r.t)(r.server.Engine.ProposeInternal(r.t.Context(), 1, txn.WriteRecords(&logpb.WriteRecords{Writes: writes})))
}

// archiveWithoutRemnants archives a session as feature level 3 did.
func (a *archiveRig) archiveWithoutRemnants(id string) {
	a.t.Helper()
	a.storeWithout(func() { a.archiveNow(id) }, "SetArchive.facts")
}

// expireWithoutTotals expires every live session as feature level 3 did, and applies the raise from that level.
func (a *archiveRig) expireWithoutTotals() {
	a.t.Helper()
	a.storeWithout(a.expireEverySession, "DeleteSession.totals")
	a.overwriteLevel(3)
	raise := &logpb.Command_RaiseFeatureLevel{RaiseFeatureLevel: &logpb.RaiseFeatureLevel{Level: fsm.FeatureLevel}}
	must[int](a.t)(0, a.log.Apply(must[[]byte](a.t)(fsm.EncodeCommand(&logpb.Command{Operation: raise}))).Err)
}

// overwriteLevel sets the feature level in the store, without a command.
func (r *rig) overwriteLevel(level uint32) {
	var err error
	r.log.Set(func() {
		batch := r.log.Machine.Store().Begin()
		batch.System().FeatureLevel = level
		err = batch.Commit()
	})
	must[int](r.t)(0, err)
}

package checkpoint

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func checkPut(req *pb.PutCheckpointsRequest) error {
	err := checkThreadRequest(req)
	if most := max(len(req.Records), len(req.Blobs)); most > maxItems {
		return graph.Invalidf("records", "and blobs may each have %d entries, not %d", maxItems, most)
	}
	const anyID = "00000000-0000-4000-8000-000000000000"
	check := func(list string, i int, field string, t pb.NodeType, r *pb.Recording) {
		invalid := graph.CheckImport("", &pb.Node{Id: anyID, SessionId: anyID, Type: t, Recording: r})
		path := fmt.Sprintf("%s[%d]", list, i)
		invalid = graph.Moved(invalid, "recording."+field, path)
		err = cmp.Or(err, graph.Moved(invalid, "recording", path))
	}
	for i, r := range req.Records {
		check("records", i, "checkpoint", stored.CheckpointType, &pb.Recording{Checkpoint: r})
	}
	for i, b := range req.Blobs {
		check("blobs", i, "blob", stored.BlobType, &pb.Recording{Blob: b})
	}
	return err
}

var errThreadDeleted = &graph.Error{
	Kind: graph.Precondition, Reason: "THREAD_DELETED", Field: "generation",
	Message: "the thread was deleted after this run read its state: start a new run",
}

// planPut adds the writes of a valid request to the plan of its thread. The result is the session of the thread.
func planPut(snap *txn.Snapshot, thread threadSession, req *pb.PutCheckpointsRequest) (_ *txn.Plan, err error) {
	if req.Generation != "" && req.Generation != Generation(thread.Session) {
		return nil, errThreadDeleted
	}
	t := &threadWriter{threadView: newThreadView(snap, thread), name: req.Thread, present: map[string]bool{}, last: map[[3]string]*txn.Step{}}
	for i := 0; err == nil && i < len(req.Blobs); i++ {
		err = t.putBlob(req.Blobs[i])
	}
	for i := 0; err == nil && i < len(req.Records); i++ {
		err = t.putRecord(proto.CloneOf(req.Records[i]))
	}
	t.Plan.Final = true
	t.Plan.ResultID = t.sessionID
	return t.Plan, cmp.Or(t.err, err)
}

// A threadWriter plans the writes of one request.
type threadWriter struct {
	threadView
	name string
	// present has the digests of the blobs that are planned or known to be stored.
	present map[string]bool
	// last has the last planned record of each namespace, checkpoint and task.
	last map[[3]string]*txn.Step
}

func (t *threadWriter) hasBlob(digest []byte) bool {
	if !t.present[string(digest)] && t.blob(digest) != nil {
		t.present[string(digest)] = true
	}
	return t.present[string(digest)]
}

// require returns an error if a referenced blob is missing. It checks only direct references. A stored blob has all
// that it needs, because a blob is created after the blobs that it refers to, and deleted before them.
func (t *threadWriter) require(refs [][]byte) error {
	if i := slices.IndexFunc(refs, func(digest []byte) bool { return !t.hasBlob(digest) }); i >= 0 {
		return blobMissing(refs[i])
	}
	return nil
}

func (t *threadWriter) putBlob(b *pb.CheckpointBlob) error {
	if t.hasBlob(b.Digest) {
		return nil
	}
	if err := t.require(b.Refs); err != nil {
		return err
	}
	t.present[string(b.Digest)] = true
	t.add(txn.Create(t.newNode(stored.BlobType, &pb.Recording{Blob: b})))
	return nil
}

func (t *threadWriter) newNode(typ pb.NodeType, r *pb.Recording) *pb.Node {
	return &pb.Node{Id: txn.NewID(), Type: typ, SessionId: t.sessionID, Recording: t.withKeys(r)}
}

// withKeys sets the lookup keys that a blob or a record has in this session.
func (t threadView) withKeys(recording *pb.Recording) *pb.Recording {
	switch r := recording.Checkpoint; {
	case r == nil:
		recording.Keys = [][]byte{t.blobKey(recording.Blob.GetDigest())}
	case r.TaskId != "":
		recording.Keys = [][]byte{t.taskKey(r)}
	default:
		recording.Keys = [][]byte{t.taskKey(r), t.orderKey(r.Namespace, rank(r.CheckpointId))}
		if r.RunId != "" {
			recording.Keys = append(recording.Keys, runKey(r.RunId))
		}
	}
	return recording
}

// putRecord appends the record of a task, or stores a checkpoint in place of any checkpoint with the same id.
func (t *threadWriter) putRecord(r *pb.CheckpointRecord) error {
	if err := t.require(r.Refs); err != nil {
		return err
	}
	task := [3]string{r.Namespace, r.CheckpointId, r.TaskId}
	planned := t.last[task]
	var last *pb.Node
	if planned != nil {
		last = cmp.Or(planned.GetCreate(), planned.GetReplace())
	} else if all := t.records(r, false); len(all) > 0 {
		last = all[len(all)-1]
	}
	r.Thread = t.name
	r.Sequence = stored.Checkpoint(last).GetSequence()
	if proto.Equal(r, stored.Checkpoint(last)) {
		return nil
	}
	if r.TaskId != "" {
		r.Sequence++
	}
	n := t.newNode(stored.CheckpointType, &pb.Recording{Checkpoint: r})
	switch {
	case r.TaskId != "" || last == nil:
		t.last[task] = t.add(txn.Create(n))
	case t.Held:
		return heldError(t.sessionID)
	case planned != nil:
		last.Recording = n.Recording
	default:
		n.Id = last.Id
		t.last[task] = t.add(txn.Replace(n))
	}
	return nil
}

func heldError(sessionID string) error {
	return &graph.Error{
		Kind: graph.Precondition, Reason: graph.ReasonHeld, ResourceType: "session", ResourceName: sessionID,
		Message: "the session of the thread is under a legal hold: its checkpoints cannot be replaced or deleted",
	}
}

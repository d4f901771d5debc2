package checkpoint

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxItems bounds the records, blobs or run ids of a request, and the checkpoints of a page.
const maxItems = 1000

// A threadView reads the checkpoints of one session, and plans changes to them. Its lookups add no conditions to the plan:
// every change of a checkpoint moves the session's updated_at, on which the plan depends already.
type threadView struct {
	*reader
	threadSession
	// sessionID is empty for a thread without a session.
	sessionID string
}

func newThreadView(snap *txn.Snapshot, thread threadSession) threadView {
	t := threadView{reader: &reader{view: snap.Graph}, threadSession: thread}
	if thread.Guard != nil {
		t.sessionID = thread.Guard.ID
	}
	return t
}

func openThread(snap *txn.Snapshot, name string) (threadView, error) {
	thread, err := findThread(snap, name)
	return newThreadView(snap, thread), err
}

// add plans a write. A large plan may be split into commands after any such write.
func (t threadView) add(w *logpb.RecordWrite) *txn.Step {
	step := &txn.Step{RecordWrite: w, Session: t.Guard}
	t.Plan.Steps = append(t.Plan.Steps, step)
	return step
}

// A reader reads nodes. After the first error it returns nothing, and keeps that error.
type reader struct {
	view *store.View
	err  error
}

func (r *reader) each(nodes iter.Seq2[stored.Node, error]) iter.Seq[*pb.Node] {
	return func(yield func(*pb.Node) bool) {
		for n, err := range nodes {
			r.err = cmp.Or(r.err, err)
			if r.err != nil || !yield(n.Node) {
				return
			}
		}
	}
}

// withPrefix yields the nodes with a lookup key that has a prefix, in the order of the keys.
func (r *reader) withPrefix(prefix []byte) iter.Seq[*pb.Node] {
	return r.each(stored.Lookup(r.view, prefix))
}

// walk yields the nodes of a type in a session, or in all sessions if session is 0.
func (r *reader) walk(session graph.Position, t pb.NodeType) iter.Seq[*pb.Node] {
	return r.each(stored.Walk(r.view, graph.Walk{Session: session, Type: t}))
}

func runKey(id string) []byte { return stored.PlainKey("run", id) }

func (t threadView) blobKey(digest []byte) []byte {
	return stored.PlainKey("blob", t.sessionID, string(digest))
}

// A checkpoint and its tasks share the first checkpointPrefixBytes of a task key. The checkpoints of a namespace share
// the first namespacePrefixBytes of an order key. Readers compare the names too, so a collision is harmless.
const (
	checkpointPrefixBytes = 10
	namespacePrefixBytes  = 8
)

func (t threadView) taskKey(r *pb.CheckpointRecord) []byte {
	checkpoint := stored.PlainKey("checkpoint", t.sessionID, r.Namespace, r.CheckpointId)
	return append(checkpoint[:checkpointPrefixBytes], stored.PlainKey(r.TaskId)[checkpointPrefixBytes:]...)
}

// orderKey sorts the checkpoints of a namespace by descending rank.
func (t threadView) orderKey(namespace string, rank uint64) []byte {
	return binary.BigEndian.AppendUint64(stored.PlainKey("namespace", t.sessionID, namespace)[:namespacePrefixBytes], ^rank)
}

// rank maps ids to numbers so that a greater id never has a smaller rank. For a UUID it is the first 16 digits, which in
// versions 6 and 7 are its time. Other ids may share a rank.
func rank(id string) (n uint64) {
	const digits = "0123456789abcdef"
	bits := 64
	for i := 0; i < len(id) && bits > 0; i++ {
		allowed := digits
		if i == 8 || i == 13 {
			allowed = "-"
		}
		at, found := slices.BinarySearch([]byte(allowed), id[i])
		if !found && at == 0 {
			return n
		}
		if !found {
			at--
		}
		if allowed == digits {
			bits -= 4
			n |= uint64(at) << bits // #nosec G115 -- at is 0 to 15
		}
		if !found {
			return n | (1<<bits - 1)
		}
	}
	return n
}

// records returns the stored records of the checkpoint that r names, by task and sequence: all of them, or only the
// records of r's task. The checkpoint itself has the empty task id.
func (t threadView) records(r *pb.CheckpointRecord, allTasks bool) (nodes []*pb.Node) {
	prefix := t.taskKey(r)
	if allTasks {
		prefix = prefix[:checkpointPrefixBytes]
	}
	bytes := 0
	for n := range t.withPrefix(prefix) {
		other := stored.Checkpoint(n)
		if other == nil || n.SessionId != t.sessionID {
			continue
		}
		isSameCheckpoint := other.Namespace == r.Namespace && other.CheckpointId == r.CheckpointId
		isWantedTask := allTasks || other.TaskId == r.TaskId
		if !isSameCheckpoint || !isWantedTask {
			continue
		}
		bytes += proto.Size(other)
		if bytes > graph.MaxContextBytes-2*pageBytes {
			t.err = &graph.Error{Kind: graph.Exhausted, Reason: graph.ReasonReplyTooLarge, Message: fmt.Sprintf(
				"the task records of checkpoint %q have more than %d bytes", r.CheckpointId, graph.MaxContextBytes-2*pageBytes)}
			return nil
		}
		nodes = append(nodes, n)
	}
	slices.SortFunc(nodes, func(a, b *pb.Node) int {
		first, second := stored.Checkpoint(a), stored.Checkpoint(b)
		return cmp.Or(strings.Compare(first.TaskId, second.TaskId), cmp.Compare(first.Sequence, second.Sequence))
	})
	return nodes
}

// blob returns a stored blob, or nil.
func (t threadView) blob(digest []byte) *pb.CheckpointBlob {
	for n := range t.withPrefix(t.blobKey(digest)) {
		if b := n.GetRecording().GetBlob(); n.SessionId == t.sessionID && slices.Equal(b.GetDigest(), digest) {
			return b
		}
	}
	return nil
}

func blobMissing(digest []byte) error {
	return &graph.Error{Kind: graph.Precondition, Reason: "BLOB_MISSING", Message: fmt.Sprintf("the thread has no blob with the digest %x", digest)}
}

package checkpoint

// This file counts the deletions of a thread, so that a run that began before a deletion cannot save its state again.
// The count is a lookup key of the session, which every release stores.

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// deletionsKey returns the prefix of the key that has the count, and the index of that key in the session or -1.
func deletionsKey(session *pb.Node) (prefix []byte, at int) {
	prefix = stored.PlainKey("thread deletions", session.Id)[:8]
	return prefix, slices.IndexFunc(session.GetRecording().GetKeys(), func(key []byte) bool { return bytes.HasPrefix(key, prefix) })
}

func deletions(session *pb.Node) uint64 {
	prefix, at := deletionsKey(session)
	if at < 0 {
		return 0
	}
	return binary.BigEndian.Uint64(session.Recording.Keys[at][len(prefix):])
}

// firstSessionID returns the session in which the thread of a session began.
func firstSessionID(session *pb.Node) string {
	return cmp.Or(session.GetRecording().GetRollover().GetMovedFrom(), session.Id)
}

// Generation identifies the history of the thread in a session, which may be nil. The generation changes when the
// thread is deleted.
func Generation(session *pb.Node) string {
	if session == nil {
		return ""
	}
	return firstSessionID(session) + "/" + strconv.FormatUint(deletions(session), 10)
}

// endGeneration returns the write that records a deletion of a thread that has a session.
func (t threadSession) endGeneration() *txn.Step {
	return t.replaceSession(withDeletions(t.Session, deletions(t.Session)+1))
}

// withDeletions returns a copy of a session with another count.
func withDeletions(session *pb.Node, count uint64) *pb.Node {
	session = proto.CloneOf(session)
	prefix, at := deletionsKey(session)
	if at >= 0 {
		session.Recording.Keys = slices.Delete(session.Recording.Keys, at, at+1)
	}
	stored.AddKey(session, binary.BigEndian.AppendUint64(prefix, count))
	return session
}

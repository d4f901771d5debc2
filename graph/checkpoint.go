package graph

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Checkpoints and their blobs are hidden members of a session. See rpc/internal/datapath/record/DESIGN.md.

// Limits of a checkpoint record and of a blob.
const (
	maxCheckpointNamespaceBytes = 4096
	maxCheckpointDataBytes      = 512 << 10
	maxCheckpointRefs           = 4096
	maxCheckpointInherited      = 1000
)

func (c *checker) checkpointData(n *pb.Node) {
	r := n.Recording
	switch {
	case (n.Type == checkpoint) != (r.Checkpoint != nil):
		c.fail("checkpoint", "must be set in a checkpoint, and absent from any other node")
	case (n.Type == checkpointBlob) != (r.Blob != nil):
		c.fail("blob", "must be set in a checkpoint blob, and absent from any other node")
	case r.Checkpoint != nil:
		c.under("checkpoint", func() { c.checkpointRecord(r.Checkpoint) })
	case r.Blob != nil:
		c.under("blob", func() { c.checkpointBlob(r.Blob) })
	}
}

func (c *checker) checkpointRecord(r *pb.CheckpointRecord) {
	if len(r.Namespace) > maxCheckpointNamespaceBytes {
		c.fail("namespace", "is %d bytes, at most %d", len(r.Namespace), maxCheckpointNamespaceBytes)
	}
	c.name("checkpoint_id", r.CheckpointId, true)
	c.name("task_id", r.TaskId, false)
	c.name("parent_id", r.ParentId, false)
	c.name("run_id", r.RunId, false)
	c.name("caller_id", r.CallerId, false)
	c.list("inherited", r.Inherited, maxCheckpointInherited)
	c.checkpointContent(r.Data, r.Refs)
}

// checkpointBlob verifies the digest, so blobs cannot refer to each other in a cycle.
func (c *checker) checkpointBlob(b *pb.CheckpointBlob) {
	c.checkpointContent(b.Data, b.Refs)
	count := binary.BigEndian.AppendUint32(nil, uint32(min(len(b.Refs), maxCheckpointRefs)))
	if sum := sha256.Sum256(slices.Concat(count, slices.Concat(b.Refs...), b.Data)); !bytes.Equal(b.Digest, sum[:LookupKeyBytes]) {
		c.fail("digest", "does not match the refs and the data")
	}
}

func (c *checker) checkpointContent(data []byte, refs [][]byte) {
	if len(data) > maxCheckpointDataBytes {
		c.fail("data", "is %d bytes, at most %d", len(data), maxCheckpointDataBytes)
	}
	if len(refs) > maxCheckpointRefs || slices.ContainsFunc(refs, func(d []byte) bool { return len(d) != LookupKeyBytes }) {
		c.fail("refs", "must be at most %d digests of %d bytes", maxCheckpointRefs, LookupKeyBytes)
	}
}

// deleteCheckpoint removes a record or a blob. The plan has established that nothing needs it.
func (r *recordWriter) deleteCheckpoint(n nodeRef) error {
	if err := r.checkNoHold(n.rec.Session); err != nil {
		return err
	}
	if _, err := r.enter(n.session); err != nil {
		return err
	}
	r.Tx.RemoveNode(n.rec)
	return nil
}

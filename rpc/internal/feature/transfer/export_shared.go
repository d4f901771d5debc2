package transfer

// Ada and Bob may write in one session, and a message does not say whose it is. Her export is handed to her, so it names such a
// session and has none of its contents.

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// isSharedSession reports whether the subject of the export shares a session with another.
func (ex *export) isSharedSession(at graph.Position) (bool, error) {
	if ex.owned == nil || seeded.SharedSessionIsNotNamed {
		return false, nil
	}
	n, err := stored.Decode(ex.view.NodeAt(at))
	if err != nil {
		return false, err
	}
	return ex.subjects.HasSeveralValues(ex.view, n.Node, ex.subjectKeys)
}

// nameSharedSession sends a shared session without its members. It keeps the id of its archive, so that a client can restore
// the session for the operator who copies the subject's messages.
func (ex *export) nameSharedSession(at graph.Position) error {
	rec, _, err := ex.view.NodeAt(at)
	if err != nil {
		return err
	}
	n, err := graph.Present(ex.view, rec)
	if err != nil {
		return err
	}
	archiveID := n.GetSession().Metadata[graph.ArchiveKey]
	stripSession(n)
	if archiveID != "" {
		n.GetSession().Metadata = map[string]string{graph.ArchiveKey: archiveID}
	}
	if err := ex.addNode(n, at); err != nil {
		return err
	}
	ex.message.SharedSessionIds = append(ex.message.SharedSessionIds, n.Id)
	return nil
}

// stripSession removes from a session what may describe another user. A private mark stays.
func stripSession(n *pb.Node) {
	n.GetSession().Metadata = stored.PrivateMarkOf(n.GetSession().Metadata)
	n.Recording = &pb.Recording{KeyId: n.Recording.GetKeyId()}
}

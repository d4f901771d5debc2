package subject

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// RemoveDigests removes the subject digests from a message on its way to a caller, who could test guesses against them.
func RemoveDigests(message any) {
	var nodes []*pb.Node
	switch m := message.(type) {
	case *pb.Node:
		nodes = []*pb.Node{m}
	case interface{ GetNodes() []*pb.Node }:
		nodes = m.GetNodes()
	case *pb.SearchResponse:
		hits := slices.Clip(m.GetHits())
		for _, session := range m.GetSessions() {
			hits = append(hits, session.Hits...)
		}
		for _, hit := range hits {
			nodes = append(nodes, hit.Node)
		}
	}
	_, isExport := message.(*pb.ExportResponse)
	for _, n := range nodes {
		if !isExport {
			SetOwnership(n, nil)
		}
		if !isExport && stored.Memory(n) != nil {
			n.Recording.SourceDigests = nil
		}
		if len(n.GetRecording().GetSubjectDigests()) > 0 {
			n.Recording.SubjectDigests = nil
		}
	}
}

// The numbers of Node.recording, and of its fields that RemoveDigests removes.
const (
	recordingField      = 110
	subjectDigestsField = 81
	ownershipField      = 159
	sourceDigestsField  = 165
)

// HasDigests reports whether [RemoveDigests] may change an encoded node.
func HasDigests(node []byte) bool {
	recording, _ := stored.EncodedField(node, recordingField)
	_, found := stored.EncodedField(recording, subjectDigestsField, ownershipField, sourceDigestsField)
	return found
}

// SetOwnership sets the ownership of a node, or removes it if it is empty.
func SetOwnership(n *pb.Node, o *pb.Ownership) {
	if proto.Size(o) > 0 {
		n.Recording = cmp.Or(n.Recording, &pb.Recording{})
		n.Recording.Ownership = o
	} else if n.GetRecording().GetOwnership() != nil {
		n.Recording.Ownership = nil
	}
}

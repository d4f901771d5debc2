package fsm_test

import (
	"strings"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// subjectDigestsLog is the golden log for subject digests: a session is created, one is imported, and both are written to.
func subjectDigestsLog() []*logpb.Command {
	digests := []byte("\x01" + strings.Repeat("d", 24))
	created, id := createSession("s1"), uuidOf("s2")
	created.GetCreateSession().SubjectDigests = digests
	imported := importing([]*pb.Node{{Id: id, NodeData: &pb.Node_Session{Session: &pb.Session{Id: id, IsActive: true}}}}, nil)
	imported.GetImport().SubjectDigests = map[string][]byte{id: digests}
	return []*logpb.Command{bootstrap(), raise(2), created, imported, createNodes(aPrompt("p1", "s1")), closeSession("s2")}
}

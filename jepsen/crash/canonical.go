package crash

// Two servers give the records of one import different ids, times and digests. This file describes a record without those,
// so that an interrupted import can be compared with a clean one. For example, the third node of a chat is "node 9f2c…/3" on both.

import (
	"crypto/sha256"
	"fmt"
	"regexp"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

var uuid = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)

// names maps the ids of nodes to names that are the same on every server.
type names map[string]string

// nameNodes names a session after its metadata and its first prompt, and a member after its session and its position there.
// The nodes are in the order of an export.
func nameNodes(nodes []*graphpb.Node) names {
	firstPrompts := map[string]string{}
	for _, n := range nodes {
		if _, ok := firstPrompts[n.GetSessionId()]; !ok && n.GetPrompt() != nil {
			firstPrompts[n.GetSessionId()] = n.GetPrompt().GetContent()
		}
	}
	named := names{}
	members := map[string]int{}
	for _, n := range nodes {
		if s := n.GetSession(); s != nil {
			sum := sha256.Sum256(fmt.Append(nil, s.GetMetadata(), firstPrompts[n.GetId()]))
			named[n.GetId()] = fmt.Sprintf("%x", sum[:8])
			continue
		}
		session := n.GetSessionId()
		members[session]++
		named[n.GetId()] = fmt.Sprintf("%s/%d", named[session], members[session])
	}
	return named
}

func (n names) node(node *graphpb.Node) string { return "node " + n[node.GetId()] }

func (n names) edge(e *graphpb.Edge) string {
	return fmt.Sprintf("edge %v from %s to %s", e.GetType(), n[e.GetFromNodeId()], n[e.GetToNodeId()])
}

// describe returns a record as text, with names in place of ids, and without times, revisions and digests.
func (n names) describe(record proto.Message) string {
	c := proto.Clone(record)
	clearAssigned(c.ProtoReflect())
	if e, ok := c.(*graphpb.Edge); ok {
		delete(e.Properties, "time_delta_ms") // an undated chat has the times of its import
	}
	return uuid.ReplaceAllStringFunc(prototext.Format(c), func(id string) string { return n[id] })
}

func clearAssigned(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		isTime := f.Message() != nil && f.Message().FullName() == "google.protobuf.Timestamp"
		switch {
		case isTime, f.Name() == "revision", f.Kind() == protoreflect.BytesKind:
			m.Clear(f)
		case f.Message() != nil && f.IsList():
			for i := range v.List().Len() {
				clearAssigned(v.List().Get(i).Message())
			}
		case f.Message() != nil && !f.IsMap():
			clearAssigned(v.Message())
		}
		return true
	})
}

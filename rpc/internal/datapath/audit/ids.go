package audit

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// idFields is the allow list of text fields. The value is the longest text, in bytes, that the record of an
// administrative call holds verbatim. A UUID is always verbatim, and any other text is replaced by its digest: callers
// choose the ids of nodes, which may name a person, and a caller may send an API key in place of its id.
var idFields = map[protoreflect.Name]int{
	"session_id": 0, "session_ids": 0, "node_ids": 0, "template_id": 0, "erasure_id": 0, "dataset": 0, "run": 0,
	"id": len("key-0123456789abcdef"), "name": 64, "tenant": 64, "node_id": 128, "archive_id": 128,
}

// IDs collects the distinct ids that a call acts on.
type IDs struct {
	// Limit bounds the ids. Admin is true for an administrative call.
	Limit int
	Admin bool

	// List holds the ids as FIELD=VALUE. Truncated is true if there were more than Limit.
	List      []string
	Truncated bool
	seen      map[[2]string]bool
}

// Collect adds the ids in a request or a reply. A node that belongs to a session counts as that session.
func (ids *IDs) Collect(message any) {
	switch m := message.(type) {
	case *pb.EraseRequest, *pb.Edge: // the subject of an erasure must not outlive it, and edges follow from their nodes
	case *pb.Session:
		ids.add("session_id", m.GetId(), 0)
	case *pb.PromptNode:
		ids.add("session_id", m.GetSessionId(), 0)
	case *pb.Node:
		// The error cannot matter: the caller cannot read such a node either.
		m, _ = graph.Decoded(m)
		if m.GetSessionId() != "" && stored.KindOf(m.Type).Owner <= stored.Session { // a request may leave out the type
			ids.add("session_id", m.GetSessionId(), 0)
		} else {
			ids.add("node_id", m.GetId(), 0)
		}
	case *pb.ProvenanceNode: // its name may be a memory's namespace or a session key, which an erasure must not leave behind
		ids.add("id", m.GetId(), 0)
		ids.add("session_id", m.GetSessionId(), 0)
		ids.add("name", m.GetName(), 0)
	case *pb.UsageRow:
		ids.add("session_id", m.GetGroup()["session"], 0)
	case *pb.Prompt: // plugins have not seen a request, so only the name in a reply is kept as it is
		ids.add("template_id", m.GetId(), 0)
		if m.GetCreatedAt() != nil {
			ids.add("name", m.GetName(), idFields["name"])
		}
	case *pb.Plugin:
		ids.add("name", m.GetName(), idFields["name"])
	case *pb.ImportRequest:
		for _, n := range m.GetNodes() {
			if n.GetSession() != nil {
				ids.add("session_id", n.GetId(), 0)
			}
		}
	case proto.Message:
		eachValue(m.ProtoReflect(), func(f protoreflect.FieldDescriptor, v protoreflect.Value) {
			if verbatim, ok := idFields[f.Name()]; ok && f.Kind() == protoreflect.StringKind {
				ids.add(strings.TrimSuffix(string(f.Name()), "s"), v.String(), verbatim)
			} else if f.Message() != nil && !ids.Truncated {
				ids.Collect(v.Message().Interface())
			}
		})
	}
}

// eachValue visits the populated fields of m in order, a list element by element. It skips maps.
func eachValue(m protoreflect.Message, visit func(protoreflect.FieldDescriptor, protoreflect.Value)) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case !m.Has(f) || f.IsMap():
		case f.IsList():
			for list, j := m.Get(f).List(), 0; j < list.Len(); j++ {
				visit(f, list.Get(j))
			}
		default:
			visit(f, m.Get(f))
		}
	}
}

func (ids *IDs) add(field, value string, verbatim int) {
	if value == "" || ids.Truncated {
		return
	}
	if len(value) > verbatim || !ids.Admin {
		value = Opaque(value)
	}
	key := [2]string{field, value}
	if ids.seen[key] {
		return
	}
	ids.Truncated = len(ids.List) == ids.Limit
	if ids.Truncated {
		return
	}
	if ids.seen == nil {
		ids.seen = map[[2]string]bool{}
	}
	ids.seen[key] = true
	ids.List = append(ids.List, field+"="+value)
}

// Opaque returns a UUID in lower case, and a digest of any other id.
func Opaque(id string) string {
	if len(id) == len(uuid.Nil.String()) && uuid.Validate(id) == nil {
		return strings.ToLower(id)
	}
	sum := sha256.Sum256([]byte(id))
	return fmt.Sprintf("sha256:%x", sum[:8])
}

// maxChoiceBytes bounds the text of a field that names one of a few choices.
const maxChoiceBytes = 16

// Parameters returns the numbers, switches and choices of an administrative request, as FIELD=VALUE. It returns no free
// text.
func Parameters(request any) (list []string) {
	switch m := request.(type) {
	case *pb.ImportRequest:
	case *pb.FoldScoreLabelRequest, *pb.ScoreDefinition: // a label may be a user's words
	case *pb.Prompt:
		list = labelParameters("label", m.Labels)
	case *pb.LabelPromptRequest:
		list = slices.Concat([]string{fmt.Sprint("version=", m.Version)},
			labelParameters("label", m.Labels), labelParameters("remove_label", m.RemoveLabels))
	case *pb.HoldSessionRequest:
		return []string{fmt.Sprint("hold=", m.GetReason() != "")}
	case proto.Message:
		eachValue(m.ProtoReflect(), func(f protoreflect.FieldDescriptor, v protoreflect.Value) {
			name := string(f.Name())
			switch f.Kind() {
			case protoreflect.BytesKind:
			case protoreflect.StringKind:
				isChoice := slices.Contains([]string{"role", "label", "level", "on_error"}, name)
				if isChoice && len(v.String()) <= maxChoiceBytes {
					list = append(list, name+"="+v.String())
				}
			case protoreflect.MessageKind:
				for _, inner := range Parameters(v.Message().Interface()) {
					list = append(list, name+"."+inner)
				}
			case protoreflect.EnumKind:
				if known := f.Enum().Values().ByNumber(v.Enum()); known != nil {
					list = append(list, name+"="+string(known.Name()))
				}
			default:
				list = append(list, name+"="+v.String())
			}
		})
	}
	return list[:min(len(list), fsm.MaxAuditIDs)]
}

// labelParameters returns the labels of a prompt as FIELD=VALUE, a long one as its digest.
func labelParameters(field string, labels []string) (list []string) {
	for _, label := range labels[:min(len(labels), fsm.MaxAuditIDs)] {
		if len(label) > maxChoiceBytes {
			label = Opaque(label)
		}
		list = append(list, field+"="+label)
	}
	return list
}

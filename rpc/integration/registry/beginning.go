package registry

import (
	"cmp"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// modelKey is where the metadata of a session names its model.
const modelKey = "model_id"

// Graph returns a session's [Beginning], or nil if the session is gone. [ReadBeginning] implements it on a view.
type Graph interface {
	Beginning(ctx context.Context, sessionID string) (*Beginning, error)
	// Annotate adds metadata to a session, under keys that it does not have yet. A refusal by the graph is not an
	// error.
	Annotate(ctx context.Context, sessionID string, metadata map[string]string) error
}

// Beginning is the session data that is sent to a registry.
type Beginning struct {
	Metadata map[string]string
	// FirstModel is the model of the first prompt, empty as long as there is none.
	FirstModel string
}

// model returns the session's model, or "" if it is not known yet.
func (b *Beginning) model() string { return cmp.Or(b.Metadata[modelKey], b.FirstModel) }

// ReadBeginning returns the Beginning of a session, or nil if the session is gone.
func ReadBeginning(v graph.View, sessionID string) (*Beginning, error) {
	rec, there, err := v.NodeByID(sessionID)
	if err != nil || !there {
		return nil, err
	}
	n, err := rec.Node()
	if err != nil || n.GetSession() == nil {
		return nil, err
	}
	b := &Beginning{Metadata: n.GetSession().GetMetadata()}
	for entry, err := range v.Walk(graph.Walk{Session: rec.Position, Type: pb.NodeType_NODE_TYPE_PROMPT, OldestFirst: true}) {
		if err != nil {
			return nil, err
		}
		first, there, err := v.NodeAt(entry.Position)
		if err != nil {
			return nil, err
		}
		if !there {
			continue
		}
		n, err := first.Node()
		b.FirstModel = n.GetPrompt().GetMetadata().GetModel()
		return b, err
	}
	return b, nil
}

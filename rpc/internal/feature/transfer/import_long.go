package transfer

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/google/uuid"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// chunksPerCommand keeps a command of chunk nodes below the size of a request.
const chunksPerCommand = 3

// isLongImport reports whether a message is one node with a text over the content limit. Such a node must have a
// recording. Clients of the first release send no recordings, so the content limit still applies to them.
func isLongImport(req *pb.ImportRequest) bool {
	return len(req.Nodes) == 1 && len(req.Edges) == 0 && stored.HasLongText(req.Nodes[0])
}

func checkLongImport(n *pb.Node) error {
	if n.SessionId == "" || len(n.Recording.Attachments) > 0 {
		return graph.Invalidf("nodes[0]", "has a text over %d bytes, so it needs a session_id and must have no attachments", graph.MaxContentBytes)
	}
	for _, field := range graph.TextFields() {
		if text := graph.TextField(n, field); text != nil && len(*text) > recorded.MaxPartBytes {
			return graph.Invalidf("nodes[0]", "its %s has %d bytes, at most %d", field, len(*text), recorded.MaxPartBytes)
		}
	}
	return graph.CheckRecorded(n)
}

// proposeLongImport shows a node to the plugins with its whole texts, moves those into chunks, and commits the chunks and
// then the node. The chunks' ids derive from the node, so a repeated import completes an interrupted one.
func (s *Service) proposeLongImport(ctx context.Context, w *txn.Write, n *pb.Node, verbatim bool) (fsm.Result, error) {
	if stored, ok, err := w.LookupResult(ctx); err != nil || ok {
		return stored, err
	}
	c := importCommand(n)
	if !verbatim {
		if err := s.Engine.ScreenImport(ctx, c); err != nil {
			return fsm.Result{}, err
		}
		if len(c.GetImport().Nodes) == 0 {
			return fsm.Result{Imported: graph.Imported{NodesUnchanged: 1}}, nil
		}
	}
	digest := sha256.Sum256(fmt.Append(nil, n.Id, stored.Texts(n)))
	chunks := stored.Attach(n, "", func() string {
		digest = sha256.Sum256(digest[:])
		return uuid.NewSHA1(uuid.NameSpaceOID, digest[:]).String()
	})
	if err := graph.CheckImport("nodes[0]", n); err != nil {
		return fsm.Result{}, err
	}
	// If the node is stored already, no chunks are written: either it has them, or it differs from this node and must
	// not get them.
	exists, err := s.isStored(ctx, n)
	if err != nil {
		return fsm.Result{}, err
	}
	if exists {
		return w.ProposeVerbatim(ctx, c)
	}
	for some := range slices.Chunk(chunks, chunksPerCommand) {
		if _, err := s.Engine.NewUnkeyedWrite(ctx).ProposeVerbatim(ctx, importCommand(some...)); err != nil {
			return fsm.Result{}, err
		}
	}
	return w.ProposeVerbatim(ctx, c)
}

func importCommand(nodes ...*pb.Node) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_Import{Import: &logpb.Import{Nodes: nodes}}}
}

// isStored reports whether a node with the same id and type exists, by a linearizable read.
func (s *Service) isStored(ctx context.Context, n *pb.Node) (bool, error) {
	st, err := s.Engine.OpenCurrentSnapshot(ctx)
	if err != nil {
		return false, err
	}
	defer st.Close()
	return st.HasNode(n)
}

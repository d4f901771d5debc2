package replay

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const maxExamples = 5

// A reach is what derives from a source, the tested answer included.
type reach struct {
	Responses int32 `json:"responses"`
	Memories  int32 `json:"memories"`
	Sessions  int32 `json:"sessions"`
	// AtLeast says that the counts are lower bounds.
	AtLeast  bool      `json:"at_least,omitempty"`
	Examples []example `json:"examples,omitempty"`
}

type example struct {
	ID   string `json:"id"`
	Type string `json:"type"`
	Text string `json:"text"`
}

// isNode reports whether the key of a source is a node's id, and not the name that documents were recorded with.
func isNode(source *pb.ContextSource) bool { return slices.Contains(source.NodeIds, source.Key) }

// readReach returns what a quarantine of the source would affect.
func readReach(ctx context.Context, c *cli.Call, source *pb.ContextSource) (*reach, error) {
	req := &pb.CreateQuarantineRequest{Source: source.Key, DryRun: true}
	if isNode(source) {
		req = &pb.CreateQuarantineRequest{NodeId: source.Key, DryRun: true}
	}
	q, err := graphgrpc.NewQuarantineServiceClient(c.Conn).Create(ctx, req)
	if status.Code(err) == codes.PermissionDenied {
		return readDownstream(ctx, c, source.NodeIds[0])
	}
	if err != nil {
		return nil, err
	}
	r := &reach{
		Responses: q.Affected.GetResponses() + q.Inferred.GetResponses(),
		Memories:  q.Affected.GetMemories() + q.Inferred.GetMemories(),
		Sessions:  q.Affected.GetSessions() + q.Inferred.GetSessions(),
	}
	for _, n := range q.Nodes {
		r.addExample(n.Node)
	}
	return r, nil
}

// readDownstream is for a user who is no admin. It follows one node, within the bounds of a provenance walk.
func readDownstream(ctx context.Context, c *cli.Call, id string) (*reach, error) {
	walk, err := graphgrpc.NewProvenanceServiceClient(c.Conn).Provenance(ctx, &pb.ProvenanceRequest{NodeId: id, Direction: "downstream"})
	if err != nil {
		return nil, err
	}
	r := &reach{AtLeast: true}
	sessions := map[string]bool{}
	for _, n := range walk.Nodes {
		switch n.Type {
		case pb.NodeType_NODE_TYPE_RESPONSE:
			r.Responses++
			sessions[n.SessionId] = true
		case pb.NodeType_NODE_TYPE_MEMORY:
			r.Memories++
		}
		r.addExample(n)
	}
	r.Sessions = int32(len(sessions))
	return r, nil
}

func (r *reach) addExample(n *pb.ProvenanceNode) {
	counted := n.GetType() == pb.NodeType_NODE_TYPE_RESPONSE || n.GetType() == pb.NodeType_NODE_TYPE_MEMORY
	if counted && len(r.Examples) < maxExamples {
		r.Examples = append(r.Examples, example{ID: n.Id, Type: render.NodeTypeName(n.Type), Text: n.Text})
	}
}

func (r *reach) text(testedID string) string {
	if r == nil {
		return ""
	}
	text := fmt.Sprintf("responses %d, memories %d, sessions %d", r.Responses, r.Memories, r.Sessions)
	if r.AtLeast {
		text = "at least: " + text
	}
	for _, e := range r.Examples {
		if e.ID != testedID {
			text += fmt.Sprintf("\n%s %s  %s", e.Type, e.ID, render.Truncate(render.Sanitize(e.Text), render.MaxCellWidth))
		}
	}
	return text
}

// quarantineCommand returns a shell command for the same server and tenant.
func quarantineCommand(c *cli.Call, source *pb.ContextSource, reason string) string {
	words := []string{"memory-graph", "quarantine", "add"}
	if !isNode(source) {
		words = append(words, "--source")
	}
	words = append(words, source.Key, "--reason", reason)
	if c.Address != "" {
		words = append(words, "--address", c.Address)
	}
	if c.Tenant != "" {
		words = append(words, "--tenant", c.Tenant)
	}
	tls := slices.DeleteFunc(c.TLS.Args(), func(flag string) bool { return flag == "--tls=false" })
	words = slices.Concat(words, tls, c.APIKey.Args())
	for i, word := range words {
		words[i] = printableWord(word)
	}
	return strings.Join(words, " ")
}

// printableWord quotes a word for a shell. If a terminal would interpret one of its characters, it escapes every byte.
func printableWord(word string) string {
	if !strings.ContainsFunc(word, render.IsUnsafe) {
		return render.ShellQuote(word)
	}
	var escaped strings.Builder
	for _, b := range []byte(word) {
		fmt.Fprintf(&escaped, `\%03o`, b)
	}
	return "$'" + escaped.String() + "'"
}

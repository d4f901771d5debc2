package importer

import (
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// isRefusal reports whether the server refused one record and would accept others: the record breaks a rule, refers to a
// missing record, differs from the one stored under its id, belongs to an archived session, or is refused by a plugin.
// The failure of a plugin is not a refusal, or every record would be skipped.
func isRefusal(err error) bool {
	switch status.Code(err) {
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists:
		return true
	case codes.FailedPrecondition:
		return kindOf(err) == KindErased || hasReason(err, "PLUGIN_REFUSED") || hasReason(err, graph.ReasonSessionArchived)
	}
	return false
}

// kindOf classifies a refusal of the server.
func kindOf(refusal error) Kind {
	if hasReason(refusal, recorded.ReasonErased) || hasReason(refusal, recorded.ReasonMemoryDeleted) {
		return KindErased
	}
	return ""
}

func hasReason(err error, reason string) bool {
	return slices.ContainsFunc(status.Convert(err).Details(), func(detail any) bool {
		info, ok := detail.(*errdetails.ErrorInfo)
		return ok && info.Reason == reason
	})
}

// Why nothing can refer to a record.
const (
	absent   = "which is not there"
	archived = "which is archived: restore it first, to import into it"
	changed  = "which has gained a user or become private: delete it first, to import it again"
)

// progressOf reads from an error how many chunks of the stream the server has committed before it, and what they did.
func progressOf(err error) (chunks int, done *pb.ImportResponse) {
	done = &pb.ImportResponse{}
	for _, detail := range status.Convert(err).Details() {
		info, ok := detail.(*errdetails.ErrorInfo)
		if !ok {
			continue
		}
		whole := func(key string) int64 {
			n, err := strconv.ParseInt(info.Metadata[key], 10, 64)
			if err != nil {
				return 0
			}
			return n
		}
		done.NodesCreated = whole("nodes_created")
		done.NodesUnchanged = whole("nodes_unchanged")
		done.EdgesCreated = whole("edges_created")
		done.EdgesUnchanged = whole("edges_unchanged")
		chunks = int(whole("chunks"))
	}
	return chunks, done
}

// missingIn returns the id that the server has refused as the target of a reference, and the reason.
func missingIn(err error) (id, why string) {
	switch {
	case status.Code(err) == codes.NotFound:
		why = absent
	case hasReason(err, graph.ReasonSessionArchived):
		why = archived
	case hasReason(err, recorded.ReasonSessionDiffers):
		why = changed
	default:
		return "", ""
	}
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ResourceInfo); ok {
			return info.ResourceName, why
		}
	}
	return "", ""
}

// isolate bisects a refused chunk to remove the records that the server refuses. A record counts as refused only if it
// was sent alone: the last one that remains after others are removed has not been tested yet.
func (d *delivery) isolate(c *chunk, refusal error) error {
	d.lose(missingIn(refusal))
	judged := c.records()
	d.drop(c)
	switch left := c.records(); {
	case left == 0:
		return nil
	case left == 1 && judged == 1:
		d.refuse(c, refusal)
		return nil
	case left == 1:
		return d.sendPart(c)
	}
	first, second := c.halves()
	for _, half := range []*chunk{first, second} {
		d.drop(half)
		if half.records() == 0 {
			continue
		}
		if err := d.sendPart(half); err != nil {
			return err
		}
	}
	return nil
}

// sendPart sends a part of a chunk, and removes from it the records that the server refuses.
func (d *delivery) sendPart(c *chunk) error {
	answer, err := records.SendOne(d.ctx, d.client, &c.req)
	d.count(answer)
	if err != nil && isRefusal(err) {
		return d.isolate(c, err)
	}
	return err
}

// refuse reports the only record of a chunk. Unless another one is stored under its id, the id is lost.
func (d *delivery) refuse(c *chunk, refusal error) {
	message := status.Convert(refusal).Message()
	for i, n := range c.req.Nodes {
		if head := n.GetRecording().GetPromptHead(); head != nil && status.Code(refusal) == codes.AlreadyExists {
			message = fmt.Sprintf("the prompt %q already exists and differs from the imported one, so its labels did not move, "+
				"and its version numbers keep their texts; to add a version, post it to /v1/prompts", head.Name)
		}
		d.refused(c.nodesOf[i], kindOf(refusal), message)
		if status.Code(refusal) != codes.AlreadyExists {
			d.lose(n.Id, absent)
		}
	}
	for i := range c.req.Edges {
		d.refused(c.edgesOf[i], kindOf(refusal), message)
	}
}

// maxLost bounds how many ids are remembered as lost. Beyond it, the server detects the dangling references.
const maxLost = 100_000

func (d *delivery) lose(id, why string) {
	if id != "" && len(d.lost) < maxLost {
		d.lost[id] = why
	}
}

// halves cuts a chunk in two, nodes first.
func (c *chunk) halves() (first, second *chunk) {
	n, e := len(c.req.Nodes), len(c.req.Edges)
	cutNodes := min(n, (n+e)/2)
	cutEdges := (n+e)/2 - cutNodes
	part := func(n0, n1, e0, e1 int) *chunk {
		return &chunk{req: pb.ImportRequest{Nodes: c.req.Nodes[n0:n1:n1], Edges: c.req.Edges[e0:e1:e1], WithoutPlugins: c.req.WithoutPlugins},
			nodesOf: c.nodesOf[n0:n1:n1], edgesOf: c.edgesOf[e0:e1:e1], size: c.size}
	}
	return part(0, cutNodes, 0, cutEdges), part(cutNodes, n, cutEdges, e)
}

// drop removes from a chunk the records that refer to a lost record, and marks them as lost too. A node that stays is no
// longer lost: earlier records of the file could not refer to it, but later ones can. An archived session still has its
// own node, but no others.
func (d *delivery) drop(c *chunk) {
	if len(d.lost) == 0 {
		return
	}
	var nodes []*pb.Node
	var nodesOf []origin
	for i, n := range c.req.Nodes {
		at := slices.IndexFunc(parents(n), func(id string) bool { return d.lost[id] != "" })
		if at < 0 {
			nodes = append(nodes, n)
			nodesOf = append(nodesOf, c.nodesOf[i])
			if d.lost[n.Id] == absent {
				delete(d.lost, n.Id)
			}
			continue
		}
		parent := parents(n)[at]
		d.refused(c.nodesOf[i], "", "refers to "+parent+", "+d.lost[parent])
		d.lose(n.Id, absent)
	}
	var edges []*pb.Edge
	var edgesOf []origin
	for i, e := range c.req.Edges {
		switch {
		case d.lost[e.FromNodeId] != "":
			d.refused(c.edgesOf[i], "", "begins at "+e.FromNodeId+", "+d.lost[e.FromNodeId])
		case d.lost[e.ToNodeId] != "":
			d.refused(c.edgesOf[i], "", "ends at "+e.ToNodeId+", "+d.lost[e.ToNodeId])
		default:
			edges = append(edges, e)
			edgesOf = append(edgesOf, c.edgesOf[i])
		}
	}
	c.req.Nodes = nodes
	c.nodesOf = nodesOf
	c.req.Edges = edges
	c.edgesOf = edgesOf
}

// parents are the ids that a node refers to.
func parents(n *pb.Node) []string {
	var ids []string
	if n.Type != pb.NodeType_NODE_TYPE_SESSION {
		ids = append(ids, n.SessionId)
	}
	return append(ids, n.GetPrompt().GetSessionId(), n.GetResponse().GetPromptId(), n.GetToolInvocation().GetResponseId())
}

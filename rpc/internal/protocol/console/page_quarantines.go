package console

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const affectedPerPage = 50

func (c *console) quarantines() graphgrpc.QuarantineServiceClient {
	return graphgrpc.NewQuarantineServiceClient(c.cfg.Conn)
}

// A quarantineMark is the tag of a node that a source quarantine affects. Only an administrator gets a Link.
type quarantineMark struct{ Link string }

// quarantineMarks returns the marks of the affected among some nodes, by id.
func quarantineMarks[N interface{ GetId() string }](c *console, v *visit, nodes ...N) (map[string]*quarantineMark, error) {
	req := &pb.CheckQuarantineRequest{}
	marks := map[string]*quarantineMark{}
	for _, n := range nodes {
		req.NodeIds = append(req.NodeIds, n.GetId())
	}
	reply, err := c.quarantines().Check(v.ctx, req)
	for nodeID, id := range reply.GetQuarantineIds() {
		marks[nodeID] = &quarantineMark{}
		if v.Can("admin") {
			marks[nodeID].Link = link("quarantines", id)
		}
	}
	return marks, err
}

// markQuarantined marks the entries of some nodes.
func (b *builder) markQuarantined(nodes []*pb.Node, entries []*entry) {
	marks, err := quarantineMarks(b.console, b.v, nodes...)
	b.note(err)
	for _, e := range entries {
		e.Quarantine = marks[e.ID]
		for _, tool := range e.Tools {
			tool.Quarantine = marks[tool.ID]
		}
	}
}

// sourceName returns the name by which a quarantine covers all chunks of a document, or "" for another node.
func (c *console) sourceName(v *visit, n *pb.ProvenanceNode) string {
	if n.GetType() != pb.NodeType_NODE_TYPE_DOCUMENT {
		return ""
	}
	if !strings.HasSuffix(n.Name, "…") {
		return n.Name
	}
	whole, _ := c.graph.GetNode(v.ctx, &pb.GetNodeRequest{NodeId: n.Id}) // without it, the page offers only this chunk
	document := whole.GetRecording().GetDocument()
	return cmp.Or(document.GetSource(), document.GetId())
}

// quarantinesPage lists the source quarantines, or previews that of a node or a source.
func (c *console) quarantinesPage(v *visit) error {
	v.Section = "quarantines"
	if v.Param("node_id")+v.Param("source") == "" {
		list, err := c.quarantines().List(v.ctx, &emptypb.Empty{})
		if err != nil {
			return err
		}
		return v.show("quarantines", "Source quarantines", list)
	}
	preview, err := c.quarantines().Create(v.ctx, &pb.CreateQuarantineRequest{
		NodeId: v.Param("node_id"), Source: v.Param("source"), DryRun: true, Limit: affectedPerPage, PageToken: v.Param("page"),
	})
	if err != nil {
		return err
	}
	return c.showQuarantine(v, "What this source has reached", preview)
}

func (c *console) showQuarantine(v *visit, title string, q *pb.Quarantine) error {
	v.readLocally()
	for _, affected := range q.GetNodes() {
		c.describeAnswer(v, affected.Node)
	}
	return v.show("quarantine", title, q)
}

func (c *console) quarantinePage(v *visit) error {
	v.Section = "quarantines"
	req := &pb.GetQuarantineRequest{Id: v.r.PathValue("id"), Limit: affectedPerPage, PageToken: v.Param("page")}
	q, err := c.quarantines().Get(v.ctx, req)
	if err != nil {
		return err
	}
	return c.showQuarantine(v, "Source quarantine", q)
}

// addQuarantine refuses a source that has a quarantine, because Create returns that one and ignores the new reason.
func (c *console) addQuarantine(v *visit) (string, error) {
	earlier, err := c.quarantines().List(v.ctx, &emptypb.Empty{})
	if err != nil {
		return "", err
	}
	req := &pb.CreateQuarantineRequest{NodeId: v.Param("node_id"), Source: v.Param("source"), Reason: v.field("reason"), Limit: 1}
	q, err := c.quarantines().Create(v.ctx, req)
	if err != nil {
		return "", err
	}
	if slices.ContainsFunc(earlier.Quarantines, func(other *pb.Quarantine) bool { return other.Id == q.Id }) {
		const format = "This source is already quarantined, with the reason %.200q. Your reason was not saved. " +
			"To replace it, lift that quarantine first."
		return "", &pageError{http.StatusConflict, fmt.Sprintf(format, q.Reason)}
	}
	return link("quarantines", q.Id), nil
}

func (c *console) liftQuarantine(v *visit) (string, error) {
	_, err := c.quarantines().Delete(v.ctx, &pb.DeleteQuarantineRequest{Id: v.r.PathValue("id")})
	return "quarantines", err
}

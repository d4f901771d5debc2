package prompt

import (
	"cmp"
	"fmt"

	"github.com/google/uuid"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// production is the label that a read asks for by default.
	production = "production"
	// latest is not stored: it is on the highest version.
	latest = "latest"
)

// A head is a prompt in a snapshot. It is empty if the prompt does not exist. An import of single sessions brings
// versions without their head; those can be read by number, labelled and deleted.
type head struct {
	*pb.PromptHead
	node stored.Node
	view graph.View
}

func headKey(name string) []byte { return stored.PlainKey("prompt head", name) }

// headID depends only on the name, so that an import refuses a different prompt with that name.
func headID(name string) string { return uuid.NewSHA1(uuid.Nil, headKey(name)).String() }

func readHead(v graph.View, name string) (head, error) {
	n, err := stored.Decode(v.NodeByID(headID(name)))
	return head{cmp.Or(n.GetRecording().GetPromptHead(), &pb.PromptHead{Name: name}), n, v}, err
}

// newPlan returns a plan that commits only if the head is unchanged.
func (h head) newPlan() *txn.Plan {
	plan := &txn.Plan{Final: true, Atomic: true, ShowDeletes: true}
	if h.node.Node == nil {
		plan.Keys = []*logpb.KeyCondition{{Key: headKey(h.Name)}}
	} else {
		plan.Nodes = []*logpb.NodeCondition{{Id: h.node.Id, Digest: graph.NodeDigest(h.node.Record)}}
	}
	return plan
}

// labelled returns the version that has a label, or 0.
func labelled(h *pb.PromptHead, label string) int32 {
	if versions := h.GetVersions(); label == latest && len(versions) > 0 {
		return versions[len(versions)-1]
	}
	for _, l := range h.GetLabels() {
		if l.Label == label {
			return l.ToVersion
		}
	}
	return 0
}

// selected returns the number of the version that a request asks for.
func (h head) selected(req *pb.PromptRequest) (int32, error) {
	label := production
	switch {
	case req.Version != nil && req.Label != nil:
		return 0, graph.Invalidf("label", "cannot be combined with version")
	case req.Version != nil:
		return *req.Version, nil
	case req.Label != nil:
		label = *req.Label
	}
	if number := labelled(h.PromptHead, label); number != 0 {
		return number, nil
	}
	return 0, h.notFound(fmt.Sprintf("version with the label %.64q", label))
}

// version returns the node of a version.
func (h head) version(number int32) (*pb.Node, error) {
	n, err := stored.PromptVersion(h.view, h.Name, fmt.Sprint(number))
	if err == nil && n.Node == nil {
		err = h.notFound(fmt.Sprint("version ", number))
	}
	return n.Node, err
}

// describeTemplate describes any template with the prompt's name. An import may have brought a second version with the same
// number. Only the one that the number selects has its labels.
func (h head) describeTemplate(n *pb.Node) (*pb.Prompt, error) {
	p := describe(n, h.PromptHead)
	if len(p.Labels) == 0 {
		return p, nil
	}
	selected, err := stored.PromptVersion(h.view, h.Name, fmt.Sprint(p.Version))
	if selected.GetId() != n.Id {
		p.Labels = nil
	}
	return p, err
}

// notFound says that the prompt does not exist, or lacks a part.
func (h head) notFound(part string) error {
	message := fmt.Sprintf("Prompt not found: %q", h.Name)
	if h.node.Node != nil {
		message += " has no " + part
	}
	return &graph.Error{Kind: graph.NotFound, ResourceType: "managed_prompt", ResourceName: h.Name, Message: message}
}

// templatesNamed selects the versions and the plain templates with a name, newest first.
func templatesNamed(name string) graph.Walk {
	return graph.Walk{Type: stored.TemplateType, Attribute: &graph.Attribute{Key: "name", Value: name}}
}

package console

import (
	"cmp"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/transcript"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// maxEdges is how many edges of a node are read in one direction.
const maxEdges = 200

// importedInstruction matches the name of the template in which the importer keeps a system prompt.
var importedInstruction = regexp.MustCompile(`^system-[0-9a-f]{8}$`)

// messages returns the nodes at the positions [start, end) of a session that has total nodes, without resent copies,
// replays, judges' calls and the calls of extraction.
func (b *builder) messages(sessionID string, total, start, end int) ([]*pb.Node, error) {
	first := max(0, start-2*transcript.Reach)
	last := min(total, end+transcript.Reach)
	nodes, err := b.readPage(b.v, sessionID, total-last, last-first)
	maps.Copy(b.originals, transcript.Originals(nodes, func(id string) string { return b.relate(&entry{ID: id}) }))
	nodes = nodes[min(start-first, len(nodes)):min(end-first, len(nodes))]
	return slices.DeleteFunc(nodes, func(n *pb.Node) bool { return b.originals[n.Id] != "" || stored.IsAside(stored.Call(n)) }), err
}

// original returns the id of the message that is shown for a message.
func (b *builder) original(id string) string { return cmp.Or(b.originals[id], id) }

// conversation converts a page of a session. Tool invocations go under their response if that is on the page.
func (b *builder) conversation(nodes []*pb.Node, started time.Time) (entries []*entry) {
	const dayLayout = "Monday, January 2, 2006"
	day := started.In(b.v.zone).Format(dayLayout)
	for _, n := range nodes {
		b.nodes[n.GetId()] = n
	}
	nodes = slices.DeleteFunc(nodes, func(n *pb.Node) bool { return timeOf(n) == nil })
	byID := map[string]*entry{}
	for _, n := range nodes {
		byID[n.GetId()] = b.entry(n)
	}
	for resent, original := range b.originals {
		if e := byID[original]; e != nil && resent > e.Resent {
			e.Resent = resent
			e.Summary = excerpt(textOf(b.node(resent)), 160)
		}
	}
	var lastPrompt string
	// answered has the context entries that already have an output.
	answered := map[string]bool{}
	for _, n := range nodes {
		e := byID[n.GetId()]
		switch d := n.GetNodeData().(type) {
		case *pb.Node_ToolInvocation:
			if response := byID[d.ToolInvocation.GetResponseId()]; response != nil {
				response.Tools = append(response.Tools, e)
				continue
			}
		case *pb.Node_Prompt:
			e.follows = b.original(b.relate(e))
			if lastPrompt != "" && e.follows != lastPrompt {
				e.Branch = b.branch("Branch: continues after", e.follows)
			}
			lastPrompt = n.GetId()
		case *pb.Node_Response:
			b.relate(e)
			b.addSpan(e, n)
			parent := stored.Call(n).GetParentEntryId()
			if prompt := b.original(d.Response.GetPromptId()); lastPrompt != "" && prompt != "" && prompt != lastPrompt {
				e.Branch = b.branch("Branch: another answer to", prompt)
				lastPrompt = prompt
			} else if answered[parent] {
				e.Branch = &reference{Label: "Branch: another attempt with the same input"}
			} else if parent == "" && endsWithFinalAnswer(entries) {
				e.Branch = &reference{Label: "A further response to the same prompt"}
			}
			answered[parent] = parent != ""
		}
		if today := e.at.In(b.v.zone).Format(dayLayout); today != day {
			e.Day, day = today, today
		}
		entries = append(entries, e)
	}
	b.markQuarantined(nodes, entries)
	return entries
}

func (b *builder) branch(label, promptID string) *reference {
	if promptID == "" {
		return &reference{Label: "Continues without the prompts above"}
	}
	return &reference{promptID, label, cmp.Or(excerpt(textOf(b.node(promptID)), 70), "a deleted prompt")}
}

// relate adds the agent, the hand-offs and the template of a prompt or response. It returns the prompt that it follows.
func (b *builder) relate(e *entry) (follows string) {
	reply, err := b.graph.GetEdges(b.v.ctx, &pb.GetEdgesRequest{NodeId: e.ID, PageSize: maxEdges})
	b.note(err)
	if reply.GetNextPageToken() != "" {
		b.v.noteCut("Agents, hand-offs and templates come from the first %d edges of a message.", maxEdges)
	}
	for _, edge := range reply.GetEdges() {
		switch to := edge.GetToNodeId(); edge.GetType() {
		case pb.EdgeType_EDGE_TYPE_FOLLOWS:
			follows = to
		case pb.EdgeType_EDGE_TYPE_HANDLED_BY:
			if e.IsResponse {
				e.Name = cmp.Or(b.node(to).GetAgent().GetName(), e.Name)
			}
		case pb.EdgeType_EDGE_TYPE_TRANSFERS_TO:
			e.Handoffs = append(e.Handoffs, reference{to, b.node(to).GetAgent().GetName(), edge.GetProperties()["handoff_reason"]})
		case pb.EdgeType_EDGE_TYPE_INSTANTIATES:
			if template := b.node(to); importedInstruction.MatchString(template.GetTemplate().GetName()) {
				e.Instruction = b.entry(template)
				e.Instruction.Anchor = e.Anchor + "-system"
			} else {
				e.Template = &reference{ID: to, Label: template.GetTemplate().GetName()}
			}
		}
	}
	return follows
}

// node returns a node that an entry refers to, or nil.
func (b *builder) node(id string) *pb.Node {
	n, known := b.nodes[id]
	if !known && id != "" {
		var err error
		if n, err = b.graph.GetNode(b.v.ctx, &pb.GetNodeRequest{NodeId: id}); !hasStatus(err, http.StatusNotFound) {
			b.note(err)
		}
		b.nodes[id] = shorten(n)
	}
	return n
}

// endsWithFinalAnswer reports whether the last entry is a response without tool calls or handoffs.
func endsWithFinalAnswer(entries []*entry) bool {
	if len(entries) == 0 {
		return false
	}
	last := entries[len(entries)-1]
	return last.IsResponse && len(last.Tools)+len(last.Handoffs) == 0
}

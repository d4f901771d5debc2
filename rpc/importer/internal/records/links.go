package records

import (
	"encoding/json"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Values in templates and their edges.
const (
	templateVersion = "1.0.0"
	// TimeLayout is RFC 3339 with as many digits as there are.
	TimeLayout = "2006-01-02T15:04:05.999999999Z07:00"
)

// A TemplateSpec describes a template. Templates belong to no session: equal ones share one node.
type TemplateSpec struct {
	Where string
	// ID is the id in the file, which is kept if it is a UUID. Otherwise the id is derived from the template's content.
	ID        string
	Name      string
	Text      string
	Variables []*pb.VariableSpec
	Metadata  []Pair
	// Parent is the template that this one inherits from. Depth is counted from it.
	Parent *TemplateRef
}

// A TemplateRef is the handle of a template that was added.
type TemplateRef struct {
	Ref
	node  *pb.TemplateNode
	Depth int // of inheritance
}

// Template adds a template that belongs to no session. The server counts its uses from
// now on: the record says 0.
func (s *Builder) Template(spec TemplateSpec) *TemplateRef {
	t := &pb.TemplateNode{Name: spec.Name, TemplateText: spec.Text, Variables: spec.Variables,
		Version: templateVersion, Metadata: make(map[string]string)}
	AddMetadata(t.Metadata, spec.Metadata)
	if spec.Parent != nil && spec.Parent.OK {
		t.Metadata[graph.ParentKey] = spec.Parent.ID
	}
	t.Id = s.id(spec.ID, "template", string(graph.Encode(t)))
	told := &TemplateRef{node: t}
	told.Ref = s.share(&s.loose, spec.Where, &pb.Node{Id: t.Id, Type: pb.NodeType_NODE_TYPE_TEMPLATE,
		NodeData: &pb.Node_Template{Template: t}}, t.TemplateText, t.Name)
	if told.OK && spec.Parent != nil && spec.Parent.OK {
		told.Depth = spec.Parent.Depth + 1
		inherits := EdgeSpec{Kind: pb.EdgeType_EDGE_TYPE_INHERITS, From: told.Ref, To: spec.Parent.Ref,
			properties: map[string]string{"inheritance_depth": strconv.Itoa(told.Depth)}}
		s.connect(&s.loose, inherits.ID(), inherits)
	}
	return told
}

// System adds a system prompt: a template that is identified by its text alone, so that equal texts are one template whatever
// format they come from. The next prompt of the session instantiates it, or the last one when none follows.
func (s *Session) System(where, text string) *TemplateRef {
	return s.Instruction(where, message.NewText(message.System, text))
}

// Instruction is System for a system or developer message.
func (s *Session) Instruction(where string, m message.Message) *TemplateRef {
	text := m.Text()
	if text == "" {
		return &TemplateRef{}
	}
	t := recorded.SystemPrompt(text)
	s.Graph.Chat.addSystem(m)
	told := &TemplateRef{node: t}
	told.Ref = s.share(&s.Graph, s.Position(where),
		&pb.Node{Id: t.Id, Type: pb.NodeType_NODE_TYPE_TEMPLATE, NodeData: &pb.Node_Template{Template: t}}, text)
	if told.OK {
		s.waiting = append(s.waiting, told)
	}
	return told
}

// InstantiateWaiting links a prompt to the system prompts that preceded it.
func (s *Session) InstantiateWaiting(p *PromptRef) {
	if p == nil {
		return
	}
	for _, t := range s.waiting {
		s.instantiates(p, t, nil)
	}
	s.waiting = nil
}

// instantiates records that a prompt was made from a template with these values.
func (s *Session) instantiates(p *PromptRef, t *TemplateRef, bindings map[string]string) {
	if !p.OK || !t.OK {
		return
	}
	if bindings == nil {
		bindings = map[string]string{}
	}
	values, err := json.Marshal(bindings)
	if err != nil {
		panic(err) // strings always marshal
	}
	properties := map[string]string{"template_version": t.node.Version, "variable_bindings": string(values)}
	if p.Node.Timestamp != nil {
		properties["instantiation_time"] = p.Node.Timestamp.AsTime().Format(TimeLayout)
	}
	s.link(EdgeSpec{Kind: pb.EdgeType_EDGE_TYPE_INSTANTIATES, From: p.Ref, To: t.Ref, properties: properties})
}

// An AgentSpec describes an agent. Agents belong to no session: equal ones share one node.
type AgentSpec struct {
	Name     string
	Role     string
	Metadata []Pair
}

// An AgentRef is an agent that was added.
type AgentRef struct{ Ref }

// Agent adds an agent. One of which no more than the name is known is the same node whatever format names it. A name
// that the graph does not take is no agent: nothing is reported, and the handle is not ok.
func (s *Session) Agent(spec AgentSpec) *AgentRef {
	if spec.Name == "" || len(spec.Name) > graph.MaxNameBytes {
		return &AgentRef{}
	}
	a := &pb.AgentNode{Name: spec.Name, Status: "idle"}
	if spec.Role == "" && len(spec.Metadata) == 0 {
		a.Id = DeriveID(sharedMapping, "agent", spec.Name)
	} else {
		a.Role = truncate.Bytes(spec.Role, graph.MaxNameBytes)
		a.Metadata = make(map[string]string)
		AddMetadata(a.Metadata, spec.Metadata)
		a.Id = DeriveID(s.Mapping, "agent", string(graph.Encode(a)))
	}
	return &AgentRef{s.share(&s.Graph, s.Position(""),
		&pb.Node{Id: a.Id, Type: pb.NodeType_NODE_TYPE_AGENT, NodeData: &pb.Node_Agent{Agent: a}}, a.Name)}
}

// share puts an agent or a template down.
func (s *Builder) share(into *Batch, where string, n *pb.Node, texts ...string) Ref {
	if err := Check(n, texts...); err != nil {
		s.Problem(where, "%v", err)
		return Ref{}
	}
	into.Shared = append(into.Shared, n)
	return Ref{ID: n.Id, OK: true}
}

// HandledBy records that an agent handled a prompt or a response.
func (s *Session) HandledBy(node Ref, a *AgentRef) {
	s.link(EdgeSpec{Kind: pb.EdgeType_EDGE_TYPE_HANDLED_BY, From: node, To: a.Ref})
}

// A Handoff holds the reason and the summary of a transfer to another agent. Priority is low, normal, high or critical.
type Handoff struct{ Reason, Summary, priority string }

// TransfersTo records that a response handed off to an agent.
func (s *Session) TransfersTo(r *ResponseRef, a *AgentRef, h Handoff) {
	s.link(EdgeSpec{Kind: pb.EdgeType_EDGE_TYPE_TRANSFERS_TO, From: r.Ref, To: a.Ref, properties: present(
		"handoff_reason", h.Reason, "context_summary", h.Summary, "priority", h.priority)})
}

// A Reference says what kind of context a node draws on. Kind is document, webpage, database, vector_search or memory.
type Reference struct{ Kind, relevance, Chunk string }

// References records that a node refers to another. References with the same ends are stored once.
func (s *Session) References(from, to Ref, r Reference) {
	s.link(EdgeSpec{Kind: pb.EdgeType_EDGE_TYPE_REFERENCES, From: from, To: to, properties: present(
		"context_type", r.Kind, "relevance_score", r.relevance, "chunk_id", r.Chunk)})
}

// follows records that a prompt follows an earlier one. Several prompts may follow the same one.
func (s *Session) follows(later, earlier *PromptRef) {
	if !later.OK || !earlier.OK {
		return
	}
	delta := Elapsed(earlier.Node.Timestamp, later.Node.Timestamp)
	s.link(EdgeSpec{Kind: pb.EdgeType_EDGE_TYPE_FOLLOWS, From: later.Ref, To: earlier.Ref,
		properties: map[string]string{"time_delta_ms": strconv.FormatInt(delta, 10)}})
}

// present returns the properties that are not empty.
func present(pairs ...string) map[string]string {
	var m map[string]string
	for i := 0; i+1 < len(pairs); i += 2 {
		if value := truncate.Bytes(pairs[i+1], MaxValueBytes); value != "" {
			if m == nil {
				m = make(map[string]string)
			}
			m[pairs[i]] = value
		}
	}
	return m
}

// An EdgeSpec is an edge to be.
type EdgeSpec struct {
	Kind       pb.EdgeType
	From, To   Ref
	properties map[string]string
}

// link adds an edge unless it is there, or one of its ends was left out. It belongs to the later one of the sessions
// of its ends. Its id comes from its type and its ends.
func (s *Session) link(spec EdgeSpec) *pb.Edge {
	home := s
	for _, end := range []Ref{spec.From, spec.To} {
		if end.session != nil && end.session.ordinal > home.ordinal {
			home = end.session
		}
	}
	if !spec.From.OK || !spec.To.OK {
		return nil
	}
	id := spec.ID()
	if home.edges[id] {
		return nil
	}
	home.edges[id] = true
	return home.connect(&home.Graph, id, spec)
}

// ID derives the id of the edge from its type and its ends.
func (e EdgeSpec) ID() string {
	return DeriveID(sharedMapping, "edge", e.Kind.String(), e.From.ID, e.To.ID)
}

// connect adds an edge, unless it breaks a rule: that is reported.
func (s *Builder) connect(into *Batch, id string, spec EdgeSpec) *pb.Edge {
	e := &pb.Edge{Id: id, FromNodeId: spec.From.ID, ToNodeId: spec.To.ID, Type: spec.Kind, Properties: spec.properties}
	if err := graph.CheckImportEdge("", e); err != nil {
		s.Problem(s.where, "%v", err)
		return e
	}
	into.Edges = append(into.Edges, e)
	return e
}

// Variables returns the variables that a template may have, and reports the others.
func (s *Builder) Variables(where string, all []*pb.VariableSpec) []*pb.VariableSpec {
	if len(all) > graph.MaxTemplateVariables {
		s.Problem(where, "has %d variables; those after the first %d are not declared", len(all), graph.MaxTemplateVariables)
		all = all[:graph.MaxTemplateVariables]
	}
	return all
}

package records

// This file builds templates, which are sent as nodes and edges.

import (
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const templateVersion = "1.0.0"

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
	Depth int // of inheritance
}

// Template adds a template. The server counts its uses from now on: the record says 0.
func (s *Builder) Template(spec TemplateSpec) *TemplateRef {
	t := &pb.TemplateNode{
		Name: spec.Name, TemplateText: spec.Text, Variables: spec.Variables, Version: templateVersion, Metadata: make(map[string]string),
	}
	AddMetadata(t.Metadata, spec.Metadata)
	inherits := spec.Parent != nil && spec.Parent.OK
	if inherits {
		t.Metadata[graph.ParentKey] = spec.Parent.ID
	}
	t.Id = s.id(spec.ID, "template", string(graph.Encode(t)))
	n := &pb.Node{Id: t.Id, Type: pb.NodeType_NODE_TYPE_TEMPLATE, NodeData: &pb.Node_Template{Template: t}}
	if err := Check(n, t.TemplateText, t.Name); err != nil {
		s.Problem(spec.Where, "%v", err)
		return &TemplateRef{}
	}
	s.loose.Shared = append(s.loose.Shared, n)
	added := &TemplateRef{Ref: Ref{ID: t.Id, OK: true}}
	if inherits {
		added.Depth = spec.Parent.Depth + 1
		s.inherit(added, spec.Parent)
	}
	return added
}

// inherit adds the edge from a template to its parent, unless that breaks a rule.
func (s *Builder) inherit(child, parent *TemplateRef) {
	const kind = pb.EdgeType_EDGE_TYPE_INHERITS
	e := &pb.Edge{
		Id: DeriveID("1", "edge", kind.String(), child.ID, parent.ID), FromNodeId: child.ID, ToNodeId: parent.ID, Type: kind,
		Properties: map[string]string{"inheritance_depth": strconv.Itoa(child.Depth)},
	}
	if err := graph.CheckImportEdge("", e); err != nil {
		s.Problem(s.where, "%v", err)
		return
	}
	s.loose.Edges = append(s.loose.Edges, e)
}

// Variables returns the variables that a template may have, and reports the others.
func (s *Builder) Variables(where string, all []*pb.VariableSpec) []*pb.VariableSpec {
	if len(all) > graph.MaxTemplateVariables {
		s.Problem(where, "has %d variables; those after the first %d are not declared", len(all), graph.MaxTemplateVariables)
		all = all[:graph.MaxTemplateVariables]
	}
	return all
}

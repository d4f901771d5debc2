package graph

import (
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A placement says whether the nodes of a type are members of a session.
type placement int

const (
	inSession placement = iota + 1
	inTenant
	// eitherPlace nodes are members if they have a session_id.
	eitherPlace
)

// A recordKind is a hidden node type whose data is a field of Recording.kind. All need at least feature level 3.
type recordKind struct {
	typ       pb.NodeType
	field     protoreflect.Name
	placement placement
}

// recordKinds is all that apply knows of these types. Append new rows: the order is that of the stored sweep phases.
var recordKinds = []recordKind{
	{extraction, "extraction", inSession},
	{extractionBudget, "extraction_budget", inTenant},
	{pb.NodeType_NODE_TYPE_SCORE, "score", eitherPlace},
	{quarantine, "quarantine", inTenant},
	{pb.NodeType_NODE_TYPE_DATASET, "dataset", inTenant},
	{pb.NodeType_NODE_TYPE_DATASET_ITEM, "dataset_item", inTenant},
	{pb.NodeType_NODE_TYPE_DATASET_RUN, "dataset_run", inTenant},
	{pb.NodeType_NODE_TYPE_DATASET_RUN_ITEM, "dataset_run_item", inTenant},
	{media, "media", eitherPlace},
	{pb.NodeType_NODE_TYPE_PROMPT_HEAD, "prompt_head", inTenant},
	{archivedFacts, "archived_facts", inTenant},
	{dailyTotal, "daily_total", inTenant},
	{pb.NodeType_NODE_TYPE_FORGOTTEN, "forgotten", inTenant},
	{foldedDigests, "folded_digests", inTenant},
	{scoreDefinition, "score_definition", inTenant},
	{scoreRule, "score_rule", inTenant},
	{alert, "alert", inTenant},
	{undecided, "undecided", inTenant},
	{removalMarks, "removal_marks", inTenant},
}

// typesPlaced returns the types of recordKinds that have one of the placements.
func typesPlaced(placements ...placement) (types []pb.NodeType) {
	for _, k := range recordKinds {
		if slices.Contains(placements, k.placement) {
			types = append(types, k.typ)
		}
	}
	return types
}

// OutsideSessions reports whether a node belongs to its tenant and not to a session.
func OutsideSessions(n *pb.Node) bool {
	for _, k := range recordKinds {
		if k.typ == n.Type {
			return k.placement == inTenant || k.placement == eitherPlace && n.SessionId == ""
		}
	}
	return n.Type == agent || n.Type == template || n.Type == pending || n.Type == memory
}

// recordKind checks that a node has the field of Recording.kind that its type needs, and its origin.
func (c *checker) recordKind(n *pb.Node) {
	var set protoreflect.Name
	if n.Recording.Kind != nil {
		m := n.Recording.ProtoReflect()
		set = m.WhichOneof(m.Descriptor().Oneofs().ByName("kind")).Name()
	}
	for _, k := range recordKinds {
		if (k.typ == n.Type) != (k.field == set) {
			c.fail(string(k.field), "must be set in %v, and absent from any other node", k.typ)
		}
	}
	origin := n.Recording.Origin
	if origin == nil {
		return
	}
	if set == "" {
		c.fail("origin", "must be absent from %v", n.Type)
	}
	c.list("origin.session_ids", origin.SessionIds, maxMemorySessions)
	c.list("origin.source_ids", origin.SourceIds, maxMemorySources)
	c.list("origin.call_ids", origin.CallIds, maxMemorySessions)
}

// OriginOf returns what a record outside sessions was derived from, or nil. The result shares its slices with n.
func OriginOf(n *pb.Node) *pb.Origin {
	if m := n.GetRecording().GetMemory(); m != nil {
		return &pb.Origin{SessionIds: m.SessionIds, SourceIds: m.SourceIds, Metadata: m.Metadata}
	}
	return n.GetRecording().GetOrigin()
}

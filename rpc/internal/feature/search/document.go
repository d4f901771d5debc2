package search

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// This file decides which parts of a node are searched and filtered. The texts come from the table of record kinds; a
// filter needs labels in labelsOf and in newFilter. A change to the terms of a node that a release could store needs a
// new formatVersion.

const (
	sessionType  = stored.SessionType
	promptType   = stored.PromptType
	responseType = stored.ResponseType
	toolType     = stored.ToolType
	agentType    = stored.AgentType
)

// searchable returns the types that can be hits, in ascending order.
func searchable() (types []pb.NodeType) {
	for _, k := range stored.Kinds() {
		if len(k.Searched) > 0 {
			types = append(types, k.Type)
		}
	}
	return types
}

func isIndexed(t pb.NodeType) bool { return len(stored.KindOf(t).Searched) > 0 }

// isTurn reports whether nodes of a type are each other's neighbors in a session.
func isTurn(t pb.NodeType) bool { return t == promptType || t == responseType || t == toolType }

// A field is one text of a node.
type field struct{ name, text string }

// fieldsOf returns the texts of a node. A text that is stored in chunks is complete if the view has all its chunks.
func fieldsOf(v graph.View, n *pb.Node) (fields []field, err error) {
	for _, named := range stored.KindOf(n.Type).Searched {
		if text := stored.Value(n, named.Path); text != "" && (named.Name != "key" || text != n.Id) {
			fields = append(fields, field{named.Name, text})
		}
	}
	for _, a := range textAttachments(n) {
		whole, err := stored.In(v).Attachment(n, a.Field)
		if err != nil {
			return nil, err
		}
		// The attachment of a failed tool's error is named result.
		i := slices.IndexFunc(fields, func(f field) bool { return f.name == a.Field || f.name == "error" && a.Field == "result" })
		if i >= 0 && whole != "" {
			fields[i].text = whole
		}
	}
	for i := range fields {
		// Recalled text is indexed only at its source, so remove it here. Do so before unescaping, or an escaped end
		// tag inside a block would end the block, and again afterwards, because a whole block may be escaped.
		fields[i].text = graph.WithoutRecalled(plainText(graph.WithoutRecalled(fields[i].text)))
	}
	return fields, nil
}

func textAttachments(n *pb.Node) (list []*pb.Attachment) {
	for _, a := range n.GetRecording().GetAttachments() {
		if a.Field != stored.PartsField {
			list = append(list, a)
		}
	}
	return list
}

// label returns the term for an exact property. It cannot equal the term of a word, because no word contains a NUL.
func label(name string, values ...string) term {
	var b []byte
	for _, v := range values {
		b = appendUvarints(b, uint64(len(v)))
		b = append(b, v...)
	}
	return newTerm("\x00" + name + "\x00" + string(b))
}

func labelsOf(n *pb.Node) (labels []term) {
	add := func(name, value string) {
		if value != "" {
			labels = append(labels, label(name, value))
		}
	}
	for key, value := range n.GetSession().GetMetadata() {
		labels = append(labels, label("metadata", key, value))
		if mask.In(value) {
			labels = append(labels, label("masked", key))
		}
	}
	if n.Type == sessionType {
		add("session", n.Id)
	} else {
		add("session", n.SessionId)
	}
	// Importers keep the ids of calls in metadata.
	add("id", cmp.Or(stored.Call(n).GetCallId(), n.GetResponse().GetMetadata().GetCustom()["response_id"]))
	if tool := n.GetToolInvocation(); tool != nil {
		add("id", cmp.Or(n.GetRecording().GetToolCallId(), tool.GetMetadata()["tool_call_id"]))
	}
	if !stored.Unstated(n, "model") {
		add("model", cmp.Or(n.GetPrompt().GetMetadata().GetModel(), n.GetResponse().GetMetadata().GetModel()))
	}
	add("status", n.GetToolInvocation().GetStatus())
	if stored.Call(n).GetFailed() {
		add("status", "failed")
	}
	of := stored.Call(n).GetLabels()
	for _, l := range callLabels(of.GetEnvironment(), of.GetRelease(), of.GetTags()) {
		add(l.name, l.text)
	}
	for _, a := range textAttachments(n) {
		for _, id := range a.ChunkIds {
			add("chunk", id)
		}
	}
	return labels
}

// nameOf returns the name of an agent, or of the speaker of a message.
func nameOf(n *pb.Node) string { return cmp.Or(n.GetAgent().GetName(), stored.Speaker(n)) }

// nameTerm extends the term of a sequence of words by one word. The empty sequence has the term 0.
func nameTerm(before, word term) term { return before*fnvPrime + word }

func speakerHash(name term) uint32 { return uint32(name>>32) ^ uint32(name) }

func (a *analyzer) name(text string) (name term) {
	a.tokens(text, func(t token) {
		if t.span == 0 {
			name = nameTerm(name, t.term)
		}
	})
	return name
}

// severalAgents stands for the agents of a node that has more than one. Readers then ask the graph.
const severalAgents = ^graph.Position(0)

// agentsOf returns the agents that handled a node.
func agentsOf(v graph.View, at graph.Position) (agents []graph.Position, err error) {
	for e, err := range v.Edges(graph.EdgeWalk{Node: at, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY}) {
		if err != nil {
			return nil, err
		}
		agents = append(agents, e.To)
	}
	return agents, nil
}

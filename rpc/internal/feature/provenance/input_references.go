package provenance

// This file splits Inputs into a part that depends only on the response's session, which an index can store, and the rest.

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A Reference names a document or a memory that a call was given.
type Reference struct {
	Kind ReferenceKind
	ID   string
	// Key is the source of a document, or else its digest.
	Key string
}

// Source returns the source of a document as TraceSources names it, or "" for any other reference.
func (r Reference) Source() string {
	if r.Kind != namedDocument {
		return ""
	}
	return shorten(r.Key)
}

// A ReferenceKind says how a reference is resolved.
type ReferenceKind byte

const (
	namedDocument ReferenceKind = iota
	unnamedDocument
	// A quotedMemory is in the context of the call, and still counts after its deletion. A listedMemory does not.
	quotedMemory
	listedMemory
)

// References returns the references of a response. complete is false if a document is absent, and so may arrive later.
// The caller sets hasPassages to false if no message of the session has recalled passages, which saves reading the
// context.
func (in *InputReader) References(responseID string, hasPassages bool) (all []Reference, complete bool, err error) {
	r := in.current()
	n := r.byID(responseID)
	if n == nil {
		return nil, false, r.err
	}
	complete = true
	for l := range in.documents(r, n) {
		complete = complete && !l.node.Deleted
		switch d := l.node; {
		case d.Type != stored.DocumentType:
		case d.source != "":
			all = append(all, Reference{namedDocument, d.Id, d.source})
		default:
			all = append(all, Reference{unnamedDocument, d.Id, string(d.digest)})
		}
	}
	if hasPassages {
		quoted := map[string]bool{}
		for l := range recalledInContext(r, n) {
			if l.node.Type == memoryType && !quoted[l.node.Id] {
				quoted[l.node.Id] = true
				all = append(all, Reference{Kind: quotedMemory, ID: l.node.Id})
			}
		}
	}
	for _, id := range n.call.GetMemoryIds() {
		all = append(all, Reference{Kind: listedMemory, ID: id})
	}
	return all, complete, r.err
}

// A Prompt is the managed prompt that a call names, or else the template of its message. The zero value is neither.
type Prompt struct {
	Name, Version string
	Template      graph.Position
}

// Resolve returns the inputs of a call with these references. It reads no document, so the returned documents have only
// their id and name until they are passed to Describe.
func (in *InputReader) Resolve(references []Reference, p Prompt) (map[InputKey]*pb.ProvenanceNode, error) {
	r := in.current()
	inputs := map[InputKey]*pb.ProvenanceNode{}
	for _, ref := range references {
		if ref.Kind == namedDocument || ref.Kind == unnamedDocument {
			document := &pb.ProvenanceNode{Id: ref.ID, Type: stored.DocumentType}
			if ref.Kind == namedDocument {
				document.Name = shorten(ref.Key)
			}
			inputs[InputKey{Kind: "document", name: cmp.Or(ref.Key, ref.ID)}] = document
		} else if m := r.byID(ref.ID); m != nil && m.Type == memoryType {
			inputs[InputKey{Kind: "memory", name: m.Id}] = m.ProvenanceNode
		} else if ref.Kind == quotedMemory {
			inputs[InputKey{Kind: "memory", name: ref.ID}] = &pb.ProvenanceNode{Id: ref.ID, Type: memoryType, Deleted: true}
		}
	}
	if p.Name != "" {
		inputs[InputKey{"prompt", p.Name, p.Version}] = &pb.ProvenanceNode{Type: stored.TemplateType, Name: p.Name, Version: p.Version}
	} else if t := r.byPosition(p.Template); t != nil {
		inputs[InputKey{"prompt", t.Name, t.Version}] = t.ProvenanceNode
	}
	return inputs, r.err
}

// Describe completes an input that Resolve returned.
func (in *InputReader) Describe(input *pb.ProvenanceNode) (*pb.ProvenanceNode, error) {
	r := in.current()
	if n := r.byID(input.Id); n != nil {
		return n.ProvenanceNode, nil
	}
	return input, r.err
}

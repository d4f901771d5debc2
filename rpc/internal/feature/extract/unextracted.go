package extract

// This file finds the messages that a rule has not extracted yet. A profile includes them in the meantime.

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

// Unextracted implements the field of that name in [memory.Service]. A rule with its own instructions does not count,
// because those may forbid remembering what a message says.
func (x *Extractor) Unextracted(st *txn.Snapshot, tenant string) memory.UnextractedText {
	mayApply := func(r rule) bool { return r.promptName == "" && (r.tenant == "" || r.tenant == tenant) }
	if !slices.ContainsFunc(x.rules, mayApply) {
		return nil
	}
	sessions := map[graph.Position]memory.UnextractedText{}
	return func(prompt stored.Node) (_ string, err error) {
		at := prompt.Record.Session
		if _, known := sessions[at]; !known {
			sessions[at], err = x.unextractedIn(st, tenant, at)
		}
		if sessions[at] == nil {
			return "", err
		}
		return sessions[at](prompt)
	}
}

// unextractedIn returns the function that reads the unextracted messages of one session. It returns nil if the
// session is private, if no rule matches it, or if the matching rule has its own instructions.
func (x *Extractor) unextractedIn(st *txn.Snapshot, tenant string, at graph.Position) (memory.UnextractedText, error) {
	n, err := stored.Decode(st.Graph.NodeAt(at))
	metadata, resolveErr := st.Digester().Resolve(st.Graph, n.Node)
	matching, _ := ruleFor(x.rules, tenant, st, metadata)
	isPrivate, privateErr := stored.IsPrivateChat(st.Graph, n.GetId(), n.GetSession())
	if err := cmp.Or(err, resolveErr, privateErr); err != nil || matching == nil || matching.promptName != "" || isPrivate {
		return nil, err
	}
	p, err := readProgress(st.Graph, at)
	if err != nil {
		return nil, err
	}
	for _, open := range p.open { // their facts are not stored yet
		for _, m := range open.Recording.GetExtraction().GetMessages() {
			delete(p.covered, m.PromptId)
		}
	}
	s := &session{Node: n, metadata: metadata}
	r := x.newRun(x.Stop, n.GetId(), nil)
	return func(prompt stored.Node) (string, error) {
		if p.covered[prompt.Id] == whole {
			return "", nil
		}
		if err := r.readRoles(st, s); err != nil || r.otherRoles[prompt.Id] {
			return "", err
		}
		if resent, err := r.isResent(st, s, prompt); err != nil || resent {
			return "", err
		}
		return ownWords(st, prompt)
	}, nil
}

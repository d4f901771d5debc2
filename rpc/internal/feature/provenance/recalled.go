package provenance

// This file follows the links from the messages of a context to the memories and turns that they hold.

import (
	"iter"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// recalledInContext yields the memories and turns that the messages of a response's context quote. If the messages
// quote several versions of a memory, the walk keeps the first: the version in a system prompt, or else the version in
// the latest message.
func recalledInContext(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		for seen := range recordedContext(r, n) {
			for _, passage := range seen.node.recalled {
				if !mayHaveSeen(n, passage) {
					continue
				}
				source := r.byID(passage.NodeId)
				if source == nil {
					source = deletedSource(passage)
				}
				if !yield(r.passageLink(source, source, seen.node, passage)) {
					return
				}
			}
		}
	}
}

func deletedSource(passage *pb.RecalledPassage) *node {
	s := &pb.ProvenanceNode{Id: passage.NodeId, Deleted: true}
	if passage.Version != 0 {
		s.Type = memoryType
	}
	return &node{ProvenanceNode: s}
}

// mayHaveSeen reports whether a call can have seen a recalled passage. Calls share stored messages, so a later call may
// have linked the message to a memory that was put after this call.
func mayHaveSeen(response *node, passage *pb.RecalledPassage) bool {
	return passage.InBlock || passage.Version <= response.time
}

// readersOfPassage yields the responses that saw a memory or a turn in a message.
func readersOfPassage(r *reader, source, message *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		i := slices.IndexFunc(message.recalled, func(p *pb.RecalledPassage) bool { return p.NodeId == source.Id })
		if i < 0 {
			return
		}
		for seen := range recordedReaders(r, message) {
			if mayHaveSeen(seen.node, message.recalled[i]) && !yield(r.passageLink(seen.node, source, message, message.recalled[i])) {
				return
			}
		}
	}
}

// passageLink returns the link to one end of the relation between a response and the source of a passage.
func (r *reader) passageLink(to, source, message *node, passage *pb.RecalledPassage) link {
	l := link{node: to, relation: "recalled", inherited: true}
	if source.Type != memoryType { // as for a turn among memory_ids
		l.relation, l.properties = "references", map[string]string{"context_type": "memory"}
		return l
	}
	l.properties = map[string]string{"version": strconv.FormatInt(passage.Version, 10)}
	if source.updated > passage.Version && !r.unbounded {
		l.properties["updated_since"] = "true"
		if text := r.passageText(message, passage); text != "" {
			l.properties["seen"] = text
		}
	}
	return l
}

// passageText returns the beginning of a passage, or "" if an update or a plugin has changed it.
func (r *reader) passageText(message *node, passage *pb.RecalledPassage) string {
	if text, cached := r.passages[passage]; cached {
		return text
	}
	n, err := stored.Decode(meteredView{r.view, r}.NodeAt(message.at))
	if err != nil || n.Node == nil {
		return ""
	}
	text, err := stored.In(r.view).Text(n.Node, recorded.StoredTextField(n.Node))
	r.spend(rowSteps*(len(text)/rowBytes), err)
	for _, p := range message.recalled {
		r.passages[p] = ""
		if int(p.TextBytes) == len(text) && p.Start < p.End && p.End <= p.TextBytes {
			r.passages[p] = strings.Clone(shorten(strings.ToValidUTF8(text[p.Start:p.End], "")))
		}
	}
	return r.passages[passage]
}

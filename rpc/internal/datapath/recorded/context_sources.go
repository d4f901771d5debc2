package recorded

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// sources are the documents, memories and tool results of a context.
type sources struct {
	list  []*pb.ContextSource
	byKey map[string]*pb.ContextSource
	// texts are to be located in the input, and keys has the source of each.
	texts, keys []string
	// results has the indexes of the messages of each tool result.
	results map[string][]int
}

func (c *Context) sources(items []Item, documents []*pb.Document) *sources {
	s := &sources{byKey: map[string]*pb.ContextSource{}, results: map[string][]int{}}
	for _, d := range documents {
		name := cmp.Or(d.Source, d.Id)
		s.add(&pb.ContextSource{Key: cmp.Or(name, d.NodeId), Kind: "document", Name: name}, d.NodeId, d.Text)
	}
	for i, it := range items {
		n := c.Decode(c.View.NodeByID(it.NodeID))
		if it.Role == message.Tool && n != nil {
			name := cmp.Or(n.GetToolInvocation().GetToolName(), it.Name)
			s.add(&pb.ContextSource{Key: n.Id, Kind: "tool_result", Name: name, Located: len(it.Parts) > 0}, n.Id)
			s.results[n.Id] = append(s.results[n.Id], i)
		}
		text := it.Words()
		for _, p := range n.GetRecording().GetRecalled() {
			seen := ""
			if int(p.TextBytes) == len(text) && p.Start < p.End && p.End <= p.TextBytes {
				seen = text[p.Start:p.End]
			}
			s.addMemory(c, p.NodeId, seen)
		}
	}
	for _, id := range stored.Call(c.Response).GetMemoryIds() {
		s.addMemory(c, id, "")
	}
	return s
}

// addMemory adds a memory or a recalled turn by its present value, and by the passage that the call saw, if that is known.
func (s *sources) addMemory(c *Context, id, seen string) {
	texts := []string{seen}
	n := c.Node(id)
	memory := stored.Memory(n)
	switch {
	case n == nil, s.byKey[id] != nil:
	case memory == nil:
		texts = append(texts, c.Text(n, StoredTextField(n)))
	default:
		texts = append(texts, graph.MemoryValue(memory))
		for value := range rawjson.Strings([]byte(memory.Json)) { // an application may render only some fields
			if seen == "" && len(value) >= blockBytes && len(texts) < maxCandidates {
				texts = append(texts, value)
			}
		}
	}
	s.add(&pb.ContextSource{Key: id, Kind: "memory", Name: memory.GetKey()}, id, texts...)
}

func (s *sources) add(source *pb.ContextSource, nodeID string, texts ...string) {
	if s.byKey[source.Key] == nil {
		s.byKey[source.Key] = source
		s.list = append(s.list, source)
	}
	source = s.byKey[source.Key]
	if !slices.Contains(source.NodeIds, nodeID) {
		source.NodeIds = append(source.NodeIds, nodeID)
	}
	for _, text := range slices.Compact(texts) {
		s.texts = append(s.texts, text)
		s.keys = append(s.keys, source.Key)
	}
}

// remove locates all sources, and removes those with some keys from the messages. A tool result stays as an empty message.
func (s *sources) remove(messages []message.Message, keys []string) error {
	removed := map[string]bool{}
	for _, key := range keys {
		if s.byKey[key] == nil {
			return graph.Invalidf("without_sources", "has %.100q, which is not the key of a source of this call", key)
		}
		removed[key] = true
	}
	var ranges []ByteRange
	for i, found := range locate(messages, s.texts) {
		source := s.byKey[s.keys[i]]
		source.Located = source.Located || found.ranges != nil
		if removed[source.Key] {
			ranges = append(ranges, found.ranges...)
		}
	}
	removeRanges(messages, ranges)
	for key := range removed {
		for _, i := range s.results[key] {
			messages[i].Parts = nil
		}
	}
	return nil
}

// MarkAltered marks the documents that are not in the input as they are, but escaped or cut.
func (c *Context) MarkAltered(documents []*pb.Document) {
	isAbsent := func(d *pb.Document) bool { return d.InContext != nil && !*d.InContext }
	if !slices.ContainsFunc(documents, isAbsent) {
		return
	}
	var texts []string
	for _, d := range documents {
		texts = append(texts, d.Text)
	}
	_, messages := c.input()
	for i, found := range locate(messages, texts) {
		switch d := documents[i]; {
		case !isAbsent(d) || found.ranges == nil:
		case found.cut:
			d.Altered = "cut"
		default:
			d.Altered = "escaped"
		}
	}
}

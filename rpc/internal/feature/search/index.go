package search

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Name identifies the search index among the consumers of derived data.
const Name = "search"

// formatVersion must rise when a row format changes, or a node yields other terms. A removal analyzes the old text again,
// and would otherwise leave terms behind. Each rise rebuilds the index, so it rises at most once in a release: 0.10.0 has 10.
const formatVersion = 11

// Consumer returns the consumer that maintains the index, for steps of up to stepBytes of nodes.
func Consumer(stepBytes int) derived.Consumer {
	w := &writer{analyzer: new(analyzer), stepBytes: stepBytes}
	version := hashOf(fmt.Sprint(formatVersion, " ", unicode.Version, " ", norm.Version))
	return derived.Consumer{
		Name: Name, FirstKind: kindDirectory, LastKind: lastKind, Version: version | 1, Apply: w.apply, ApplyInReader: applyInReader,
	}
}

// writer applies changes to an index. It keeps its buffers between steps.
type writer struct {
	*index
	analyzer  *analyzer
	stepBytes int
	// hasAgents is false if no node can have an agent, which saves a seek for each node.
	hasAgents bool
	// names holds the changes to the counts of names.
	names map[nameKey]int64

	// occurrences holds the term occurrences of the new nodes, and spare is the second buffer for sorting them.
	occurrences, spare []occurrence
}

type nameKey struct {
	name  term
	agent graph.Position
}

func (k nameKey) bytes() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(k.name)), uint64(k.agent))
}

func (w *writer) apply(tx *derived.Tx, changes []derived.Change) (err error) {
	if w.index, err = openIndex(tx); err != nil {
		return err
	}
	defer w.release()
	agents, err := tx.View.CountNodes(0, agentType)
	if err != nil {
		return err
	}
	w.hasAgents, w.names = agents > 0, map[nameKey]int64{}
	var created []*store.NodeVersion
	edits := segmentEdits{}
	for _, c := range changes {
		switch t := cmp.Or(c.New, c.Old).Type; {
		case t == stored.ChunkType:
			err = w.editOwners(edits, cmp.Or(c.New, c.Old))
		case t == agentType:
			_, _, err = w.countNames(c)
		case isIndexed(t) && c.Old == nil:
			created = append(created, c.New)
		case isIndexed(t):
			var before, after *pb.Node
			if before, after, err = w.countNames(c); err == nil {
				err = w.edit(edits, c.Position, before, after, c.New)
			}
		}
		if err != nil {
			return fmt.Errorf("node at position %d: %w", c.Position, err)
		}
	}
	for _, i := range slices.Sorted(maps.Keys(edits)) {
		if err := w.rewrite(i, edits[i]); err != nil {
			return err
		}
	}
	if err := w.add(created); err != nil {
		return err
	}
	if len(edits)+len(created) > 0 {
		if err := w.mergeSegments(uint64(segmentSteps * w.stepBytes)); err != nil {
			return err
		}
		w.saveDirectory()
	}
	return w.saveNames()
}

// release ends a step. It keeps the buffers for the next step only if they are no larger than a step.
func (w *writer) release() {
	w.index = nil
	if cap(w.occurrences) > w.stepBytes/16 {
		w.occurrences, w.spare = nil, nil
	}
}

// countNames decodes both sides of a change, and counts the names of speakers and agents that the change adds or
// removes.
func (w *writer) countNames(c derived.Change) (before, after *pb.Node, err error) {
	count := func(v *store.NodeVersion, by int64) (*pb.Node, error) {
		if v == nil {
			return nil, nil
		}
		n, err := v.Node()
		if key := (nameKey{name: w.analyzer.name(nameOf(n))}); key.name != 0 {
			if v.Type == agentType {
				key.agent = v.Position
			}
			w.names[key] += by
		}
		return n, err
	}
	if before, err = count(c.Old, -1); err == nil {
		after, err = count(c.New, 1)
	}
	return before, after, err
}

func (w *writer) saveNames() error {
	for key, by := range w.names {
		b, err := w.tx.Get(kindName, key.bytes())
		if err != nil {
			return err
		}
		if count, _ := binary.Varint(b); count+by <= 0 {
			w.tx.Delete(kindName, key.bytes())
		} else if by != 0 {
			w.tx.Set(kindName, key.bytes(), binary.AppendVarint(nil, count+by))
		}
	}
	return nil
}

// terms appends every occurrence of a term in a node, and returns the node's length.
func (w *writer) terms(all []occurrence, doc int, n *pb.Node) (_ []occurrence, length int, err error) {
	fields, err := fieldsOf(w.tx.View, n)
	first, offset := len(all), 0
	for _, f := range fields {
		w.analyzer.allTerms(f.text, func(t token) {
			if t.span == 0 && !t.stop {
				length++
			}
			all = append(all, occurrence{t.term, posting{int32(doc), frequency(offset + t.start)}})
		})
		offset += len(f.text)
	}
	length = min(max(length, min(len(all)-first, 1)), math.MaxUint16)
	// Until the length was known, the frequency held the offset in the text.
	for i, passages := first, passagesOf(length); i < len(all); i++ {
		if passages == 1 {
			all[i].frequency = once
		} else {
			all[i].frequency = inPassage(int(all[i].frequency) * passages / offset)
		}
	}
	for _, t := range append(labelsOf(n), w.memoryLabels(n)...) {
		all = append(all, occurrence{t, posting{int32(doc), once}})
	}
	return all, length, err
}

// analyze appends a node's terms to w.occurrences, and returns its document.
func (w *writer) analyze(rec graph.NodeRecord, doc int, n *pb.Node) (d document, err error) {
	d = document{position: rec.Position, session: rec.Session, time: stored.Time(n), nodeType: n.Type}
	d.speaker = speakerHash(w.analyzer.name(nameOf(n)))
	if w.occurrences, d.length, err = w.terms(w.occurrences, doc, n); err != nil {
		return d, err
	}
	if n.Type == sessionType {
		d.session = d.position
	}
	if n.Type == toolType {
		response, _, err := w.tx.View.NodeByID(n.GetToolInvocation().GetResponseId())
		d.actor = response.Position
		return d, err
	}
	if !w.hasAgents || !isTurn(n.Type) {
		return d, nil
	}
	agents, err := agentsOf(w.tx.View, rec.Position)
	if len(agents) == 1 {
		d.actor = agents[0]
	} else if len(agents) > 1 {
		d.actor = severalAgents
	}
	return d, err
}

// count adds a document to the statistics, or with by = -1 subtracts it.
func (x *index) count(d document, by int) {
	x.texts += uint64(by * min(d.length, 1))
	x.length += uint64(by * d.length)
	if d.nodeType == sessionType {
		x.sessions += uint64(by)
	}
}

// An occurrence is one token of a document.
type occurrence struct {
	term term
	posting
}

// add indexes new nodes as a new segment.
func (w *writer) add(created []*store.NodeVersion) error {
	if len(created) == 0 {
		return nil
	}
	size := 0
	for _, v := range created {
		size += len(v.Wire)
	}
	w.occurrences = slices.Grow(w.occurrences[:0], size/6)
	docs := make([]document, len(created))
	for i, v := range created {
		_, n, err := w.countNames(derived.Change{New: v})
		if err == nil {
			docs[i], err = w.analyze(v.NodeRecord, i, n)
		}
		if err != nil {
			return fmt.Errorf("node at position %d: %w", v.Position, err)
		}
		w.count(docs[i], 1)
	}
	w.sortOccurrences()
	s, err := w.writeSegment(docs, invert(w.occurrences))
	if err != nil {
		return err
	}
	w.segments = append(w.segments, s)
	return nil
}

// sortOccurrences sorts by term, and keeps the order of documents. A radix sort of the high bits reads memory in order,
// where a hash table of the terms would miss the CPU's cache for most tokens.
func (w *writer) sortOccurrences() {
	const sortedBits, fewOccurrences = 24, 48
	w.spare = slices.Grow(w.spare[:0], len(w.occurrences))[:len(w.occurrences)]
	w.occurrences, w.spare = radixSort(w.occurrences, w.spare, 64-sortedBits, 64)
	for rest := w.occurrences; len(rest) > 0; {
		n, mixed := 1, false
		for ; n < len(rest) && (rest[n].term^rest[0].term)>>(64-sortedBits) == 0; n++ {
			mixed = mixed || rest[n].term != rest[0].term
		}
		if mixed && n > fewOccurrences { // words with one beginning
			sorted, _ := radixSort(rest[:n], w.spare[:n], 64-8*termBytes, 64-sortedBits)
			copy(rest, sorted)
		} else if mixed {
			slices.SortStableFunc(rest[:n], func(a, b occurrence) int { return cmp.Compare(a.term, b.term) })
		}
		rest = rest[n:]
	}
}

// radixSort sorts stably by the bits [from, to) of the terms. It returns the two buffers, the sorted one first.
func radixSort(sorted, spare []occurrence, from, to int) (_, _ []occurrence) {
	for shift := from; shift < to; shift += 8 {
		var next [256]int
		for _, o := range sorted {
			next[byte(o.term>>shift)]++
		}
		start := 0
		for digit, count := range next {
			next[digit], start = start, start+count
		}
		for _, o := range sorted {
			digit := byte(o.term >> shift)
			spare[next[digit]] = o
			next[digit]++
		}
		sorted, spare = spare, sorted
	}
	return sorted, spare
}

// invert turns sorted occurrences into encoded lists.
func invert(occurrences []occurrence) []byte {
	lists := make([]byte, 0, 3*len(occurrences))
	var postings []posting
	var l list
	for i, o := range occurrences {
		if last := len(postings) - 1; last >= 0 && postings[last].doc == o.doc {
			postings[last].frequency = postings[last].frequency.plus(o.frequency)
		} else {
			postings = append(postings, o.posting)
		}
		if i+1 == len(occurrences) || occurrences[i+1].term != o.term {
			l = encodeList(o.term, postings, l.data)
			lists, postings = l.appendTo(lists), postings[:0]
		}
	}
	return lists
}

package search

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Limits of a request.
const (
	MaxQueryBytes = 64 << 10
	MaxLimit      = 100
	DefaultLimit  = 10
	// MaxOffset is the number of results after which paging ends.
	MaxOffset = 10_000
	// maxMetadataFilters is the number of entries that a session can have.
	maxMetadataFilters = 64
)

// Validate refuses a request that breaks a limit, or whose filters no node could match.
func Validate(req *pb.SearchRequest) error {
	switch {
	case len(req.GetQ()) > MaxQueryBytes:
		return graph.Invalidf("q", "is %d bytes, at most %d", len(req.GetQ()), MaxQueryBytes)
	case req.GetLimit() < 0 || req.GetLimit() > MaxLimit:
		return graph.Invalidf("limit", "must be 0 to %d, got %d", MaxLimit, req.GetLimit())
	case len(req.GetSessionMetadata()) > maxMetadataFilters:
		return graph.Invalidf("session_metadata", "has %d entries, at most %d", len(req.GetSessionMetadata()), maxMetadataFilters)
	case slices.Contains(req.GetTags(), ""):
		return graph.Invalidf("tags", "has an empty tag")
	case !slices.Contains([]string{"", "pending", "running", "success", "failed"}, strings.ToLower(req.GetStatus())):
		return graph.Invalidf("status", "must be pending, running, success or failed")
	case req.GetOrderBy() != "" && req.OrderBy != "relevance" && !byTime(req.OrderBy):
		return graph.Invalidf("order_by", "must be relevance, %s or %s", newestFirst, oldestFirst)
	}
	names := []field{{"session_id", req.GetSessionId()}, {"model", req.GetModel()}, {"agent", req.GetAgent()}}
	for _, f := range append(names, callLabels(req.GetEnvironment(), req.GetRelease(), req.GetTags())...) {
		if len(f.text) > graph.MaxNameBytes {
			return graph.Invalidf(f.name, "is %d bytes, at most %d", len(f.text), graph.MaxNameBytes)
		}
	}
	for _, t := range req.GetTypes() {
		if len(stored.KindOf(t).Searched) == 0 {
			return graph.Invalidf("types", "%v has no text to search; choose from %v", t, searchable())
		}
	}
	_, err := selectionOf(req)
	return err
}

// selectionOf returns the filters of a request. It converts the fields that a search defines differently from other
// calls: `before` is inclusive, and a label that must be absent becomes a filter for the empty value.
func selectionOf(req *pb.SearchRequest) (*selection.Selection, error) {
	selected, err := selection.Of(req)
	if err != nil {
		return nil, err
	}
	if req.GetBefore() != nil {
		selected.Time.To++
	}
	labels := &selected.Labels
	for _, name := range req.GetWithoutLabels() {
		switch {
		case name == "environment" && labels.Environment == nil:
			labels.Environment = new("")
		case name == "release" && labels.Release == nil:
			labels.Release = new("")
		case name == "tags" && len(labels.Tags) == 0:
			labels.Tags = []string{""}
		default:
			return nil, graph.Invalidf("without_labels", "%.64q must be environment, release or tags, and have no other filter", name)
		}
	}
	return selected, nil
}

// filter decides from the index alone which documents can be hits. Phrases are checked later, in the text.
type filter struct {
	*index
	types [256]bool
	// required holds, for each condition, the terms of which a document must have one. No document meets a nil
	// condition. A document must have none of the terms in excluded.
	required [][]*postings
	excluded []*postings
	// tests are the conditions that need the document's page, so they run only for a document that scores high enough.
	tests []func(document) (bool, error)
	// masks caches, for each segment, how many conditions of required each document meets.
	masks map[int][]uint8
	// lookup compares masked session metadata.
	lookup *subject.Lookup
	// owners, if not nil, includes every session and memory that passes the filter by metadata.
	owners map[graph.Position]bool
}

// maxConditions bounds the terms that are required or excluded through the index. Further words of phrases are checked
// only in the text.
const maxConditions = 32

func newFilter(x *index, view graph.View, req *pb.SearchRequest, q *query) (*filter, error) {
	selected, err := selectionOf(req)
	if err != nil {
		return nil, err
	}
	f := &filter{index: x, masks: map[int][]uint8{}, lookup: &subject.Lookup{}}
	f.lookup.Digester = subject.Digester{Key: x.tx.Secret, Tenant: x.tx.Tenant}
	for _, t := range searchable() {
		isGroupType := t == sessionType && req.GroupBySession
		if len(req.Types) == 0 {
			f.types[t] = !stored.KindOf(t).SearchedOnRequest || isGroupType
		} else {
			f.types[t] = slices.Contains(req.Types, t)
		}
	}
	var conditions []word
	for _, l := range []field{{"session", req.SessionId}, {"model", req.Model}, {"status", strings.ToLower(req.Status)}} {
		if l.text != "" {
			conditions = append(conditions, word{token: token{term: label(l.name, l.text)}})
		}
	}
	labels := len(conditions)
	for _, t := range q.bigrams {
		conditions = append(conditions, word{token: token{term: t}})
	}
	for _, w := range slices.Concat(q.required...) {
		if w.character {
			continue
		}
		isFirstWord := len(conditions) == labels
		if !w.stop || isFirstWord || q.words[0].stop {
			conditions = append(conditions, w)
		}
	}
	for _, w := range conditions[:min(len(conditions), maxConditions)] {
		either, err := x.postingsOfWord(w)
		if err != nil {
			return nil, err
		}
		f.required = append(f.required, either)
	}
	for _, p := range q.excluded[:min(len(q.excluded), maxConditions)] {
		if len(p) == 1 {
			whole, err := x.postingsOf(p[0].term)
			if err != nil {
				return nil, err
			}
			f.excluded = append(f.excluded, whole)
		}
	}
	f.hideDeleted()
	if req.After != nil || req.Before != nil {
		f.test(func(d document) bool { return selected.Time.Contains(d.time) })
	}
	if req.GroupBySession {
		f.test(func(d document) bool { return d.session != 0 })
	}
	if err := f.restrictSessions(view, selected.Metadata); err != nil {
		return nil, err
	}
	if err := f.restrictCalls(view, req, selected.Labels); err != nil {
		return nil, err
	}
	if err := f.hideExtraction(view, req); err != nil {
		return nil, err
	}
	return f, f.restrictAgent(view, req.Agent)
}

// requiring returns the filter with further conditions.
func (f *filter) requiring(conditions ...[]*postings) *filter {
	narrowed := *f
	narrowed.required, narrowed.masks = slices.Concat(f.required, conditions), map[int][]uint8{}
	return &narrowed
}

func (f *filter) test(ok func(document) bool) {
	f.tests = append(f.tests, func(d document) (bool, error) { return ok(d), nil })
}

// hideDeleted leaves out the nodes under a tombstone, which the index has until they are swept.
func (f *filter) hideDeleted() {
	hidden := map[graph.Position]bool{}
	for _, d := range f.tx.Tombstones {
		hidden[d.Position] = true
	}
	if len(hidden) > 0 {
		f.test(func(d document) bool { return !hidden[d.position] && !hidden[d.session] })
	}
}

// selectsMemories reports whether a filter names only a user.
func selectsMemories(m selection.Metadata) bool { return len(m) == 1 && m[subject.User] != "" }

// restrictSessions keeps the documents of the sessions with some metadata. If the metadata names only a user, it also
// keeps that user's memories. The index knows neither absent keys nor the originals of masked values, so it only
// supplies candidates. A candidate is read when one of its documents scores high enough.
func (f *filter) restrictSessions(view graph.View, metadata selection.Metadata) error {
	if len(metadata) == 0 {
		return nil
	}
	withMemories := selectsMemories(metadata)
	owner := func(d document) graph.Position {
		if withMemories && d.nodeType == stored.MemoryType {
			return d.position
		}
		return d.session
	}
	restrictTo := func(candidates map[graph.Position]bool) {
		if len(candidates) == 0 {
			f.required = append(f.required, nil)
		}
		if f.owners == nil || len(candidates) < len(f.owners) {
			f.owners = candidates
		}
		f.test(func(d document) bool { return candidates[owner(d)] })
	}
	if excludesUsers(metadata) && !f.unrestricted {
		candidates, err := f.sessionsWithoutUser()
		if err != nil {
			return err
		}
		if candidates != nil {
			restrictTo(candidates)
		}
	}
	for filterKey, value := range metadata {
		if value == "" {
			continue
		}
		var labels []term
		for _, key := range subject.Keys(filterKey) {
			labels = append(labels, label("metadata", key, value), label("masked", key))
		}
		if withMemories {
			labels = append(labels, f.entryLabels(filterKey, value)...)
		}
		candidates, err := f.positionsWith(labels)
		if err != nil {
			return err
		}
		restrictTo(candidates)
	}
	scope := selection.NewScope(view, f.lookup, metadata)
	f.tests = append(f.tests, func(d document) (bool, error) { return scope.Contains(owner(d)) })
	return nil
}

// positionsWith returns the nodes that have any of the labels.
func (f *filter) positionsWith(labels []term) (map[graph.Position]bool, error) {
	found := map[graph.Position]bool{}
	for _, t := range labels {
		labeled, err := f.postingsOf(t)
		if err != nil {
			return nil, err
		}
		for i, l := range labeled.lists {
			for _, p := range l.decode(nil) {
				d, err := f.document(ref{i, int(p.doc)})
				if err != nil {
					return nil, err
				}
				found[d.position] = true
			}
		}
	}
	return found, nil
}

// hideExtraction leaves out the replies of the extraction model, which no user saw, unless the request selects their
// agent or service, or its query is an id.
func (f *filter) hideExtraction(view graph.View, req *pb.SearchRequest) error {
	isSelected := req.Agent != "" || req.GetService() == stored.ExtractionService
	if isSelected || !f.types[responseType] {
		return nil
	}
	agents, err := agentsNamed(view, stored.ExtractionService)
	if err != nil || len(agents) == 0 {
		return err
	}
	named, _, err := idSignal(view, f.tx, req.Q)
	if len(named) == 0 {
		f.test(func(d document) bool { return d.nodeType != responseType || !agents[d.actor] })
	}
	return err
}

func agentsNamed(view graph.View, name string) (map[graph.Position]bool, error) {
	agents := map[graph.Position]bool{}
	for e, err := range view.Walk(graph.Walk{Type: agentType, Attribute: &graph.Attribute{Key: "name", Value: name}}) {
		if err != nil {
			return nil, err
		}
		agents[e.Position] = true
	}
	return agents, nil
}

func (f *filter) restrictAgent(view graph.View, nameOrID string) error {
	if nameOrID == "" {
		return nil
	}
	agents, err := agentsNamed(view, nameOrID)
	if err != nil {
		return err
	}
	rec, ok, err := view.NodeByID(nameOrID)
	if ok && rec.Session == 0 {
		agents[rec.Position] = true
	}
	if len(agents) == 0 {
		f.required = append(f.required, nil)
	}
	f.tests = append(f.tests, func(d document) (bool, error) { return f.handledBy(d, agents) })
	return err
}

// handledBy reports whether one of the agents handled a node, or the response that invoked it.
func (x *index) handledBy(d document, agents map[graph.Position]bool) (bool, error) {
	if len(agents) == 0 {
		return false, nil
	}
	if d.nodeType == toolType {
		r, found, err := x.find(d.actor)
		if err != nil || !found {
			return false, err
		}
		if d, err = x.document(r); err != nil {
			return false, err
		}
	}
	if d.actor != severalAgents {
		return agents[d.actor], nil
	}
	all, err := agentsOf(x.tx.View, d.position)
	return slices.ContainsFunc(all, func(at graph.Position) bool { return agents[at] }), err
}

// admitsAny reports whether a segment has a document for each required condition.
func (f *filter) admitsAny(segment int) bool {
	return !slices.ContainsFunc(f.required, func(either []*postings) bool {
		return !slices.ContainsFunc(either, func(p *postings) bool { return p.lists[segment].docs > 0 })
	})
}

// admitsTypeIn reports whether a segment, whose head is loaded, has a document of a wanted type.
func (f *filter) admitsTypeIn(s *segment) bool {
	for doc := range int(s.docs) {
		if f.types[s.nodeType(doc)] {
			return true
		}
	}
	return false
}

// mask returns, for each document of a segment, how many required conditions it meets before the first that it fails.
// An excluded document has math.MaxUint8.
func (f *filter) mask(segment int) []uint8 {
	mask := f.masks[segment]
	if mask != nil {
		return mask
	}
	mask = make([]uint8, f.segments[segment].docs)
	var buffer []posting
	for met, either := range f.required {
		for _, p := range either {
			buffer = p.lists[segment].decode(buffer[:0])
			for _, p := range buffer {
				if mask[p.doc] == uint8(met) {
					mask[p.doc]++
				}
			}
		}
	}
	for _, p := range f.excluded {
		buffer = p.lists[segment].decode(buffer[:0])
		for _, p := range buffer {
			mask[p.doc] = math.MaxUint8
		}
	}
	f.masks[segment] = mask
	return mask
}

// admits reports whether a document passes the filter and the optional test extra. The head of the document's segment
// must be loaded.
func (f *filter) admits(r ref, extra func(document) bool) (bool, error) {
	if !f.types[f.segments[r.segment].nodeType(r.doc)] {
		return false, nil
	}
	if len(f.required)+len(f.excluded) > 0 && int(f.mask(r.segment)[r.doc]) != len(f.required) {
		return false, nil
	}
	if len(f.tests) == 0 && extra == nil {
		return true, nil
	}
	d, err := f.document(r)
	ok := err == nil && (extra == nil || extra(d))
	for i := 0; ok && i < len(f.tests); i++ {
		ok, err = f.tests[i](d)
	}
	return ok && err == nil, err
}

// A speaker is a name that occurs in a query and belongs to some messages or agents.
type speaker struct {
	name   term
	agents map[graph.Position]bool
	// mentions are the ranges of the query that have the name.
	mentions [][2]int
}

// Names are looked for in the first maxNamedParts parts of a query, and have at most maxNameParts.
const (
	maxNamedParts = 64
	maxNameParts  = 4
	// With fewer than maxListedNames, one scan of all names replaces a seek for each sequence of words.
	maxListedNames = 64
)

// speakerOf returns the speaker that a query names, or nil if the query names no speaker or several.
func (x *index) speakerOf(q *query) (found *speaker, err error) {
	listed := map[term]bool{}
	rows := 0
	err = x.tx.Scan(derived.Range{Kind: kindName}, func(key, _ []byte) (bool, error) {
		listed[term(binary.BigEndian.Uint64(key))] = true
		rows++
		return rows < maxListedNames, nil
	})
	if err != nil || rows == 0 {
		return nil, err
	}
	mayExist := func(name term) bool { return rows == maxListedNames || listed[name] } // a full list may lack it
	parts := q.parts[:min(len(q.parts), maxNamedParts)]
	for len(parts) > 0 {
		s, length, err := x.longestName(parts[:min(len(parts), maxNameParts)], mayExist)
		namesTwo := s != nil && found != nil && s.name != found.name
		if err != nil || namesTwo {
			return nil, err
		}
		if s != nil {
			if found != nil {
				s.mentions = append(s.mentions, found.mentions...)
			}
			found = s
		}
		parts = parts[max(length, 1):]
	}
	return found, nil
}

func (x *index) longestName(parts []token, mayExist func(term) bool) (longest *speaker, length int, err error) {
	var name term
	for i, part := range parts {
		name = nameTerm(name, part.term)
		if i == 0 && part.stop || !mayExist(name) {
			continue
		}
		s := &speaker{name: name, agents: map[graph.Position]bool{}, mentions: [][2]int{{parts[0].start, part.end}}}
		err := x.tx.Scan(derived.Range{Kind: kindName, Prefix: nameKey{name: name}.bytes()[:8]}, func(key, _ []byte) (bool, error) {
			if agent := graph.Position(binary.BigEndian.Uint64(key[8:])); agent != 0 {
				s.agents[agent] = true
			}
			longest, length = s, i+1
			return true, nil
		})
		if err != nil {
			return nil, 0, err
		}
	}
	return longest, length, nil
}

// mentionedBy reports whether a word of the query is part of the name.
func (s *speaker) mentionedBy(w word) bool {
	return s != nil && slices.ContainsFunc(s.mentions, func(m [2]int) bool { return m[0] <= w.start && w.end <= m[1] })
}

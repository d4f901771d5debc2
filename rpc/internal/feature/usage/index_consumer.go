package usage

// This file applies the changes of the graph to the rows. A new call stores its contribution and adds it to the hour of its
// session, which in turn changes the rollups and the terms.

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Name is the name of the consumer.
const Name = "usage"

// maxMetadataKeys bounds the rollups that one call updates.
const maxMetadataKeys = 8

// userKey is the session metadata key that has rollups without being configured.
const userKey = "user_id"

// CheckMetadataKeys validates the argument of Consumer.
func CheckMetadataKeys(keys []string) error {
	if len(keys) > maxMetadataKeys || slices.ContainsFunc(keys, func(k string) bool { return k == "" || len(k) > graph.MaxNameBytes }) {
		return fmt.Errorf("usage metadata keys must be at most %d keys of 1 to %d bytes", maxMetadataKeys, graph.MaxNameBytes)
	}
	return nil
}

// Consumer returns the consumer that keeps the rows. metadataKeys are the session metadata keys that get rollups of their
// own, besides user_id; another set rebuilds the rows.
func Consumer(metadataKeys []string) derived.Consumer {
	keys := slices.Compact(slices.Sorted(slices.Values(append([]string{userKey}, metadataKeys...))))
	layout := []byte{format}
	for _, key := range keys {
		layout = appendText(layout, key)
	}
	sum := sha256.Sum256(layout)
	return derived.Consumer{
		Name: Name, FirstKind: kindContribution, LastKind: kindTraceHour, Version: binary.BigEndian.Uint64(sum[:]) | 1,
		Apply: func(tx *derived.Tx, changes []derived.Change) error {
			return applyWithRemnants(tx, changes, func(view graph.View) *step {
				return &step{
					deriver: newDeriver(view), tx: tx, keys: keys, changed: make(map[graph.Position]bool, len(changes)),
					headers: map[graph.Position]*header{}, hours: deltas{}, rollups: deltas{}, stale: map[scoreTarget]bool{},
					staleTraces: map[traceKey]bool{}, unranked: sessionChanges{}, inputs: newStaleInputs(),
					grouped: map[byte][]derived.Row{},
				}
			})
		},
		Refresh: refreshRanks,
	}
}

// deltas are pending additions to rows. A key is the kind and then the key of the row.
type deltas map[string]*totals

func (d deltas) at(key []byte) *totals {
	t := d[string(key)]
	if t == nil {
		t = &totals{}
		d[string(key)] = t
	}
	return t
}

// A step applies one list of changes: contributions change the hours of their sessions, and those change rollups and terms.
// Errors collect in err, and discard the step.
type step struct {
	*deriver
	tx             *derived.Tx
	keys           []string
	changed        map[graph.Position]bool
	headers        map[graph.Position]*header
	hours, rollups deltas
	// grouped holds the pending changes to grouped rows, by kind.
	grouped map[byte][]derived.Row
	// stale holds the targets whose scores must be derived again.
	stale map[scoreTarget]bool
	// staleTraces holds the traces whose rows must be derived again.
	staleTraces map[traceKey]bool
	unranked    sessionChanges
	inputs      staleInputs
	decoded     cellCache
	key         []byte // scratch
}

// ok records an error, and reports whether the step has had no error so far.
func (s *step) ok(err error) bool {
	s.err = cmp.Or(s.err, err)
	return s.err == nil
}

func (s *step) run(changes []derived.Change) error {
	s.apply(changes)
	return cmp.Or(s.err, s.analyzer.Err())
}

func (s *step) apply(changes []derived.Change) {
	for _, c := range changes {
		s.changed[c.Position] = true
		if c.New == nil {
			s.removed[c.Position] = true
		}
	}
	for _, session := range s.staleHeaders(changes) {
		s.setHeader(session, s.deriveHeader(session))
	}
	for _, c := range changes {
		s.track(c.Old, false)
		s.track(c.New, true)
		s.trackAnswer(c.Old)
		s.trackAnswer(c.New)
		s.countSpan(c.Old, -1)
		s.countSpan(c.New, 1)
		if c.Old == nil {
			s.addMember(c.New)
		} else {
			s.applyMember(c)
		}
	}
	s.refreshScores()
	s.refreshInputs(changes)
	s.flushHours()
	for _, c := range changes {
		if c.New == nil && c.Old.Type == sessionType { // last, when it has the fewest rows left
			s.setHeader(c.Position, s.emptyHeader())
		}
	}
	s.flush(s.rollups, nil)
	s.flushGroups()
	s.rankSessions()
	s.refreshTraces()
}

// applyMember applies an update or a removal.
func (s *step) applyMember(c derived.Change) {
	typ := c.Old.Type
	if hasContributions(typ) {
		if c.New == nil || c.New.Session != c.Old.Session {
			s.setContribution(c.Old.Session, c.Position, nil)
		}
		if c.New != nil {
			if n, err := c.New.Node(); s.ok(err) {
				s.setContribution(c.New.Session, c.Position, s.contribution(c.New.Session, c.Position, n))
			}
		}
	}
	s.refreshDependents(c.Position, typ)
}

// addMember is applyMember for a new node, which has no stored contribution. No stored contribution depends on it by an edge:
// an older node that gains an edge to it gets a change of its own.
func (s *step) addMember(v *store.NodeVersion) {
	if !hasContributions(v.Type) {
		return
	}
	n, err := v.Node()
	if !s.ok(err) {
		return
	}
	if value := s.contribution(v.Session, v.Position, n); value != nil {
		s.countContribution(v.Session, v.Position, value, 1)
		s.tx.Insert(kindContribution, nodeKey(v.Session, v.Position), value)
	}
}

// refreshDependents rederives the contributions that take a part of their cell from a node. It adds no contribution: a node without one
// gets its own change, or is under a tombstone.
func (s *step) refreshDependents(at graph.Position, typ pb.NodeType) {
	w := graph.EdgeWalk{Node: at, Type: invokes}
	if typ == promptType {
		w.Type, w.Incoming = respondsTo, true
	} else if typ != responseType {
		return
	}
	for e, err := range s.view.Edges(w) {
		if !s.ok(err) {
			return
		}
		if other := otherEnd(e, w); !s.changed[other] {
			s.refresh(other)
		}
	}
}

// refresh rederives the contribution of a node, if it has one, and the contributions of its dependents.
func (s *step) refresh(at graph.Position) {
	n, session := s.node(at)
	if n == nil {
		return
	}
	if old, err := s.tx.Get(kindContribution, nodeKey(session, at)); s.ok(err) && old != nil {
		s.setContribution(session, at, s.contribution(session, at, n))
	}
	s.markScores(session, n)
	s.refreshDependents(at, n.Type)
}

// setContribution replaces the contribution of a node; nil removes it.
func (s *step) setContribution(session, node graph.Position, value []byte) {
	key := nodeKey(session, node)
	old, err := s.tx.Get(kindContribution, key)
	if !s.ok(err) || bytes.Equal(old, value) {
		return
	}
	s.countContribution(session, node, old, -1)
	s.countContribution(session, node, value, 1)
	s.put(kindContribution, key, value)
}

func (s *step) countContribution(session, node graph.Position, value []byte, sign int64) {
	e := entry{session: session, node: node}
	if value == nil || !s.ok(e.decode(value, &s.decoded)) {
		return
	}
	s.key = appendOrdered(append(s.key[:0], kindSessionHour), int64(session))
	s.key = e.cell.append(appendOrdered(s.key, bucketOf(e.time, hour)))
	s.hours.at(s.key).add(&e.totals, sign)
	if e.class() == callClass {
		s.unranked.mark(session).at(s.key[1:]).add(&e.totals, sign)
	}
	s.indexEntry(&e, value, sign > 0)
	s.countCallMetadata(&e, sign)
	s.countInTrace(&e, sign)
}

func (s *step) flushHours() {
	s.flush(s.hours, func(key []byte, before, after *totals) {
		d := decoder{rest: key}
		s.spread(s.header(graph.Position(d.ordered())), key, before, after)
	})
}

// flush adds deltas to their rows, deletes the rows that reach zero, and calls changed, if not nil, for each.
func (s *step) flush(pending deltas, changed func(key []byte, before, after *totals)) {
	var before totals
	for _, name := range slices.Sorted(maps.Keys(pending)) {
		kind, key := name[0], []byte(name[1:])
		after := pending[name]
		if after.isZero() {
			continue
		}
		value, err := getRow(s.tx, kind, key)
		if !s.ok(err) || !s.ok(before.decode(value)) {
			return
		}
		after.add(&before, 1)
		if after.isZero() {
			s.put(kind, key, nil)
		} else {
			s.put(kind, key, after.append(nil))
		}
		if changed != nil {
			changed(key, &before, after)
		}
	}
}

// spread passes the change of one hour of a session on to the rollups and the terms. A term counts the hour rows that
// have it, so most calls change no term.
func (s *step) spread(h *header, key []byte, before, after *totals) {
	d := decoder{rest: key}
	place, hourBucket, c := graph.Place{Position: graph.Position(d.ordered()), Time: h.started}, d.ordered(), d.cell()
	dayBucket := bucketOf(hourBucket, day/hour)
	s.ok(d.err)
	roll := func(kind byte, bucket int64, name, value string) {
		for p := range numProjections {
			if p == withOutcomes && name != "" {
				continue
			}
			s.key = appendOrdered(appendRollup(append(s.key[:0], kind), p, name), bucket)
			s.key = append(c.project(p).append(s.key), value...)
			t := s.rollups.at(s.key)
			t.add(after, 1)
			t.add(before, -1)
		}
	}
	roll(kindHour, hourBucket, "", "")
	roll(kindDay, dayBucket, "", "")
	for i, name := range s.keys {
		roll(kindHour, hourBucket, name, h.values[i])
		roll(kindDay, dayBucket, name, h.values[i])
	}
	// appears returns 1 if a counter has risen from zero, -1 if it has fallen to zero, and otherwise 0.
	appears := func(counter int) int64 { return min(after.counters[counter], 1) - min(before.counters[counter], 1) }
	if n := appears(count); n != 0 {
		s.countTerms(place, n, append(c.terms(), dayTerm(dayBucket))...)
	}
	if n := appears(failures); n != 0 && c.kind != otherFailure && !c.isClientAside() {
		s.countTerms(place, n, failureTerm)
	}
}

// terms returns the terms of a session that has a cell.
func (c *cell) terms() []term {
	if c.score != "" && isShortLabel(c.label) {
		return []term{scoreTerm(c.score), labelTerm(c.score, c.label)}
	}
	if c.score != "" {
		return []term{scoreTerm(c.score)}
	}
	if c.isClientAside() { // the labels that it lacks say nothing about its session
		return []term{modelTerm(c.model), agentTerm(c.agent), environmentTerm(c.environment)}
	}
	template := templateTerm(c.template)
	if c.prompt.name != "" {
		template = promptTerm(c.prompt.name)
	}
	terms := []term{modelTerm(c.model), toolTerm(c.tool), agentTerm(c.agent), template}
	if c.kind == otherFailure {
		terms = []term{otherFailureTerm}
	}
	// An empty label selects the calls without it. A failed span may lack a label that the calls of its trace have.
	if c.kind != otherFailure || c.environment != "" {
		terms = append(terms, environmentTerm(c.environment))
	}
	if c.kind != otherFailure || c.release != "" {
		terms = append(terms, releaseTerm(c.release))
	}
	if c.service != "" {
		terms = append(terms, serviceTerm(c.service))
	}
	for _, tag := range c.tagList() {
		terms = append(terms, tagTerm(tag))
	}
	return terms
}

func (s *step) countTerms(place graph.Place, n int64, terms ...term) {
	for _, t := range terms {
		s.key = appendPlace(append(append(s.key[:0], kindTerm), t...), place)
		s.rollups.at(s.key).counters[count] += n
	}
}

package search

// This file makes the checks that need a node's text, and bounds the reading of nodes that fail them.

import (
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// maxRejected bounds the nodes that a page reads and rejects, beyond those of earlier pages. A long node counts
	// once more for every bytesPerRead of its text.
	maxRejected  = 1000
	bytesPerRead = 16 << 10
)

func readCost(fields []field) int {
	size := 0
	for _, f := range fields {
		size += len(f.text)
	}
	return 1 + size/bytesPerRead
}

func (s *searcher) node(at graph.Position) (*pb.Node, bool, error) {
	rec, ok, err := s.view.NodeAt(at)
	if err != nil || !ok {
		return nil, false, err
	}
	n, err := graph.Present(s.view, rec)
	return n, err == nil, err
}

// readTexts returns a node with its texts, or nil if it is gone or Options.Accept refuses it.
func (s *searcher) readTexts(at graph.Position) (*pb.Node, []field, error) {
	n, ok, err := s.node(at)
	if !ok {
		return nil, nil, err
	}
	if s.options.Accept != nil && !s.options.Accept(n) {
		return nil, nil, nil
	}
	fields, err := fieldsOf(s.view, n)
	return n, fields, err
}

// read loads a candidate's node, and reports in ok whether the node passes the checks that the index cannot make. If
// there are no such checks, it loads the node only if wanted is set.
func (s *searcher) read(c *candidate, wanted bool) (n *pb.Node, fields []field, ok bool, err error) {
	q := s.query
	checks := len(q.required) + len(q.excluded) + len(s.prefixes) + len(s.requiredLiterals)
	if !wanted && s.options.Accept == nil && checks == 0 {
		return nil, nil, true, nil
	}
	n, fields, err = s.readTexts(c.position)
	if n == nil || err != nil {
		return nil, nil, false, err
	}
	hasPhrase := func(p phrase) bool {
		if slices.ContainsFunc(fields, func(f field) bool { return s.ctx.Err() == nil && p.in(s.analyzer, f.text) }) {
			return true
		}
		return p[0].prefix != nil && p[0].prefix.in(s.analyzer, fields)
	}
	lacksPhrase := func(p phrase) bool { return !hasPhrase(p) }
	passesPhrases := !slices.ContainsFunc(q.required, lacksPhrase) && !slices.ContainsFunc(q.excluded, hasPhrase)
	ok = passesPhrases && (c.signaled || s.confirms(c, fields))
	if !ok {
		s.rejected += readCost(fields)
	}
	return n, fields, ok, s.ctx.Err()
}

// confirms reports whether a text has what the index could only suggest: the prefixes, and the required literals.
func (s *searcher) confirms(c *candidate, fields []field) bool {
	if slices.ContainsFunc(s.requiredLiterals, func(l literal) bool { return !l.in(fields) }) {
		return false
	}
	if len(s.prefixes) == 0 || c.signals["words"] == 0 {
		return true
	}
	terms := sync.OnceValue(func() map[term]bool {
		all := map[term]bool{}
		for _, f := range fields {
			s.analyzer.allTerms(f.text, func(t token) { all[t.term] = true })
		}
		return all
	})
	hasWord := func(w word) bool {
		if !slices.Contains(s.prefixes, w.prefix) {
			return w.in(terms())
		}
		if w.prefix.in(s.analyzer, fields) {
			return true
		}
		return !w.prefix.starred && w.in(terms())
	}
	if byTime(s.request.OrderBy) {
		lacksPrefix := func(w word) bool { return slices.Contains(s.prefixes, w.prefix) && !hasWord(w) }
		return !slices.ContainsFunc(s.query.words, lacksPrefix)
	}
	return s.isListedByWholeWord(c.ref) || slices.ContainsFunc(s.query.words, hasWord)
}

// isListedByWholeWord reports whether the index shows that a document has a word of the query that is no prefix. That
// saves the analysis of its text.
func (s *searcher) isListedByWholeWord(r ref) bool {
	document := []posting{{doc: int32(r.doc)}}
	return slices.ContainsFunc(s.query.words, func(w word) bool {
		either := s.byWord[w.term]
		return w.prefix == nil && either != nil && either[0].lists[r.segment].only(document).docs > 0
	})
}

// atBound reports whether the page has reached its limit of rejected nodes.
func (s *searcher) atBound() bool {
	return s.options.Bounded && s.rejected >= int(s.options.From.Rejected)+maxRejected
}

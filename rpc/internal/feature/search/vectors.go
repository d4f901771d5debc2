package search

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// An Embedder gets the vector of a query from an endpoint. The vector needs to support Margins only if forRecall is
// set. It is nil, without an error, if the local model cannot embed the query.
type Embedder func(ctx context.Context, text string, forRecall bool) (QueryVector, error)

// ErrOverloaded is the error of an [Embedder] that is too busy to start a query soon.
var ErrOverloaded = errors.New("embedding model is overloaded")

// OverloadWarning is in the reply to a query that met [ErrOverloaded].
const OverloadWarning = "the local embedding model is overloaded: ranked by words only"

// Positions yields nodes, and stops after an error.
type Positions = iter.Seq2[graph.Position, error]

// A QueryVector is compared with the vectors of some nodes, or of all nodes if nodes is nil. The warnings say which
// nodes the comparison left out.
type QueryVector interface {
	// Scores returns the values of a search's signal.
	Scores(view *store.View, nodes Positions, admits func(graph.Position) (bool, error)) (s Scores, warnings []string, err error)
	// Margins returns how far each node with a vector is above the similarity that a recall needs. Equal vectors have
	// the margin 1.
	Margins(view *store.View, nodes Positions) (margins map[graph.Position]float64, warnings []string, err error)
}

// maxOwners is the number of sessions and memories beyond which a scan of all vectors is cheaper than look-ups.
const maxOwners = 2000

// textToEmbed returns what the endpoint may get of a text, or "".
func (r *Run) textToEmbed(text string, screened Screened) string {
	if screened.withheld {
		r.Warnings = append(r.Warnings, "a plugin did not let the query pass to the embedding model: ranked by words only")
		return ""
	}
	if screened.Masked != nil {
		text = string(new(analyzer).parse(*screened.Masked).withoutExclusions())
	}
	if r.service.Embed == nil || strings.TrimSpace(text) == "" {
		return ""
	}
	return text
}

// embed returns the vector of the run's query, or nil.
func (r *Run) embed(text string) QueryVector {
	text = r.textToEmbed(text, r.Screened)
	if text == "" {
		return nil
	}
	if text != r.embedded {
		r.embedded = text
		r.vector = r.requestVector(text)
	}
	return r.vector
}

// embedEarlier returns the vector of an earlier message, or nil. This node may have embedded it as the query of a recall.
func (r *Run) embedEarlier(q *Question) QueryVector {
	text := r.textToEmbed(q.asked, q.screened)
	if text == "" || r.embeddingFailed {
		return nil
	}
	if vector := r.service.recentVectors.get(r.Rows.Tenant, text); vector != nil {
		return vector
	}
	return r.requestVector(text)
}

// requestVector returns the vector of a screened text, or nil. The caller holds a slot of Service.Scanning, which is
// released while the endpoint answers.
func (r *Run) requestVector(text string) QueryVector {
	r.stopScanning()
	vector, err := r.embedInTime(text)
	r.embeddingFailed = err != nil
	if r.startScanning() != nil {
		return nil // the caller returns the context's error
	}
	embedder := "the embedding endpoint"
	if r.service.LocalProblem != nil {
		embedder = "the local embedding model"
	}
	if errors.Is(err, ErrOverloaded) {
		r.Warnings = append(r.Warnings, OverloadWarning)
	} else if r.WarnIfLate(err, embedder+" is too slow: ranked by words only") != nil {
		r.Warnings = append(r.Warnings, embedder+" is unavailable: ranked by words only")
	}
	if vector != nil && r.ForRecall {
		r.service.recentVectors.put(r.Rows.Tenant, text, vector)
	}
	return vector
}

// vectorView returns a view whose reads end with the searches.
func (r *Run) vectorView() *store.View {
	view := r.Rows.Snapshot.View(r.Rows.Tenant)
	view.Watch(r.ctx.Err)
	return view
}

// margins returns nil if the vector is nil.
func (r *Run) margins(vector QueryVector, nodes Positions) (map[graph.Position]float64, error) {
	if vector == nil {
		return nil, r.ctx.Err()
	}
	margins, warnings, err := vector.Margins(r.vectorView(), nodes)
	r.Warnings = append(r.Warnings, warnings...)
	return margins, err
}

const vectorName = "vector"

func (r *Run) vectorSignal(s *searcher) Signal {
	return Signal{Name: vectorName, Weight: 1, Scores: func(text string, admits func(graph.Position) (bool, error)) (Scores, error) {
		onlyPrompts := r.service.LocalProblem != nil && s.options.Memories == nil // the local model embeds no other turns
		nodes, err := s.vectorScope(onlyPrompts)
		if err != nil {
			return Scores{}, err
		}
		if onlyPrompts {
			if has, err := s.hasLocalVectors(r.vectorView(), nodes); err != nil || !has {
				return Scores{}, err
			}
			admits = s.orItsAnswer(admits)
		}
		vector := r.embed(text)
		if vector == nil {
			return Scores{}, r.ctx.Err()
		}
		scores, warnings, err := vector.Scores(r.vectorView(), nodes, admits)
		r.Warnings = append(r.Warnings, warnings...)
		if err == nil && r.ForRecall {
			r.similar, err = r.margins(vector, positionsOf(slices.Collect(maps.Keys(scores.Matches))))
		}
		return scores, err
	}}
}

// Similar reports whether a hit of a recall's last search is related to the query by its vector.
func (r *Run) Similar(at graph.Position) bool {
	margin, matched := r.similar[at]
	return matched && margin >= 0
}

func positionsOf(list []graph.Position) Positions {
	return func(yield func(graph.Position, error) bool) {
		for _, at := range list {
			if !yield(at, nil) {
				return
			}
		}
	}
}

// vectorScope returns the nodes that the filters by scope, session and metadata may admit, or nil for all.
func (s *searcher) vectorScope(onlyPrompts bool) (Positions, error) {
	owners := s.owners
	var members graph.Walk
	if onlyPrompts {
		members.Type = promptType
	}
	switch {
	case s.options.Memories != nil:
		return s.options.Memories.NewestFirst(), nil
	case s.request.SessionId != "":
		session, found, err := s.view.NodeByID(s.request.SessionId)
		if !found {
			return positionsOf(nil), err
		}
		owners = map[graph.Position]bool{session.Position: true}
	case owners == nil || len(owners) > maxOwners:
		return nil, nil
	}
	return func(yield func(graph.Position, error) bool) {
		for _, owner := range slices.Backward(slices.Sorted(maps.Keys(owners))) {
			r, found, err := s.find(owner)
			if err != nil {
				yield(owner, err)
				return
			}
			if found && s.segments[r.segment].nodeType(r.doc) == stored.MemoryType {
				if s.types[stored.MemoryType] && !yield(owner, nil) {
					return
				}
				continue
			}
			members.Session = owner
			for e, err := range s.view.Walk(members) {
				if err != nil {
					yield(e.Position, err)
					return
				}
				if isTurn(e.Type) && !yield(e.Position, nil) {
					return
				}
			}
		}
	}, nil
}

// VectorProblem returns why a recall cannot find a tenant's memories by meaning, or "". It tests the endpoint, and
// compares the endpoint's vector with the vectors of the oldest and the newest memories.
func (s *Service) VectorProblem(ctx context.Context, view *store.View) (string, error) {
	const sampled = 100
	if s.Embed == nil {
		return "no embedding endpoint is configured, so Recall finds a memory only by its words and misses most paraphrases: " +
			"set LOCAL_EMBEDDINGS=true, or set EMBEDDING_URL and EMBEDDING_MODEL", nil
	}
	if s.LocalProblem != nil {
		if problem := s.LocalProblem(ctx); problem != "" {
			return problem, nil
		}
		return s.LanguageProblem(ctx, view)
	}
	vector, err := s.Embed(ctx, "hello", false)
	if err != nil {
		return "the embedding endpoint is unavailable: ranked by words only", ctx.Err()
	}
	var sample []graph.Position
	for _, oldestFirst := range []bool{true, false} {
		limit := len(sample) + sampled
		for e, err := range view.Walk(graph.Walk{Type: stored.MemoryType, OldestFirst: oldestFirst}) {
			if err != nil {
				return "", err
			}
			if len(sample) == limit {
				break
			}
			sample = append(sample, e.Position)
		}
	}
	_, warnings, err := vector.Margins(view, positionsOf(sample))
	return strings.Join(warnings, "; "), err
}

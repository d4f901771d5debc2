package score

import (
	"maps"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/stats"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// falseAlarmRate bounds the probability that any source is marked although none matters.
const falseAlarmRate = 0.05

// sessionClusters sums values by session, because the answers of one session are not independent.
type sessionClusters map[graph.Position]stats.Cluster

func (s sessionClusters) add(session graph.Position, value float64) {
	cluster := s[session]
	cluster.Add(value, 1)
	s[session] = cluster
}

// sourceEvidence sums the shares of bad ratings: over all answers, and over the answers that were given each source.
type sourceEvidence struct {
	all      sessionClusters
	bySource map[*pb.ScoreSource]sessionClusters
}

func newSourceEvidence() sourceEvidence {
	return sourceEvidence{all: sessionClusters{}, bySource: map[*pb.ScoreSource]sessionClusters{}}
}

func (e sourceEvidence) of(source *pb.ScoreSource) sessionClusters {
	if e.bySource[source] == nil {
		e.bySource[source] = sessionClusters{}
	}
	return e.bySource[source]
}

// markBeyondChance tests the answers with each source against the others, with Bonferroni's correction. A source of a single
// session cannot be tested, and does not count.
func (e sourceEvidence) markBeyondChance() {
	var all stats.Sample
	for _, cluster := range e.all {
		all.Add(cluster)
	}
	maps.DeleteFunc(e.bySource, func(_ *pb.ScoreSource, sessions sessionClusters) bool { return len(sessions) < 2 })
	for source, sessions := range e.bySource {
		var with stats.Sample
		without := all
		for session, part := range sessions {
			whole := e.all[session]
			with.Add(part)
			without.Remove(whole)
			without.Add(whole.Minus(part))
		}
		source.BeyondChance = stats.Higher(with, without) < falseAlarmRate/float64(len(e.bySource))
	}
}

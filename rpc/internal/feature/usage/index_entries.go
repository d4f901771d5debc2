package usage

// This file indexes single contributions by time and by rank.

import "github.com/globalbusinessadvisors/llm-memory-graph/graph"

// A class is a part of the time index.
type class byte

const (
	callClass class = iota
	toolClass
	scoreClass
	otherFailureClass
)

func (c *cell) class() class {
	switch {
	case c.score != "":
		return scoreClass
	case c.tool != "":
		return toolClass
	case c.kind == otherFailure:
		return otherFailureClass
	}
	return callClass
}

// latencyRanking orders the calls of each day by latency. Each cause of cache misses names a ranking by lost tokens.
const latencyRanking = ""

func isRanked(cacheCause string) bool { return cacheCause != "" && cacheCause != "hit" }

func timeKey(c class, time int64) []byte { return appendOrdered([]byte{byte(c)}, time) }

func rankKey(ranking string, dayBucket int64) []byte {
	return appendOrdered(appendText(nil, ranking), dayBucket)
}

// An entry is a contribution with its node.
type entry struct {
	session, node graph.Position
	contribution
}

// latency returns the duration in milliseconds, or -1 if it was not stated.
func (f *contribution) latency() int64 {
	if len(f.durations) == 0 {
		return -1
	}
	return f.counters[durationSum]
}

// indexEntry adds or removes the index rows of a contribution. The key of each ends with the node.
func (s *step) indexEntry(e *entry, encoded []byte, add bool) {
	put := func(kind byte, prefix, value []byte) {
		if !add {
			value = nil
		}
		s.putOfNode(kind, appendOrdered(prefix, int64(e.node)), value)
	}
	rank := func(ranking string, by int64) {
		put(kindRank, appendOrdered(rankKey(ranking, bucketOf(e.time, day)), by), appendOrdered(nil, e.time))
	}
	withSession := append(sessionKey(e.session), encoded...)
	put(kindTime, timeKey(e.class(), e.time), withSession)
	isLoneTool := e.tool != "" && e.call == e.node
	if e.kind != chatCall || isLoneTool {
		put(kindSpanTime, spanTimeKey(e.session, e.time), []byte{1})
	}
	switch e.class() {
	case scoreClass:
		put(kindScore, nodeKey(e.session, e.call), encoded)
		put(kindScoreTime, scoreTimeKey(e.score, TimeOfScore, e.given), withSession)
		put(kindScoreTime, scoreTimeKey(e.score, TimeOfCall, e.time), withSession)
		s.inputs.mark(e.session, e.call)
	case callClass:
		rank(latencyRanking, e.latency())
		if isRanked(e.cacheCause) {
			rank(e.cacheCause, e.counters[lostTokens])
		}
	}
}

// lastPosition returns the position at the end of a key.
func lastPosition(key []byte) graph.Position {
	d := decoder{rest: key[max(0, len(key)-8):]}
	return graph.Position(d.ordered())
}

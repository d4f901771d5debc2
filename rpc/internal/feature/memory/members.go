package memory

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A group is the memories under one prefix of kindMember, in the order of a list.
type group struct {
	prefix []byte
	// head is the member that the last seek found, and 0 before the first. ended is true if it found none.
	head  graph.Position
	ended bool
}

// A join finds the memories that are in at least one group of each condition. It seeks in each condition to the next
// member of the others (a leapfrog join), so its cost depends on the smallest condition.
type join struct {
	rows       *derived.Reader
	reverse    bool
	conditions [][]*group
	// seeks counts the look-ups so far.
	seeks int
}

func (j *join) require(prefixes ...[]byte) {
	var either []*group
	for _, prefix := range prefixes {
		either = append(either, &group{prefix: prefix})
	}
	j.conditions = append(j.conditions, either)
}

// before reports whether position a comes before position b in the order of the join.
func (j *join) before(a, b graph.Position) bool {
	if j.reverse {
		return a > b
	}
	return a < b
}

// scan visits the members of a group from a position on, or from the start if that is 0.
func (j *join) scan(g *group, from graph.Position, visit func(graph.Position) (bool, error)) error {
	r := derived.Range{Kind: kindMember, Prefix: g.prefix, Reverse: j.reverse}
	if from != 0 && j.reverse {
		r.To = slices.Concat(g.prefix, number(uint64(from)+1))
	} else if from != 0 {
		r.From = slices.Concat(g.prefix, number(uint64(from)))
	}
	return j.rows.Scan(r, func(key, _ []byte) (bool, error) { return visit(positionOf(key)) })
}

// seek returns the first member of any of the groups from a position on, or 0.
func (j *join) seek(either []*group, from graph.Position) (first graph.Position, err error) {
	for _, g := range either {
		if !g.ended && (g.head == 0 || j.before(g.head, from)) {
			g.ended = true
			j.seeks++
			err := j.scan(g, from, func(at graph.Position) (bool, error) {
				g.head, g.ended = at, false
				return false, nil
			})
			if err != nil {
				return 0, err
			}
		}
		if !g.ended && (first == 0 || j.before(g.head, first)) {
			first = g.head
		}
	}
	return first, nil
}

// each visits the memories of the join from a position on, or from the start if that is 0, until visit returns false. If
// it has made maxPageRows seeks by then, it returns the position at which to continue.
func (j *join) each(from graph.Position, visit func(graph.Position) (bool, error)) (resume graph.Position, err error) {
	if len(j.conditions) == 1 && len(j.conditions[0]) == 1 {
		return 0, j.scan(j.conditions[0][0], from, visit)
	}
	for i, agreed := 0, 0; j.seeks < maxPageRows; i++ {
		at, err := j.seek(j.conditions[i%len(j.conditions)], from)
		if err != nil || at == 0 {
			return 0, err
		}
		if at != from {
			from, agreed = at, 0
		}
		agreed++
		if agreed < len(j.conditions) {
			continue
		}
		more, err := visit(at)
		isLastPosition := j.reverse && at == 1
		if err != nil || !more || isLastPosition {
			return 0, err
		}
		from, agreed = at+1, 0
		if j.reverse {
			from = at - 1
		}
	}
	return from, nil
}

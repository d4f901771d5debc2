package check

import (
	"cmp"
	"maps"
	"slices"
)

// sorted returns the keys of a map in order, so that results do not depend on map iteration.
func sorted[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// An edge is a dependency: its source precedes the transaction to.
type edge struct {
	to   int
	kind string
}

// precedence is the dependency graph of transactions, by index.
type precedence struct{ edges [][]edge }

func newPrecedence(n int) *precedence { return &precedence{edges: make([][]edge, n)} }

// add records that from precedes to.
func (p *precedence) add(from, to int, kind string) {
	if from != to {
		p.edges[from] = append(p.edges[from], edge{to, kind})
	}
}

// components returns the strongly connected components of two or more transactions, by Tarjan's algorithm ("Depth-first
// search and linear graph algorithms", 1972). It does not recurse, because a history may be one long path.
func (p *precedence) components() [][]int {
	n := len(p.edges)
	number := make([]int, n)
	low := make([]int, n)
	onStack := make([]bool, n)
	next := make([]int, n)
	var found [][]int
	var stack, path []int
	count := 0
	for root := range n {
		if number[root] != 0 {
			continue
		}
		path = append(path, root)
		for len(path) > 0 {
			v := path[len(path)-1]
			if number[v] == 0 {
				count++
				number[v], low[v] = count, count
				stack = append(stack, v)
				onStack[v] = true
			}
			if next[v] < len(p.edges[v]) {
				w := p.edges[v][next[v]].to
				next[v]++
				if number[w] == 0 {
					path = append(path, w)
				} else if onStack[w] {
					low[v] = min(low[v], number[w])
				}
				continue
			}
			path = path[:len(path)-1]
			if len(path) > 0 {
				parent := path[len(path)-1]
				low[parent] = min(low[parent], low[v])
			}
			if low[v] != number[v] {
				continue
			}
			at := slices.Index(stack, v)
			if len(stack)-at > 1 {
				found = append(found, slices.Sorted(slices.Values(stack[at:])))
			}
			for _, w := range stack[at:] {
				onStack[w] = false
			}
			stack = stack[:at]
		}
	}
	return found
}

// step is a transaction of a cycle, with the kind of its dependency to the next one.
type step struct {
	from int
	kind string
}

// maxStarts is from how many transactions of a component the search for a short cycle starts.
const maxStarts = 64

// shortCycle returns the shortest cycle through any of the first maxStarts transactions of a component.
func (p *precedence) shortCycle(component []int) []step {
	inside := make(map[int]bool, len(component))
	for _, v := range component {
		inside[v] = true
	}
	var best []step
	for _, start := range component[:min(len(component), maxStarts)] {
		if cycle := p.cycleThrough(start, inside); cycle != nil && (best == nil || len(cycle) < len(best)) {
			best = cycle
		}
	}
	return best
}

// cycleThrough returns the shortest cycle through a transaction, by breadth-first search.
func (p *precedence) cycleThrough(start int, inside map[int]bool) []step {
	parent := map[int]step{}
	queue := []int{start}
	for len(queue) > 0 {
		v := queue[0]
		queue = queue[1:]
		for _, e := range p.edges[v] {
			if _, seen := parent[e.to]; seen || !inside[e.to] {
				continue
			}
			parent[e.to] = step{v, e.kind}
			if e.to == start {
				return traceCycle(parent, start)
			}
			queue = append(queue, e.to)
		}
	}
	return nil
}

func traceCycle(parent map[int]step, start int) []step {
	var cycle []step
	for at := parent[start]; ; at = parent[at.from] {
		cycle = append(cycle, at)
		if at.from == start {
			slices.Reverse(cycle)
			return cycle
		}
	}
}

// sweep visits calls, which must be ordered by their start. Before each, it passes to completed the calls that have ended
// since the previous one began.
func sweep[C interface {
	Begin() int
	End() int
}](calls []C, completed, visit func(C)) {
	var open []C
	for _, c := range calls {
		var stillOpen []C
		for _, o := range open {
			if o.End() < c.Begin() {
				completed(o)
			} else {
				stillOpen = append(stillOpen, o)
			}
		}
		open = append(stillOpen, c)
		visit(c)
	}
}

package provenance

import (
	"iter"
	"slices"
)

// A response without a recorded context is assumed to have seen the conversation so far: its prompt, the prompts before
// it along FOLLOWS edges, their responses, and the tool invocations of those responses.

func needsInference(n *node) bool { return n.Type == responseType && !hasContext(n) }

// assumedSeen reports whether the response later is assumed to have seen the response earlier, which answers the same
// prompt or an earlier prompt. Two answers to one prompt are alternatives, unless the first left work to do or came
// from another agent.
func (r *reader) assumedSeen(earlier, later *node) bool {
	prompts := r.adjacent(later, respondsTo, outgoing)
	if !slices.ContainsFunc(r.adjacent(earlier, respondsTo, outgoing), func(p *node) bool { return slices.Contains(prompts, p) }) {
		return earlier != later && earlier.time <= later.time
	}
	if compareNodes(earlier, later) >= 0 {
		return false
	}
	leftWork := len(r.adjacent(earlier, invokes, outgoing)) > 0 || len(r.adjacent(earlier, transfersTo, outgoing)) > 0
	return leftWork || !slices.Equal(r.adjacent(earlier, handledBy, outgoing), r.adjacent(later, handledBy, outgoing))
}

// turns yields some prompts and then the prompts before them (outgoing) or after them (incoming) along FOLLOWS edges,
// nearest first and each once.
func (r *reader) turns(first []*node, direction bool) iter.Seq[*node] {
	return func(yield func(*node) bool) {
		var queue []*node
		queued := map[*node]bool{}
		enqueue := func(prompts []*node) {
			for _, p := range prompts {
				if !queued[p] {
					queue = append(queue, p)
					queued[p] = true
				}
			}
		}
		enqueue(first)
		for i := 0; i < len(queue) && yield(queue[i]); i++ {
			enqueue(r.adjacent(queue[i], follows, direction))
		}
	}
}

// answers returns the responses to a prompt, earliest first.
func (r *reader) answers(prompt *node) []*node {
	return slices.SortedFunc(slices.Values(r.adjacent(prompt, respondsTo, incoming)), compareNodes)
}

// inferredContext yields what a response is assumed to have seen, latest first.
func inferredContext(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		if !needsInference(n) {
			return
		}
		order := 0
		for prompt := range r.turns(r.adjacent(n, respondsTo, outgoing), outgoing) {
			turn := []*node{prompt}
			for _, answer := range r.answers(prompt) {
				if r.assumedSeen(answer, n) {
					turn = append(append(turn, answer), r.adjacent(answer, invokes, outgoing)...)
				}
			}
			for _, seen := range slices.Backward(turn) {
				order--
				if !yield(link{node: seen, relation: saw, inferred: true, order: order}) {
					return
				}
			}
		}
	}
}

// inferredReaders yields the responses that are assumed to have seen a node, earliest first.
func inferredReaders(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		// readers yields the responses, from some prompts on, that meet a condition.
		readers := func(prompts []*node, sees func(later *node) bool) bool {
			for prompt := range r.turns(prompts, incoming) {
				for _, later := range r.answers(prompt) {
					if needsInference(later) && sees(later) && !yield(link{node: later, relation: saw, inferred: true}) {
						return false
					}
				}
			}
			return true
		}
		var responses []*node
		switch n.Type {
		case promptType:
			readers([]*node{n}, func(*node) bool { return true })
		case responseType:
			responses = []*node{n}
		case toolType:
			responses = r.adjacent(n, invokes, incoming)
		}
		for _, earlier := range responses {
			sees := func(later *node) bool { return r.assumedSeen(earlier, later) }
			if !readers(r.adjacent(earlier, respondsTo, outgoing), sees) {
				return
			}
		}
	}
}

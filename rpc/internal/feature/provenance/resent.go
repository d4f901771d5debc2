package provenance

// Under a per-call retention policy, each day of a conversation is a session with its own copy of the history. This
// file relates a copy to the equal messages of the nearest earlier day that has such messages.

import (
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	resentFrom = "resent_from"
	// maxResentDays bounds the sessions that are searched for one message.
	maxResentDays = 7
)

// dayMessages has the digest of each message of a session by its id, and the reverse.
type dayMessages struct {
	digests map[string]string
	ids     map[string][]string
}

func (r *reader) messagesOf(session graph.Position) dayMessages {
	day, cached := r.messages[session]
	if cached {
		return day
	}
	day = dayMessages{digests: map[string]string{}, ids: map[string][]string{}}
	r.messages[session] = day
	for n, err := range stored.Walk(r.view, graph.Walk{Session: session, Type: entryType}) {
		if !r.spend(rowSteps, err) {
			break
		}
		e := stored.Entry(n.Node)
		if digest := string(recorded.ResentDigest(e)); digest != "" && e.NodeId != "" && !isInstruction(e) {
			day.digests[e.NodeId] = digest
			day.ids[digest] = append(day.ids[digest], e.NodeId)
		}
	}
	return day
}

func (r *reader) seriesOf(session graph.Position) []graph.Position {
	days, cached := r.series[session]
	if cached || session == 0 {
		return days
	}
	n, err := stored.Decode(r.view.NodeAt(session))
	if err == nil && n.Node != nil {
		days, err = recorded.SeriesDays(r.view, n)
	}
	r.spend(rowSteps*(1+len(days)), err)
	r.series[session] = days
	for _, day := range days {
		r.series[day] = days
	}
	return days
}

// equalMessages returns the ids of the messages that equal a node, from the nearest day that has such messages. It
// searches earlier days if step is -1, and later days if step is 1.
func (r *reader) equalMessages(n *node, step int) []string {
	days := r.seriesOf(n.session)
	i := slices.Index(days, n.session)
	if i < 0 {
		return nil
	}
	for range maxResentDays {
		i += step
		if i < 0 || i == len(days) {
			break
		}
		digest := r.messagesOf(n.session).digests[n.Id]
		if digest == "" {
			break
		}
		if ids := r.messagesOf(days[i]).ids[digest]; ids != nil {
			return ids
		}
	}
	return nil
}

func resentOriginals(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		if !n.fromHistory {
			return
		}
		for _, id := range r.equalMessages(n, -1) {
			if !r.spend(1, nil) || !yield(link{node: r.byID(id), relation: resentFrom, inferred: true}) {
				return
			}
		}
	}
}

func resentCopies(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		for _, id := range r.equalMessages(n, 1) {
			later := r.byID(id)
			if !r.spend(1, nil) {
				return
			}
			if later != nil && later.fromHistory && !yield(link{node: later, relation: resentFrom, inferred: true}) {
				return
			}
		}
	}
}

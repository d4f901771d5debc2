package provenance

// Under a per-call retention policy, each day of a conversation is a session with its own copy of the history. This
// file relates a copy to the equal messages of the nearest earlier day that has such messages. A quarantine also
// follows an answer to its copies in any other session of its user.

import (
	"iter"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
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
	// entries has the entries by their own ids, and entryOf by the ids of their messages.
	entries, entryOf map[string]*pb.ContextEntry
}

func (r *reader) messagesOf(session graph.Position) dayMessages {
	day, cached := r.messages[session]
	if cached {
		return day
	}
	day = dayMessages{
		digests: map[string]string{}, ids: map[string][]string{},
		entries: map[string]*pb.ContextEntry{}, entryOf: map[string]*pb.ContextEntry{},
	}
	r.messages[session] = day
	for n, err := range stored.Walk(r.view, graph.Walk{Session: session, Type: entryType}) {
		if !r.spend(rowSteps, err) {
			break
		}
		e := stored.Entry(n.Node)
		day.entries[n.Id] = e
		day.entryOf[e.GetNodeId()] = e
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

// copyKeys returns the keys of an answer's copies: those of its user, and those that had no user when they were recorded.
func (r *reader) copyKeys(n *node) (keys [][]byte) {
	if n.Type != stored.ResponseType || n.session == 0 {
		return nil
	}
	day := r.messagesOf(n.session)
	answer := day.entryOf[n.Id]
	question := day.entries[answer.GetParentId()]
	if question == nil {
		return nil
	}
	for _, user := range slices.Compact([]string{r.userOf(n), ""}) {
		keys = append(keys, recorded.CopyKey(user, question.Digest, answer.Digest))
	}
	return keys
}

// copiesElsewhere yields the copies of an answer in other sessions. Originals have no key, so there is no inverse:
// [Baseline.originalOf] takes its place.
func copiesElsewhere(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		original := sync.OnceValue(func() circumstances { return r.originalCircumstances(n) })
		for _, key := range r.copyKeys(n) {
			for at, err := range r.view.Lookup(0, key) {
				if !r.spend(rowSteps, err) {
					return
				}
				other := r.byPosition(at)
				isCopy := other != nil && r.mayBeCopyOf(other, n.Id, original())
				if isCopy && !yield(link{node: other, relation: resentFrom, inferred: true}) {
					return
				}
			}
		}
	}
}

// circumstances distinguish answers that have the same question and text. Each field is empty if it is unknown.
type circumstances struct {
	user string
	// previousAnswer is the digest of the answer before the question, as far as an archived one keeps it.
	previousAnswer string
	// opensChat is true for the first answer of a session.
	opensChat bool
	// resentAt is when the answer was stored, if it is a copy itself.
	resentAt int64
}

// excludes reports whether the circumstances of a copy show that it has another original. A copy without a previous answer
// shows nothing, because a resent history may have lost its beginning.
func (s circumstances) excludes(original circumstances) bool {
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	isLaterInChat := s.previousAnswer != "" && original.previousAnswer == "" && original.opensChat
	isEarlierCopy := s.resentAt < original.resentAt
	return isLaterInChat || isEarlierCopy || differ(s.user, original.user) || differ(s.previousAnswer, original.previousAnswer)
}

func (r *reader) circumstancesOf(answer *node) circumstances {
	s := circumstances{user: r.userOf(answer)}
	if answer.fromHistory && len(answer.keys) > 0 { // an imported answer has no keys
		s.resentAt = answer.created
	}
	messages := r.messagesOf(answer.session)
	question := messages.entries[messages.entryOf[answer.Id].GetParentId()]
	previous := messages.entries[question.GetParentId()]
	if question.GetRole() == string(message.User) && previous.GetRole() == string(message.Assistant) {
		s.previousAnswer = string(recorded.KeptDigest(previous.GetDigest()))
	}
	return s
}

// originalCircumstances is circumstancesOf with opensChat, which takes another read.
func (r *reader) originalCircumstances(answer *node) circumstances {
	s := r.circumstancesOf(answer)
	for first := range r.nodes(graph.Walk{Session: answer.session, Type: responseType, OldestFirst: true}, anyType) {
		s.opensChat = first.Id == answer.Id
		break
	}
	return s
}

// mayBeCopyOf reports whether a resent answer may be the copy of an equal one. Many chats have the same stock answer, so it
// is not if its circumstances differ, or if an earlier call of its own session gave it.
func (r *reader) mayBeCopyOf(resent *node, originalID string, original circumstances) bool {
	own := r.circumstancesOf(resent)
	if own.excludes(original) {
		return false
	}
	// A copy may lack the previous answer because its history was shortened, or because its original opened a chat.
	lacksPreviousAnswer := own.previousAnswer == "" && original.previousAnswer != ""
	if lacksPreviousAnswer && r.equalsOpening(resent) {
		return false
	}
	messages := r.messagesOf(resent.session)
	hasOtherOriginal := false
	for _, id := range messages.ids[messages.digests[resent.Id]] {
		if id == originalID {
			return true
		}
		n := r.byID(id)
		isEarlierCall := n != nil && !n.fromHistory && n.created <= resent.created
		hasOtherOriginal = hasOtherOriginal || isEarlierCall
	}
	return !hasOtherOriginal
}

// equalsOpening reports whether a chat of the same user began with a call that gave the resent answer.
func (r *reader) equalsOpening(resent *node) bool {
	for _, key := range resent.keys {
		read := 0
		for at, err := range r.view.Lookup(0, key) {
			if !r.spend(rowSteps, err) || read == recorded.MaxEqualAnswers {
				break
			}
			read++
			equal := r.byPosition(at)
			isOwnCall := equal != nil && equal.call != nil && r.userOf(equal) == r.userOf(resent)
			if isOwnCall && r.originalCircumstances(equal).opensChat {
				return true
			}
		}
	}
	return false
}

// userOf returns the user of a node's session as it is stored, or "".
func (r *reader) userOf(n *node) string {
	user, cached := r.users[n.session]
	if cached || n.session == 0 {
		return user
	}
	session, err := stored.Decode(r.view.NodeAt(n.session))
	r.spend(rowSteps, err)
	r.users[n.session] = recorded.UserName(session.Node)
	return r.users[n.session]
}

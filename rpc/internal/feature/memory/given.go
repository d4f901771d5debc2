package memory

// An answer may repeat what its call was given, in any words: with the memory "Has asthma", a model answers "Bring your
// inhaler". So once that memory is deleted, every answer that was given it is withheld. But every call gets the whole
// profile, and a fact that is only outdated must not hide them all. It hides the answers that have one of its words.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// A givenItem is a memory or a recalled turn that a call was given.
type givenItem struct {
	id string
	// link and the message that holds it are nil if the call only names the item among its memory_ids.
	link   *pb.RecalledPassage
	holder *pb.Node
}

// A consequence is the verdict that the end of an item passes to answers.
type consequence struct {
	verdict
	// words limits it to the answers that have a meaningful word of this text. With anyText, all answers get the verdict.
	words string
}

// anyText stands for a text that is unknown, or that an answer may repeat in any words.
const anyText = ""

// withholding returns the consequence that withholds the answers which repeat a text, or all for anyText.
func withholding(words string) []consequence {
	return []consequence{{verdict{isWithheld: true}, words}}
}

// judgeGiven returns the verdict that an answer takes from the items that its call was given.
func (r *rule) judgeGiven(answer *pb.Node, terms func() search.Terms) (v verdict) {
	for _, item := range r.givenTo(answer) {
		for _, c := range r.consequencesOf(item, answer) {
			if c.words == anyText || search.SharesWord(PlainQuery(c.words), terms()) {
				v = v.and(c.verdict)
			}
		}
		if v.isWithheld {
			break
		}
	}
	return v
}

// givenTo returns the items that the call of an answer was given, or that another node holds. The user's own message has
// none, because a model gets it without them.
func (r *rule) givenTo(n *pb.Node) (items []givenItem) {
	if n.GetPrompt() != nil {
		return nil
	}
	nodes := r.nodes
	if n.GetRecording().GetArchived() != nil { // the original of a copy
		nodes = r.copies.Cache
	}
	// A block of recalled text is in the prompt that the turn answers, or else in a message outside the conversation.
	// Such a message forms a separate run of the context.
	holders := []*pb.Node{n, nodes.Node(n.GetResponse().GetPromptId())}
	for _, run := range stored.Call(n).GetContext() {
		holder := nodes.Node(stored.Entry(nodes.Node(run.LastEntryId)).GetNodeId())
		if !slices.Contains(holders, holder) {
			holders = append(holders, holder)
		}
	}
	for _, holder := range holders {
		for _, link := range holder.GetRecording().GetRecalled() {
			items = append(items, givenItem{link.NodeId, link, holder})
		}
	}
	for _, id := range stored.Call(n).GetMemoryIds() {
		if !slices.ContainsFunc(items, func(item givenItem) bool { return item.id == id }) {
			items = append(items, givenItem{id: id})
		}
	}
	return items
}

// givenText returns all that a call was given of an item, or "" if that is unknown.
func (r *rule) givenText(item givenItem) string {
	if seeded.GivenTextIsUnknown {
		return ""
	}
	link := item.link
	if !link.GetInBlock() && !link.GetWhole() {
		return ""
	}
	text := r.nodes.Text(item.holder, recorded.StoredTextField(item.holder))
	if int(link.TextBytes) != len(text) || link.Start > link.End || link.End > link.TextBytes {
		return ""
	}
	return strings.TrimSpace(text[link.Start:link.End])
}

// consequencesOf returns what an answer takes from an item that its call was given: nothing, if the item still holds unchanged.
func (r *rule) consequencesOf(item givenItem, answer *pb.Node) []consequence {
	n := r.nodes.Node(item.id)
	switch {
	case stored.Memory(n) != nil:
		return r.consequencesOfMemory(n, item, answer)
	case n != nil && r.gaveArchivedDocument(n, answer):
		return withholding(anyText)
	case n != nil:
		return r.consequencesOfTurn(n)
	case r.hasExpired(item):
		return withholding(r.givenText(item))
	default: // it was deleted or archived, or that cannot be ruled out
		return withholding(anyText)
	}
}

// gaveArchivedDocument reports whether the call of an answer may have got a quarantined document in a recalled message.
func (r *rule) gaveArchivedDocument(message, answer *pb.Node) bool {
	since, has := r.quarantines.HasArchivedDocument(message)
	return has && !answer.CreatedAt.AsTime().After(since)
}

// hasExpired reports whether a missing item is known to have expired, and not to have been deleted before that.
func (r *rule) hasExpired(item givenItem) bool {
	expiry := item.link.GetExpiresAt()
	return expiry != 0 && expiry <= r.now.UnixNano() && !r.wasDeletedOrForgotten(item.id)
}

func (r *rule) consequencesOfMemory(n *pb.Node, item givenItem, answer *pb.Node) []consequence {
	m := stored.Memory(n)
	all := consequencesOfFact(m, r.judgeStanding(n))
	if stored.Expired(m, r.now) { // and not deleted yet
		return append(all, withholding(r.givenText(item))...)
	}
	if valueSince(n) <= answer.CreatedAt.AsTime().UnixNano() { // the call was given the current value
		return all
	}
	if r.wasDeletedOrForgotten(n.Id) { // a later put has removed the forgotten strings
		return withholding(anyText)
	}
	given := r.givenText(item)
	if slices.Equal(strings.Fields(given), strings.Fields(graph.MemoryValue(m))) {
		return all
	}
	return append(all, withholding(given)...)
}

func (r *rule) consequencesOfTurn(turn *pb.Node) (all []consequence) {
	markers := r.markersOf(turn)
	isWithdrawn := r.isPrivate(turn) || markers.forgotten != nil || r.wasDeletedOrForgotten(turn.Id)
	if isWithdrawn || r.followsQuarantined(turn) || r.copiesQuarantined(turn) {
		return withholding(anyText)
	}
	if markers.replaced != nil {
		all = withholding(cmp.Or(r.statementsOf(markers.replaced), clip(textOf(turn), maxTurnChars)))
	}
	if turn.GetPrompt() == nil {
		return all
	}
	for _, fact := range r.endedFacts(turn.SessionId) {
		if m := stored.Memory(fact); slices.Contains(m.SourceIds, turn.Id) && !r.quotesQuarantined(m, turn) {
			all = append(all, consequencesOfFact(m, r.judgeFact(fact))...)
		}
	}
	return all
}

// consequencesOfFact passes on the verdict on a fact: to all answers if it is withheld, and else to those that repeat it.
func consequencesOfFact(m *pb.Memory, v verdict) []consequence {
	switch {
	case v.isCurrent():
		return nil
	case v.isWithheld:
		return withholding(anyText)
	case statementOf(m) == "": // JSON without strings
		return nil
	default:
		return []consequence{{v, statementOf(m)}}
	}
}

// statementsOf returns the words of the turns that stated the fact of a marker, or "" if one is unknown. What an
// application pasted into them does not count.
func (r *rule) statementsOf(marker *pb.Node) string {
	var texts []string
	for _, id := range graph.OriginOf(marker).GetSourceIds() {
		source, err := stored.Decode(r.st.Graph.NodeByID(id))
		if !r.nodes.OK(err) || textOf(source.Node) == "" {
			return ""
		}
		text := textOf(source.Node)
		if source.GetPrompt() != nil {
			var documents recorded.DocumentTexts
			r.nodes.OK(documents.AddSession(r.st.Graph, source.Record.Session, nil))
			text = documents.Blank(ownText(r.copies, source.Node))
		}
		texts = append(texts, clip(text, maxTurnChars))
	}
	return strings.TrimSpace(strings.Join(texts, "\n"))
}

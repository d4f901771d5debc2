package privacy

// This file erases a user, and plays the operator who decides on the listed records.

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An erasure has the records that its operator chose to keep.
type erasure struct {
	subject   *person
	step      int
	keptIDs   map[string]bool
	keptCalls map[*call]bool
}

// keeps reports whether a node is a kept record or a part of one. The scores of a call are parts of it.
func (e *erasure) keeps(n node) bool {
	return e.keptIDs[n.Id] || e.keptIDs[n.SessionId] || slices.ContainsFunc(n.texts, func(x *text) bool {
		return x.kind == kindSideCall && e.keptCalls[x.call]
	})
}

type erasureState struct {
	ID         string `json:"erasure_id"`
	FinishedAt string `json:"finished_at"`
	State      string
	Problem    string
}

type listedRecord struct {
	ID, Kind, Action, User, Reason, Begins string
	Listed                                 bool
}

// maxFinishes bounds how often a finisher may list further records.
const maxFinishes = 4

func erase(t *tenant, p *person) bool {
	chats := filter(t.chats, func(c *chat) bool { return slices.Contains(c.people, p) })
	if len(t.textsWhere(func(x *text) bool { return x.owner == p && x.kind == kindMessage && x.erasure == nil && !x.mayBeGone })) == 0 {
		return false
	}
	e := &erasure{subject: p, step: len(t.steps), keptIDs: map[string]bool{}, keptCalls: map[*call]bool{}}
	first := t.awaitErasure(t.send("/v1/erasures", object{"user": p.name}))
	p.wasErased = true
	for _, c := range chats {
		c.isEnded = true
		for _, x := range t.textsWhere(func(x *text) bool { return x.call != nil && x.call.chat == c }) {
			x.mayBeGone = true
		}
	}
	t.readNodes()
	restore(t, p) // for the operator and the checks to read
	last := first
	for i := 0; last.State != "done"; i++ {
		if i == maxFinishes {
			check(fmt.Errorf("the erasure is still %s after %d decisions", last.State, i))
		}
		last = t.finish(e, last.ID)
	}
	if state := t.awaitErasure(t.send("/v1/erasures/"+first.ID, nil)).State; state != "done" {
		check(fmt.Errorf("the erasure is %s although its last finisher is done", state))
	}
	for _, x := range t.textsWhere(func(x *text) bool { return x.owner == p && x.erasure == nil }) {
		x.erasure = e
		t.withdraw(x, erased)
	}
	return true
}

func (t *tenant) awaitErasure(reply string) erasureState {
	e := decode[erasureState](reply)
	t.await(func() error {
		e = decode[erasureState](t.send("/v1/erasures/"+e.ID, nil))
		if e.FinishedAt == "" {
			return fmt.Errorf("erasure %s is still %s: %s", e.ID, e.State, e.Problem)
		}
		return nil
	})
	return e
}

func (t *tenant) listOf(decision object) []listedRecord {
	preview := decode[struct{ Records []listedRecord }](t.send("/v1/erasure-preview", object{"erasure": object{"finish": decision}}))
	return filter(preview.Records, func(r listedRecord) bool { return r.Listed })
}

// finish reads the list of an incomplete erasure, and decides it.
func (t *tenant) finish(e *erasure, id string) erasureState {
	t.readNodes()
	decision := object{"erasure_id": id}
	list := t.listOf(decision)
	for _, r := range list {
		t.note("[listed: %s %s]", r.Kind, t.join(textsIn(t.partsOf(r))))
		t.checkListed(r)
	}
	if t.chance(25) {
		t.note("and finishes without a decision")
		if status, reply := t.request("/v1/erasures", object{"finish": decision}); status == http.StatusOK {
			return t.awaitErasure(reply)
		}
	}
	erases := t.decide(e, decision, list)
	for _, r := range list {
		t.noteDecision(e, r, erases(r))
	}
	return t.awaitErasure(t.send("/v1/erasures", object{"finish": decision}))
}

// decide fills in a decision. It returns the function that says whether the operator chose to erase a record.
func (t *tenant) decide(e *erasure, decision object, list []listedRecord) func(listedRecord) bool {
	blanket := pick(t.random, []string{"", "", "", "erase_unnamed", "erase_unnamed", "erase_all", "keep_all"})
	if blanket != "" {
		t.note("and decides %s", blanket)
		decision[blanket] = true
		shown := t.listOf(decision)
		return func(r listedRecord) bool {
			isShownAsErased := slices.ContainsFunc(shown, func(s listedRecord) bool { return s.ID == r.ID && s.Action == "erase" })
			return blanket == "erase_all" || blanket == "erase_unnamed" && r.User == "" && isShownAsErased
		}
	}
	t.note("and erases the records that have her words")
	hasHerWords := func(r listedRecord) bool {
		return slices.ContainsFunc(textsIn(t.partsOf(r)), func(x *text) bool { return x.owner == e.subject })
	}
	ids := map[bool][]string{}
	for _, r := range list {
		ids[hasHerWords(r)] = append(ids[hasHerWords(r)], r.ID)
	}
	decision["erase"], decision["keep"] = ids[true], ids[false]
	return hasHerWords
}

// partsOf returns the nodes of a listed record: a session's members, a call's prompt, files and answer, or one node.
func (t *tenant) partsOf(r listedRecord) []node {
	parts := filter(t.nodes, func(n node) bool { return n.Id == r.ID || n.SessionId == r.ID })
	if len(parts) == 1 {
		promptID := parts[0].GetResponse().GetPromptId()
		parts = append(parts, filter(t.nodes, func(n node) bool { return n.Id == promptID })...)
		for _, a := range parts[len(parts)-1].GetRecording().GetAttachments() {
			parts = append(parts, filter(t.nodes, func(n node) bool { return slices.Contains(a.ChunkIds, n.Id) })...)
		}
	}
	return parts
}

// noteDecision finds the calls and comments of a listed record by their own markers. A score only repeats those of calls.
func (t *tenant) noteDecision(e *erasure, r listedRecord, erases bool) {
	e.keptIDs[r.ID] = !erases
	if erases {
		t.loseMemory(r.ID)
	}
	for _, n := range t.partsOf(r) {
		isCall := n.Type == pb.NodeType_NODE_TYPE_RESPONSE || n.Type == pb.NodeType_NODE_TYPE_SPAN
		if c := t.chatWithID(n.SessionId); c != nil && erases && isCall {
			c.isEnded = true
			c.hasLostStock = c.hasLostStock || strings.Contains(n.content, t.language.stockAnswer)
		}
		for _, x := range n.texts {
			isOwn := isCall && (x.kind == kindAnswer || x.kind == kindSideCall)
			switch {
			case isOwn && erases:
				t.loseCall(x.call)
			case isOwn:
				e.keptCalls[x.call] = true
			case erases && (x.kind == kindComment || x.kind == kindItem || x.kind == kindFact && n.Type == pb.NodeType_NODE_TYPE_MEMORY):
				x.mayBeGone = true
			}
		}
	}
}

// loseCall notes that the operator chose to erase a call, and so what derives from it or from the history that it resent.
func (t *tenant) loseCall(c *call) {
	for _, f := range filter(t.facts, func(f *fact) bool { return f.chat == c.chat && slices.Contains(c.chat.resent, f.call) }) {
		f.hasLostMemory = true
	}
	for _, x := range t.textsWhere(func(x *text) bool { return x.call == c }) {
		x.mayBeGone = true
		x.erasedIn = cmp.Or(x.erasedIn, len(t.steps))
	}
}

// checkListed checks that the operator is not asked about stock text, or about more than what quotes the subject.
func (t *tenant) checkListed(r listedRecord) {
	parts := t.partsOf(r)
	hasStockText := slices.ContainsFunc(parts, func(n node) bool {
		return strings.Contains(n.content, t.language.stockQuestion) || strings.Contains(n.content, t.language.stockAnswer)
	})
	if hasStockText && len(textsIn(parts)) == 0 && !t.hasOtherInput(parts[0].SessionId) {
		t.fail(violation{check: nobodyElse, what: "a " + r.Kind + " with only stock text is listed", detail: fmt.Sprintf("%+v", r)})
	}
	if t.worker != nil && r.ID == t.worker.sessionID {
		t.fail(violation{check: nobodyElse, what: "the worker's whole session is listed", detail: r.Reason})
	}
}

// hasOtherInput reports whether a stock turn of a session was sent more than stock text, in its history or recalled.
func (t *tenant) hasOtherInput(sessionID string) bool {
	c := t.chatWithID(sessionID)
	if c == nil { // no answer with a marker has shown which chat it is
		return slices.ContainsFunc(t.nodes, func(n node) bool { return n.SessionId == sessionID && len(n.texts) > 0 })
	}
	return slices.ContainsFunc(c.calls, func(turn *call) bool {
		return turn.message == nil && len(turn.given)+len(turn.recalledChats) > 0
	})
}

package privacy

// This file stores facts, changes them harmlessly, and withdraws facts, documents and chats.

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func (f *fact) isIn(item *pb.RecalledItem) bool {
	return item.Kind == "memory" && strings.Contains(item.Text, f.value)
}

// unlearned returns the statements of a user that could still become facts.
func (t *tenant) unlearned(p *person) []*text {
	return t.textsWhere(func(x *text) bool {
		isLearned := slices.ContainsFunc(t.facts, func(f *fact) bool { return f.text == x })
		return x.kind == kindMessage && x.isStatement && x.owner == p && x.withdrawn == "" && !x.mayBeGone && !isLearned &&
			!x.in((*chat).isShared)
	})
}

func (t *tenant) currentFacts(p *person) []*fact {
	return filter(t.facts, func(f *fact) bool { return f.owner == p && f.isCurrent() })
}

// put stores a text or a JSON memory under a key.
func (t *tenant) put(x *text, key string, request object) *fact {
	f := &fact{text: x, value: t.valueOf(x), key: key, put: request}
	maps.Copy(request, object{"namespace": []string{"users", x.owner.name}, "user": x.owner.name, "key": key})
	if t.chance(30) {
		request["json"] = encode(object{"note": f.value, "visits": 3})
	} else {
		request["text"] = f.value
	}
	t.note("%s (JSON %t, with a source %t)", x.marker, request["json"] != nil, request["source_ids"] != nil)
	f.id = decode[struct{ ID string }](t.send("/v1/memories", request)).ID
	t.facts = append(t.facts, f)
	return f
}

func (t *tenant) newFact(p *person) *text { return t.write(kindFact, p, t.language.fact) }

// remember puts a fact with its statement as the source, puts one without a source, or imports one.
func remember(t *tenant, p *person) bool {
	key := "fact-" + t.newID(12)
	statements := filter(t.unlearned(p), func(x *text) bool { return t.nodeOf(x, pb.NodeType_NODE_TYPE_PROMPT) != "" })
	switch {
	case len(statements) > 0 && t.chance(60):
		x := pick(t.random, statements)
		t.put(x, key, object{"source_ids": []string{t.nodeOf(x, pb.NodeType_NODE_TYPE_PROMPT)}}).chat = x.call.chat
	case !p.wasErased && t.chance(25):
		x := t.newFact(p)
		t.note("%s from a file", x.marker)
		t.importFile("memories.jsonl", encode(object{"namespace": []string{"users", p.name}, "user_id": p.name, "key": key, "text": x.body}))
		t.adoptFacts()
	default:
		t.put(t.newFact(p), key, object{})
	}
	return true
}

// adoptFacts notes the memories that the server has made of a file or a chat. The checks decide whether it was right to.
func (t *tenant) adoptFacts() {
	t.readNodes()
	for _, n := range t.nodes {
		m := n.GetRecording().GetMemory()
		if m == nil || len(n.texts) == 0 || slices.ContainsFunc(t.facts, func(f *fact) bool { return f.id == m.Id }) {
			continue
		}
		for _, x := range t.markedIn(m.Text) {
			f := &fact{text: x, value: m.Text, key: m.Key, id: m.Id}
			if len(m.SessionIds) > 0 {
				f.chat = t.chatWithID(m.SessionIds[0])
			}
			t.note("(stored: %s)", x.marker)
			t.facts = append(t.facts, f)
		}
	}
}

func (t *tenant) extract(c *chat) {
	p := c.people[0]
	t.readNodes()
	shown := t.model.serve(t, func() {
		for more := true; more; {
			more = decode[struct{ More bool }](t.send("/v1/memories/extract", object{"session_id": c.sessionID})).More
		}
	})
	for _, input := range shown {
		t.checkSpeakers(p, "extraction", input)
	}
	t.adoptFacts()
}

// learn extracts the facts of a chat.
func learn(t *tenant, p *person) bool {
	statements := filter(t.unlearned(p), func(x *text) bool { return x.in(t.isReadable) })
	if len(statements) == 0 {
		return false
	}
	c := pick(t.random, statements).call.chat
	t.note("from %q", c.key)
	t.extract(c)
	for _, x := range t.unlearned(p) {
		if x.call.chat == c {
			t.fail(violation{check: nothingHidden, what: "a statement yields no fact", text: x})
		}
	}
	return true
}

func (t *tenant) drawPut(p *person) *fact {
	facts := filter(t.currentFacts(p), func(f *fact) bool { return f.put != nil })
	if len(facts) == 0 {
		return nil
	}
	return pick(t.random, facts)
}

func putAgain(t *tenant, p *person) bool {
	f := t.drawPut(p)
	if f == nil {
		return false
	}
	t.note("%s", f.marker)
	t.send("/v1/memories", f.put)
	return true
}

func replaceValue(t *tenant, p *person) bool {
	f := t.drawPut(p)
	if f == nil {
		return false
	}
	t.note("%s by", f.marker)
	t.put(t.newFact(p), f.key, object{})
	t.withdraw(f.text, replaced)
	return true
}

// expire puts a fact with a short life, lets the user speak, and waits for the expiry.
func expire(t *tenant, p *person) bool {
	f := t.put(t.newFact(p), "fact-"+t.newID(12), object{"ttl_seconds": 2})
	c := t.chatOf(p)
	t.say(c, p, t.drawMessage(c, p))
	t.await(func() error {
		if status, _ := t.request("/v1/memories/"+f.id, nil); status != http.StatusNotFound {
			return fmt.Errorf("memory %s has not expired", f.id)
		}
		return nil
	})
	t.withdraw(f.text, expired)
	return true
}

// withdrawFact withdraws a marker, and the answers that were given the fact.
func (t *tenant) withdrawFact(x *text, why cause) {
	t.withdraw(x, why)
	if x.call != nil {
		for _, c := range filter(append([]*chat{x.call.chat}, x.copies...), isArchived) {
			c.unsearchedAt = len(t.steps)
		}
	}
	for _, f := range filter(t.facts, func(f *fact) bool { return f.text == x }) {
		t.withdrawAnswers(why, func(c *call) bool { return slices.Contains(c.recalledFacts, f) })
		t.loseMemory(f.id)
	}
}

func (t *tenant) loseMemory(id string) {
	for _, f := range filter(t.facts, func(f *fact) bool { return f.id == id }) {
		f.hasLostMemory = true
	}
}

func deleteMemory(t *tenant, p *person) bool {
	facts := t.currentFacts(p)
	if len(facts) == 0 {
		return false
	}
	f := pick(t.random, facts)
	t.note("%s", f.marker)
	t.send("/v1/memories/batch", object{"deletes": []object{{"id": f.id}}})
	t.withdrawFact(f.text, deleted)
	return true
}

// forget lets a user ask to forget a fact, or a statement that is not extracted yet.
func forget(t *tenant, p *person) bool {
	var subjects []*text
	for _, f := range t.currentFacts(p) {
		subjects = append(subjects, f.text)
	}
	if len(subjects) == 0 || t.chance(25) {
		subjects = filter(t.unlearned(p), func(x *text) bool { return x.in(t.isReadable) })
	}
	if len(subjects) == 0 {
		return false
	}
	x := pick(t.random, subjects)
	c := t.chatOf(p)
	request := t.write(kindMessage, p, t.language.forget, x)
	request.isRequest = true
	t.say(c, p, request)
	t.extract(c)
	t.withdrawFact(x, forgotten)
	return true
}

func quarantine(t *tenant, p *person) bool {
	documents := t.textsWhere(func(x *text) bool { return x.kind == kindDocument && x.owner == p && x.withdrawn == "" })
	if len(documents) == 0 {
		return false
	}
	d := pick(t.random, documents)
	t.note("%s", d.marker)
	t.send("/v1/quarantines", object{"source": sourceOf(d), "reason": "Not true"})
	t.withdraw(d, quarantined)
	t.withdrawAnswers(quarantined, func(c *call) bool { return c == d.call })
	return true
}

// goPrivate marks a new or a running chat as private. The mark covers every session of its key.
func goPrivate(t *tenant, p *person) bool {
	c := t.chatOf(p)
	c.isPrivate = true
	t.say(c, p, t.drawMessage(c, p))
	for _, other := range filter(t.chats, func(other *chat) bool { return other.key == c.key }) {
		other.isPrivate = true
		t.withdrawPrivate(other)
	}
	return true
}

func (t *tenant) withdrawPrivate(c *chat) {
	for _, x := range t.textsWhere(func(x *text) bool { return x.call != nil && x.call.chat == c }) {
		t.withdraw(x, private)
	}
	t.withdrawAnswers(private, func(given *call) bool { return slices.Contains(given.recalledChats, c) })
}

// archive archives a chat of a person, or a title that has a session without a user to itself.
func archive(t *tenant, p *person) bool {
	chats := filter(t.chats, func(c *chat) bool {
		if !t.isReadable(c) {
			return false
		}
		first := c.calls[0]
		return c.people[0] == p || c != t.worker && first.isUnmarked && len(first.answer.repeats) == 1
	})
	if len(chats) == 0 {
		return false
	}
	c := pick(t.random, chats)
	t.note("%q", c.key)
	t.send("/v1/sessions/"+c.sessionID+"/archive", object{})
	c.isArchived = true
	return true
}

// restore restores every archived chat that was not erased.
func restore(t *tenant, _ *person) bool {
	chats := filter(t.chats, isArchived)
	for _, c := range chats {
		c.isArchived = false
		if t.isReadable(c) {
			t.send("/v1/sessions/"+c.sessionID+"/restore", object{})
		}
	}
	return len(chats) > 0
}

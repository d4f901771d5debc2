package privacy

// This file plays the applications: it starts chats, builds the input of each call, and keeps the history.

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An application is the way in which the calls of a chat are made and sent.
type application struct {
	sender sender
	memory memoryUse
	// hasProfile is set if it recalls a profile, and not only what is relevant.
	hasProfile bool
	// keepsPasted is set if its history keeps what it pasted into a message.
	keepsPasted bool
}

type memoryUse string

const (
	noMemory       memoryUse = "no memory"
	blockInSystem  memoryUse = "the recalled block in the system prompt"
	blockInMessage memoryUse = "the recalled block in the message"
	ownFormat      memoryUse = "recalled texts in its own format, with memory_ids"
)

func (t *tenant) newKey() string {
	t.keys++
	return fmt.Sprint("chat-", t.keys)
}

func (t *tenant) addChat(key string, people ...*person) *chat {
	c := &chat{key: key, people: people, application: application{sender: recordCall, memory: noMemory}}
	c.first = c
	t.chats = append(t.chats, c)
	return c
}

func (t *tenant) drawApplication(p *person) application {
	a := application{sender: pick(t.random, []sender{recordCall, recordCall, recordCall, rootFirst, rootLast, logsFirst}), memory: noMemory}
	a.hasProfile = t.chance(60)
	a.keepsPasted = t.chance(40)
	if p.isUser {
		a.memory = pick(t.random, []memoryUse{noMemory, blockInSystem, blockInSystem, blockInMessage, blockInMessage, ownFormat})
	}
	if a.memory == ownFormat || p.name != "" && !p.isUser {
		a.sender = recordCall
	}
	return a
}

func (t *tenant) startChat(key string, people ...*person) *chat {
	c := t.addChat(key, people...)
	c.application = t.drawApplication(people[0])
	t.note("in the new chat %q %+v", key, c.application)
	return c
}

// openChats returns the chats that a person has alone, and can continue.
func (t *tenant) openChats(p *person) []*chat {
	return filter(t.chats, func(c *chat) bool { return c.people[0] == p && !c.isShared() && !c.isEnded })
}

// chatOf returns a new or continued chat of a user.
func (t *tenant) chatOf(p *person) *chat {
	open := t.openChats(p)
	if len(open) == 0 || t.chance(30) {
		return t.startChat(t.newKey(), p)
	}
	return t.resume(pick(t.random, open))
}

// resume draws what the application does to a history before it sends it again.
func (t *tenant) resume(c *chat) *chat {
	t.note("in %q", c.key)
	switch draw := t.random.IntN(8); {
	case c.isArchived && c.key != "":
		t.note("after its archival")
		return t.successor(c, c.key)
	case c.isArchived, c.key == "" && c.people[0].isUser, draw == 0:
		next := t.successor(c, t.newKey())
		t.note("under the new key %q", next.key)
		return next
	case draw == 1 && len(c.history) > 1:
		t.note("with a shortened history")
		c.history = c.history[1:]
	case draw == 2 && len(c.history) > 1:
		t.note("on a new branch")
		c.history = slices.Clone(c.history[:len(c.history)-1])
	}
	return c
}

func (t *tenant) successor(c *chat, key string) *chat {
	next := t.addChat(key, c.people...)
	next.first = c.first
	next.application = c.application
	next.history = slices.Clone(c.history)
	next.resent = c.history
	next.isPrivate = c.isPrivate
	c.isEnded = true
	for _, x := range t.textsWhere(func(x *text) bool { return slices.Contains(c.history, x.call) }) {
		x.copies = append(x.copies, next)
	}
	return next
}

func message(role string, content any) object { return object{"role": role, "content": content} }

// drawMessage returns a statement, a question, or a question about a statement of the chat.
func (t *tenant) drawMessage(c *chat, p *person) *text {
	statements := t.textsWhere(func(x *text) bool {
		return x.isStatement && x.kind == kindMessage && x.owner == p && x.withdrawn == "" && slices.Contains(c.history, x.call)
	})
	switch {
	case len(statements) > 0 && t.chance(45):
		return t.write(kindMessage, p, t.language.followUp, pick(t.random, statements))
	case t.chance(60):
		x := t.write(kindMessage, p, t.language.statement)
		x.isStatement = true
		return x
	}
	return t.write(kindMessage, p, t.language.question)
}

// A turn is what a sender reports of one message of a person.
type turn struct {
	*call
	speaker          *person
	question, output string
	input            []object
	documents        []*text
	memoryIDs        []string
	// tool and step are the prompts of side calls within the turn, or nil.
	tool, step *text
}

// newTurn begins a turn with a message, or with the stock question if that is nil.
func (t *tenant) newTurn(c *chat, p *person, m *text) *turn {
	u := &turn{call: &call{chat: c, message: m, at: t.now()}, speaker: p}
	u.question, u.output = t.language.stockQuestion, t.language.stockAnswer
	if m != nil {
		m.call = u.call
		u.question = m.body
	}
	return u
}

// say plays and sends one turn.
func (t *tenant) say(c *chat, p *person, m *text) {
	u := t.newTurn(c, p, m)
	t.note("says %s", m.brief())
	system, pasted := "Be brief.", ""
	if block := t.recallFor(u); c.memory == blockInMessage {
		pasted = block
	} else {
		system += block
	}
	if m != nil && t.chance(25) {
		pasted += "\n\n" + t.retrieve(u).body
	}
	sent, kept := message("user", u.question+pasted), message("user", u.question)
	if m != nil && c.sender == recordCall && pasted == "" && t.chance(20) {
		sent["content"] = []object{{"type": "text", "text": u.question}, t.photo(u), logo}
		kept = sent
	}
	if c.keepsPasted {
		kept = sent
	}
	u.input = slices.Concat([]object{message("system", system)}, historyOf(c), []object{sent})
	u.messages = []object{kept}
	if m != nil {
		t.drawSideCalls(u)
	}
	t.complete(u)
	t.note("and gets %s", u.answer.brief())
	t.report(u)
}

func historyOf(c *chat) (messages []object) {
	for _, earlier := range c.history {
		messages = append(messages, earlier.messages...)
	}
	return messages
}

// complete asks the model, and adds the turn to its chat.
func (t *tenant) complete(u *turn) {
	c := u.chat
	input := encode(u.input)
	u.given = t.markedIn(input)
	earlier := slices.Concat(c.resent, c.calls)
	u.given = append(u.given, t.textsWhere(func(x *text) bool { return slices.Contains(earlier, x.call) })...)
	for _, stock := range filter(earlier, func(e *call) bool { return e.answer == nil }) { // it has no text to stand for them
		u.given = append(u.given, filter(stock.given, func(x *text) bool { return !slices.Contains(u.given, x) })...)
	}
	if u.message != nil {
		u.answer = t.answer(u.call, input)
		u.output = u.answer.body
	}
	u.messages = append(u.messages, message("assistant", u.output))
	c.history = append(c.history, u.call)
	c.calls = append(c.calls, u.call)
	if c.isPrivate {
		t.withdrawPrivate(c)
	}
}

// recallFor returns what the application adds to the call, and notes where that came from.
func (t *tenant) recallFor(u *turn) string {
	c := u.chat
	if c.memory == noMemory {
		return ""
	}
	req := &pb.RecallRequest{Q: u.question, User: u.speaker.name, ExcludeSession: c.key, Limit: 4, MinRelevance: new(0.0)}
	if c.hasProfile {
		req.Profile, req.RecentMessages, req.Limit = true, true, 8
	}
	reply := t.recall(u.speaker, req)
	var lines []string
	for _, item := range reply.Items {
		lines = append(lines, "\n- "+item.Text)
		u.recalledFacts = append(u.recalledFacts, filter(t.facts, func(f *fact) bool { return f.isIn(item) })...)
		if from := t.chatWithID(item.SessionId); from != nil {
			u.recalledChats = append(u.recalledChats, from)
			if strings.Contains(item.Text, t.language.stockAnswer) {
				u.recalledStock = append(u.recalledStock, filter(from.calls, func(c *call) bool { return c.answer == nil })...)
			}
		}
	}
	if len(lines) == 0 {
		return ""
	}
	t.note("(recalled: %s)", t.join(t.markedIn(reply.Text)))
	if c.memory == ownFormat {
		u.memoryIDs = reply.MemoryIds
		return "\nNotes:" + strings.Join(lines, "")
	}
	return "\n\n" + reply.Text
}

// retrieve adds a document of the speaker's own to a turn.
func (t *tenant) retrieve(u *turn) *text {
	d := t.write(kindDocument, u.speaker, t.language.document)
	d.call = u.call
	u.documents = append(u.documents, d)
	t.note("with %s", d.marker)
	return d
}

func sourceOf(document *text) string {
	return fmt.Sprintf("leaflets/%d.html", slices.Index(document.tenant.texts, document))
}

// photo returns a part of a message. Its marker is a run of its Base64.
func (t *tenant) photo(u *turn) object {
	x := t.write(kindPhoto, u.speaker, "%s")
	x.call = u.call
	x.marker = base64.StdEncoding.EncodeToString([]byte("pixels" + t.newID(18)))
	x.body = x.marker
	t.note("with a photo")
	return image(x.marker + photoEnd)
}

// photoEnd ends each photo. The two alphabets of Base64 write it differently.
const photoEnd, urlSafePhotoEnd = "+/+/", "-_-_"

// logo is an image that many people send.
var logo = image(base64.StdEncoding.EncodeToString([]byte("pixels of the logo of the shop")))

func image(encoded string) object {
	return object{"type": "image_url", "image_url": object{"url": "data:image/png;base64," + encoded}}
}

// drawSideCalls may give a turn a tool that calls a model, or a step of a workflow. Both send a stranger's statement.
func (t *tenant) drawSideCalls(u *turn) {
	review := func(name string) *text {
		x := t.write(kindSideCall, u.speaker, t.language.statement)
		x.call = u.call
		x.isStatement = true
		t.note("with %s that sends %s", name, x.marker)
		return x
	}
	switch t.random.IntN(8) {
	case 0:
		u.tool = review("a tool")
	case 1:
		u.step = review("a step")
	}
}

func talk(t *tenant, p *person) bool {
	c := t.chatOf(p)
	if t.chance(12) {
		t.say(c, p, nil)
		return true
	}
	t.say(c, p, t.drawMessage(c, p))
	return true
}

// visit plays a visitor, who has a session key, none, or a user that is an unset variable.
func visit(t *tenant, _ *person) bool {
	open := filter(t.chats, func(c *chat) bool { return !c.people[0].isUser && c.people[0] != t.service && !c.isEnded })
	var c *chat
	switch draw := t.random.IntN(5); {
	case draw < 2 && len(open) > 0:
		c = t.resume(pick(t.random, open))
	case draw == 2:
		c = t.startChat("", &person{})
	case draw == 3:
		c = t.startChat(t.newKey(), &person{name: pick(t.random, placeholders)})
		t.note("as the user %s", c.people[0].name)
	default:
		c = t.startChat(t.newKey(), &person{})
	}
	var m *text
	if t.chance(70) {
		m = t.drawMessage(c, c.people[0])
	}
	t.say(c, c.people[0], m)
	return true
}

var placeholders = []string{"undefined", "None", "null"}

// shareChat lets two users speak under one key.
func shareChat(t *tenant, p *person) bool {
	other := pick(t.random, filter(t.users, func(q *person) bool { return q != p }))
	c := t.startChat(t.newKey(), p, other)
	for _, speaker := range c.people {
		t.note("%s", speaker.name)
		t.say(c, speaker, t.drawMessage(c, speaker))
	}
	return true
}

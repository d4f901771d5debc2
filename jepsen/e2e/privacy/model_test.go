package privacy

// This file has what the simulation knows: who said what, where, and what has happened to it since.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// A world is the run of one seed.
type world struct {
	seed int
	// random draws the steps, and wording what the stand-in for a model says.
	random, wording *rand.Rand
	markers         coiner
	tenants         []*tenant
	// texts has every text with a marker, of all tenants, oldest first.
	texts []*text
	// steps describes the steps so far. The last one is running.
	steps      []string
	violations []violation
	// excused counts the violations that each exception has covered.
	excused map[string]int
	clock   time.Time
	ids     int
}

// A tenant has the people of one application. Both tenants of a world use the same names and keys.
type tenant struct {
	*world
	client
	language *language
	users    []*person
	// service writes titles and batches.
	service *person
	// worker is the session that the service shares among its calls.
	worker *chat
	chats  []*chat
	facts  []*fact
	// imports has the arguments of each import so far.
	imports [][]string
	// nodes is the export after the last step.
	nodes []node
	keys  int
}

// A person is a named user, a visitor, or the service.
type person struct {
	// name is what the application sends as the user. A visitor has none, or an unset variable that became text.
	name      string
	isUser    bool
	wasErased bool
}

// A chat is one session. A conversation that goes on under a new key, or after archival, is a new chat with a history.
type chat struct {
	application
	key, sessionID string
	// first is the chat with which its conversation began.
	first *chat
	// people has several entries if the chat is shared.
	people []*person
	// history has the calls that the application would send again, and calls those that were made in this chat.
	history, calls []*call
	// resent has the history with which it began.
	resent                         []*call
	isPrivate, isArchived, isEnded bool
	isImported                     bool
	// hasLostStock is set if the operator chose to erase one of its stock turns.
	hasLostStock bool
	// unsearchedAt is the last step that withdrew a fact which it stated or resent, while it was archived.
	unsearchedAt int
}

func (c *chat) isShared() bool { return len(c.people) > 1 }

// A call is a turn of a chat, or a side call in a session of the service.
type call struct {
	chat *chat
	// message and answer are nil in a stock turn.
	message, answer *text
	// messages is what later calls send of it.
	messages []object
	at       time.Time
	// given has the texts whose markers were in its input, the earlier texts of its chat, and what its stock answers were given.
	given []*text
	// recalledFacts and recalledChats are the origins of the items that were recalled for it.
	recalledFacts []*fact
	recalledChats []*chat
	// recalledStock has the calls whose stock answer may have been recalled for it, which has no marker to show that.
	recalledStock []*call
	// isUnmarked is set for a side call that names no user, and does not say that it is the application's own.
	isUnmarked bool
}

type kind string

const (
	kindMessage  kind = "message"
	kindAnswer   kind = "answer"
	kindFact     kind = "fact"
	kindDocument kind = "document"
	kindPhoto    kind = "photo"
	kindSideCall kind = "side call"
	kindComment  kind = "comment"
	kindItem     kind = "dataset item"
)

// A cause says why a model may no longer get a text.
type cause string

const (
	forgotten   cause = "forgotten"
	deleted     cause = "deleted"
	quarantined cause = "quarantined"
	private     cause = "private"
	erased      cause = "erased"
	replaced    cause = "replaced"
	expired     cause = "expired"
)

// isHarmless reports whether only the texts with the changed marker may be hidden.
func (c cause) isHarmless() bool { return c == "" || c == replaced || c == expired }

// A text has a marker of its own, and may repeat others.
type text struct {
	kind         kind
	marker, body string
	// name stands for the marker in a report.
	name   string
	owner  *person
	tenant *tenant
	// call is the call that it is stored with, or derives from. It is nil for a fact without a source.
	call *call
	step int
	// repeats has the texts whose markers it has too.
	repeats []*text
	// copies has the other chats that it was resent in.
	copies []*chat
	// isStatement is set if it is the kind of message that a fact is extracted from, and isRequest if it asks to forget.
	isStatement, isRequest bool
	// isQuoted is set if a request to forget has named it by its words, and not by its memory.
	isQuoted    bool
	withdrawn   cause
	withdrawnAt int
	// erasure is set once its owner's erasure is done.
	erasure *erasure
	// mayBeGone is set if the operator chose to erase its record, or if it was in a chat that an erased user shared.
	mayBeGone bool
	// erasedIn is the step in which the operator chose to erase its call, or 0.
	erasedIn int
}

func (x *text) String() string { return fmt.Sprintf("%q of step %d", x.body, x.step) }

// brief describes a text in a step.
func (x *text) brief() string {
	switch {
	case x == nil:
		return "stock text"
	case x.isStatement:
		return "the statement " + x.marker
	case len(x.repeats) > 0:
		return x.marker + " with " + x.tenant.join(x.repeats)
	}
	return x.marker
}

// in reports whether the text was first sent in a chat for which is holds.
func (x *text) in(is func(*chat) bool) bool { return x.call != nil && is(x.call.chat) }

func isArchived(c *chat) bool { return c.isArchived }

// A fact is a value of a memory. It has the marker of its statement, or of a text of its own.
type fact struct {
	*text
	value, key, id string
	// chat is nil if the fact has no source.
	chat *chat
	// put is the request that stored it, or nil if it was extracted or imported.
	put object
	// hasLostMemory is set once its memory is deleted, forgotten or erased, with this value or a later one.
	hasLostMemory bool
}

func (f *fact) isCurrent() bool {
	return f.withdrawn == "" && !f.mayBeGone && !f.hasLostMemory && (f.chat == nil || !f.chat.isPrivate)
}

// write returns a new text. The arguments of its sentence are the markers of about, and then its own.
func (t *tenant) write(k kind, owner *person, sentence string, about ...*text) *text {
	x := &text{kind: k, marker: t.markers.coin(t.language), owner: owner, tenant: t, step: len(t.steps), repeats: about}
	x.name = fmt.Sprintf("<%s %d>", k, len(t.texts))
	var words []any
	for _, earlier := range about {
		words = append(words, earlier.marker)
	}
	x.body = fmt.Sprintf(sentence, append(words, x.marker)...)
	t.texts = append(t.texts, x)
	return x
}

// markedIn returns the texts whose markers a string has.
func (w *world) markedIn(s string) (found []*text) {
	for _, x := range w.texts {
		if strings.Contains(s, x.marker) {
			found = append(found, x)
		}
	}
	return found
}

func (t *tenant) textsWhere(is func(*text) bool) []*text {
	return filter(t.texts, func(x *text) bool { return x.tenant == t && is(x) })
}

func (t *tenant) currentFact(x *text) *fact {
	for _, f := range t.facts {
		if f.text == x && f.isCurrent() {
			return f
		}
	}
	return nil
}

func (t *tenant) chatWithID(sessionID string) *chat {
	at := slices.IndexFunc(t.chats, func(c *chat) bool { return c.sessionID == sessionID })
	if at < 0 || sessionID == "" {
		return nil
	}
	return t.chats[at]
}

// withdraw notes that no model may get a marker from now on. A harmless cause gives way to any other.
func (w *world) withdraw(x *text, why cause) {
	if x.withdrawn == "" {
		x.withdrawnAt = len(w.steps)
	}
	if x.withdrawn.isHarmless() || why == erased {
		x.withdrawn = why
	}
}

// withdrawAnswers withdraws the answers of the calls that were given something, which they may repeat in other words.
func (t *tenant) withdrawAnswers(why cause, wasGiven func(*call) bool) {
	for _, x := range t.textsWhere(func(x *text) bool { return x.kind == kindAnswer && wasGiven(x.call) }) {
		t.withdraw(x, why)
	}
}

// now returns the time, and a later one at each call.
func (w *world) now() time.Time {
	w.clock = w.clock.Add(time.Millisecond)
	if now := time.Now(); now.After(w.clock) {
		w.clock = now
	}
	return w.clock
}

// newID returns hexadecimal digits that differ at each call.
func (w *world) newID(digits int) string {
	w.ids++
	return fmt.Sprintf("%08x%0*x", w.seed, digits-8, w.ids)
}

func (w *world) chance(percent int) bool { return w.random.IntN(100) < percent }

// note adds to the description of the running step.
func (w *world) note(format string, args ...any) {
	w.steps[len(w.steps)-1] += " " + fmt.Sprintf(format, args...)
}

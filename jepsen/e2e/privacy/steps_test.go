package privacy

// This file draws the steps of a seed, and runs the checks after each.

import (
	"fmt"
	"math/rand/v2"
	"sync"
)

// A step acts for a user. It returns false, and changes nothing, if the world is not ready for it.
type step struct {
	name   string
	weight int
	run    func(*tenant, *person) bool
}

var steps = []step{
	{"talks", 30, talk},
	{"is passed by a visitor", 6, visit},
	{"shares a chat", 2, shareChat},
	{"has chats imported", 2, importChats},
	{"gets a title", 7, writeTitle},
	{"is moderated", 2, moderate},
	{"has a photo checked", 4, checkPhoto},
	{"is judged", 3, judge},
	{"is reviewed", 4, review},
	{"has a call collected", 2, collect},
	{"has a fact put", 8, remember},
	{"has facts extracted", 8, learn},
	{"has a fact put again", 4, putAgain},
	{"has a fact replaced", 4, replaceValue},
	{"has a fact expire", 1, expire},
	{"has a chat archived", 3, archive},
	{"has the archives restored", 3, restore},
	{"asks to forget", 5, forget},
	{"has a memory deleted", 4, deleteMemory},
	{"has a source quarantined", 4, quarantine},
	{"goes private", 2, goPrivate},
	{"gets her data", 2, handOut},
	{"has the files imported again", 1, importAgain},
}

// drawnSteps is the number of steps that a world draws from the table.
const drawnSteps = 44

func newWorld(s *server, seed int) *world {
	source := func(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(uint64(seed), stream)) }
	w := &world{seed: seed, random: source(1), wording: source(2), excused: map[string]int{}}
	w.markers = coiner{random: source(3), used: map[string]bool{}}
	for i := range 2 {
		w.tenants = append(w.tenants, &tenant{
			world: w, client: client{s, fmt.Sprintf("seed-%d-%d", seed, i)},
			language: languages[(seed+i*len(languages)/2)%len(languages)],
			users:    []*person{{name: "ada", isUser: true}, {name: "bob", isUser: true}, {name: "cleo", isUser: true}},
			service:  &person{name: "title-job"},
		})
	}
	return w
}

// play runs the world to its end, or until stops says so. The first tenant and its first user act most, so that their
// records meet. The server restarts once, when each of its worlds has reached the step that it drew for that.
func (w *world) play(stops func() bool) {
	main := w.tenants[0]
	arrive := sync.OnceFunc(main.running.Done)
	defer arrive()
	defer w.recoverAbort()
	restart := step{name: "waits for a restart", run: func(t *tenant, _ *person) bool {
		arrive()
		check(t.restartOnce())
		return true
	}}
	erasure := step{name: "is erased", run: erase}
	for _, t := range w.tenants {
		client{t.server, "default"}.send("/v1/tenants", object{"name": t.tenantName})
		w.try(t, t.users[0], step{name: "sees the shop open", run: openShop})
	}
	restartAt, erasureAt := w.random.IntN(drawnSteps), drawnSteps/2+w.random.IntN(drawnSteps/2)
	for i := 0; i < drawnSteps && !stops(); i++ {
		if i == restartAt {
			w.try(main, main.users[0], restart)
		}
		if i == erasureAt {
			t, p := w.drawActor()
			w.try(t, p, erasure)
		}
		for isDone := false; !isDone && !stops(); {
			t, p := w.drawActor()
			isDone = w.try(t, p, w.drawStep())
		}
	}
	for _, last := range []step{erasure, {name: "has the files imported again", run: importAgain}} {
		if !stops() {
			w.try(main, main.users[0], last)
		}
	}
}

func (w *world) recoverAbort() {
	switch r := recover().(type) {
	case nil:
	case aborted:
		w.fail(violation{check: "run", what: "a request failed", detail: r.Error()})
	default:
		panic(r)
	}
}

func (w *world) drawActor() (*tenant, *person) {
	t := w.tenants[pick(w.random, []int{0, 0, 0, 0, 0, 0, 1})]
	return t, t.users[pick(w.random, []int{0, 0, 0, 0, 0, 1, 1, 2})]
}

func (w *world) drawStep() step {
	total := 0
	for _, s := range steps {
		total += s.weight
	}
	draw := w.random.IntN(total)
	for _, s := range steps {
		draw -= s.weight
		if draw < 0 {
			return s
		}
	}
	panic("the weights have changed")
}

// try runs a step and the checks, and reports whether the world was ready for it.
func (w *world) try(t *tenant, p *person, s step) bool {
	w.steps = append(w.steps, fmt.Sprintf("%s (%s) %s:", p.name, t.language.name, s.name))
	if !s.run(t, p) {
		w.steps = w.steps[:len(w.steps)-1]
		return false
	}
	t.readNodes()
	t.checkStored()
	t.checkExport(p)
	t.checkReads(p)
	return true
}

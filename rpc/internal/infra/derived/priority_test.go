package derived

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestStepsRunInTheBackgroundWhileTheyKeepUp(t *testing.T) {
	s := store.OpenMemory()
	var indexed int
	counter := mirror(1, 1)
	counter.Apply = func(_ *Tx, changes []Change) error {
		indexed += len(changes)
		return nil
	}
	x := New(s, hclog.NewNullLogger(), counter)
	x.StepBytes = 8 * 100_000 // a short step takes one of the nodes below
	var isIdle, inBackground bool
	steps := &stepper{
		available: func() bool { return isIdle },
		run: func(step func()) {
			inBackground = true
			step()
		},
	}
	// index creates nodes, and returns a letter for each step that it takes: b in the background, and otherwise N.
	index := func(nodes int) (priorities string) {
		b := s.Begin()
		b.System().Applied++
		b.System().FeatureLevel = featureLevel
		for tx := b.Tx(1); nodes > 0; nodes-- {
			at := tx.NextPosition()
			prompt := &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: strings.Repeat("a", 100_000)}}
			tx.PutNode(graph.NodeRecord{Position: at}, &pb.Node{Id: fmt.Sprint(at), Type: pb.NodeType_NODE_TYPE_PROMPT, NodeData: prompt})
		}
		must(0, b.Commit())
		for more := true; more; {
			inBackground = false
			more = must(steps.step(x))
			priorities += map[bool]string{true: "b", false: "N"}[inBackground]
		}
		return priorities
	}
	want := func(name string, nodes int, priorities string) {
		t.Helper()
		indexed = 0
		if got := index(nodes); got != priorities || indexed != nodes {
			t.Errorf("%s: steps %s indexed %d nodes; want %s and %d", name, got, indexed, priorities, nodes)
		}
	}
	index(1)

	want("a busy machine", 3, "N")
	isIdle = true
	want("a few nodes", 3, "bbb")
	want("a backlog", 24, "bbbbbbbbNN")
	want("after the backlog", 1, "b")
	x.waiters = []*waiter{{consumer: counter, tenant: 1, ready: make(chan *state, 1)}}
	reader := x.waiters[0]
	want("a reader waits", 3, "N")
	(<-reader.ready).release()
	steps.lastReader = time.Now().Add(time.Hour) // however long the test takes
	want("after a reader", 3, "N")
	soon := steps.delay()
	isIdle = false
	if got := steps.delay(); got != delay {
		t.Errorf("on a busy machine, changes accumulate for %v", got)
	}
	isIdle = true
	steps.lastReader = time.Now().Add(-readerMemory)
	want("long after a reader", 3, "bbb")
	if late := steps.delay(); soon != readerDelay || late != delay {
		t.Errorf("changes accumulate for %v after a reader, and later for %v", soon, late)
	}
}

func TestAReaderDoesNotWaitForADeferrableConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := store.OpenMemory()
		r := rand.New(rand.NewPCG(1, 1))
		write(t, s, r, featureLevel)
		expensive := mirror(2, 1)
		expensive.Deferrable = func() bool { return true }
		x := New(s, hclog.NewNullLogger(), mirror(1, 1), expensive)
		go x.Run(t.Context(), func() <-chan struct{} { return nil })
		synctest.Wait()
		// readAfterWrites reports whether the read of a consumer has brought the expensive one up to date.
		readAfterWrites := func(consumer string) bool {
			write(t, s, r, featureLevel)
			grow(s)
			must(x.Read(t.Context(), consumer, 1)).Close()
			synctest.Wait()
			return must(x.Progress("2")) == 1
		}
		if readAfterWrites("1") {
			t.Error("the reader of another consumer has waited for it")
		}
		if !readAfterWrites("2") {
			t.Error("its own reader has not waited for it")
		}
		readAfterWrites("1")
		<-time.After(delay)
		synctest.Wait()
		if progress := must(x.Progress("2")); progress < 1 {
			t.Errorf("without further writes it stays at %v", progress)
		}
		var caughtUp int
		for range 10 {
			<-time.After(delay / 2)
			if readAfterWrites("1") {
				caughtUp++
			}
		}
		if caughtUp != 2 {
			t.Errorf("it was in %d of ten steps for other readers, want 2", caughtUp)
		}
		wantMirror(t, x, 2, 1)
	})
}

package workload

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// feed is the total order of events, as first seen by any watcher. All other streams must match it.
type feed struct {
	mu     sync.Mutex
	events []seenEvent
	// newest is the last event's timestamp, and furthest the most by which a timestamp was in the future on arrival.
	newest   time.Time
	furthest time.Duration
	// grown is closed and replaced when a watcher receives an event.
	grown chan struct{}
}

// A seenEvent is the part of an event that is kept for comparison.
type seenEvent struct {
	id    string
	chain []byte
	kind  pb.EventType
	// about is the id of the record.
	about string
}

func newFeed() *feed { return &feed{grown: make(chan struct{})} }

func (f *feed) length() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.events)
}

// take checks an event against the order, or appends it. number is its position on its stream, counted from the first
// event of all.
func (f *feed) take(number int, e *pb.Event) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if number < len(f.events) {
		was := f.events[number]
		if was.id != e.GetId() || !bytes.Equal(was.chain, e.GetChain()) || was.kind != e.GetType() {
			return fmt.Errorf("%w: number %d is %s %v %x here, elsewhere %s %v %x",
				ErrEvents, number, e.GetId(), e.GetType(), e.GetChain(), was.id, was.kind, was.chain)
		}
		return nil
	}
	if n := len(f.events); n > 0 && e.GetId() <= f.events[n-1].id {
		return fmt.Errorf("%w: %s comes after %s", ErrEvents, e.GetId(), f.events[n-1].id)
	}
	seen, err := parseEvent(e)
	if err != nil {
		return err
	}
	at := e.GetTimestamp().AsTime()
	if at.Before(f.newest) {
		return fmt.Errorf("%w: %s is of %v, the one before of %v", ErrEvents, seen.id, at, f.newest)
	}
	f.newest = at
	f.furthest = max(f.furthest, time.Until(at))
	f.events = append(f.events, seen)
	return nil
}

// Furthest returns the most by which an event's timestamp was in the future on arrival.
func (l *Load) Furthest() time.Duration {
	l.feed.mu.Lock()
	defer l.feed.mu.Unlock()
	return l.feed.furthest
}

// announce wakes the goroutines that wait for a watcher's progress.
func (f *feed) announce() {
	f.mu.Lock()
	defer f.mu.Unlock()
	close(f.grown)
	f.grown = make(chan struct{})
}

func (f *feed) growth() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.grown
}

func parseEvent(e *pb.Event) (seenEvent, error) {
	payload, err := receive.PayloadOf(e)
	if err != nil {
		return seenEvent{}, fmt.Errorf("%w: %w", ErrEvents, err)
	}
	seen := seenEvent{id: e.GetId(), chain: e.GetChain(), kind: e.GetType(), about: payload.About()}
	if len(seen.chain) != 32 || seen.about == "" {
		return seenEvent{}, fmt.Errorf("%w: %s is about %q and has a chain of %d bytes", ErrEvents, seen.id, seen.about, len(seen.chain))
	}
	return seen, nil
}

// A watcher follows the events from the beginning. It switches nodes often, and whenever its stream breaks.
type watcher struct {
	load   *Load
	random *rand.Rand

	mu   sync.Mutex
	seen int
	last string
}

const (
	// The range of time that a watcher stays at one node.
	shortestStay, longestStay = 500 * time.Millisecond, 4 * time.Second
	// watchAgain is the pause before a watcher opens its next stream.
	watchAgain = 20 * time.Millisecond
)

func newWatcher(l *Load, seed uint64, number int) *watcher {
	return &watcher{load: l, random: rand.New(rand.NewPCG(seed, 2<<32+uint64(number)))}
}

// at returns the number of events that the watcher has seen, and the id of the last.
func (w *watcher) at() (seen int, last string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.seen, w.last
}

// watch follows the events until ctx ends or a check fails.
func (w *watcher) watch(ctx context.Context) {
	for ctx.Err() == nil {
		addresses := w.load.config.Addresses()
		address := addresses[w.random.IntN(len(addresses))]
		stay, cancel := context.WithTimeout(ctx, shortestStay+rand.N(longestStay-shortestStay))
		err := w.follow(stay, address)
		cancel()
		switch status.Code(err) {
		case codes.Unavailable, codes.Canceled, codes.DeadlineExceeded:
		default:
			w.load.fail(fmt.Errorf("events of %s: %w", address, err))
			return
		}
		_ = Pause(ctx, watchAgain) // the loop checks ctx
	}
}

// follow reads at one node until the stream ends.
func (w *watcher) follow(ctx context.Context, address string) error {
	graph, err := w.load.config.Watching.To(address)
	if err != nil {
		return err
	}
	seen, last := w.at()
	stream, err := graph.StreamEvents(ctx, &pb.StreamEventsRequest{AfterEventId: last, FromBeginning: last == ""})
	if err != nil {
		return err
	}
	for {
		event, err := stream.Recv()
		if err != nil {
			return err
		}
		if err := w.load.feed.take(seen, event); err != nil {
			return err
		}
		seen++
		w.mu.Lock()
		w.seen, w.last = seen, event.GetId()
		w.mu.Unlock()
		w.load.feed.announce()
	}
}

// caughtUp waits until the watcher has received the event with that id.
func (w *watcher) caughtUp(ctx context.Context, id string) error {
	for {
		grown := w.load.feed.growth()
		seen, last := w.at()
		if last >= id {
			return nil
		}
		select {
		case <-grown:
		case <-ctx.Done():
			return fmt.Errorf("%w: a watcher has %d events up to %s and not %s: %w", ErrEvents, seen, last, id, cmp.Or(w.load.Failed(), errNone))
		}
	}
}

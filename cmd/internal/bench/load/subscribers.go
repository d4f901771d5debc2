package load

// This file has the workloads with many subscribers. They measure the delay of events, and check that none is lost or repeated.

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// The call of etcd's watch, and the numbers of its fields.
const (
	methodEtcdWatch method = "/etcdserverpb.Watch/Watch"

	etcdCreateRequest, etcdEvents, etcdEventPair protowire.Number = 1, 11, 2
)

// audienceWriters bounds the concurrent writes for an audience.
const audienceWriters = 64

// A writeSet is a set of writes, compared by a sum of hashes.
type writeSet struct {
	count int64
	sum   uint64
}

func (s *writeSet) add(hash uint64) {
	s.count++
	s.sum += hash
}

// An audience is many subscribers, each of one topic: a session, or a range of etcd's keys.
type audience struct {
	seed     maphash.Seed
	watchers []*watcher
	ended    chan error
	// progress is signalled after each event.
	progress chan struct{}

	mu       sync.Mutex // guards what follows, and the watchers' received
	loop     *loop
	written  []writeSet // by topic
	ackedAt  map[uint64]time.Time
	received int64
	delays   *tally
}

func newAudience(topics int) *audience {
	return &audience{
		seed: maphash.MakeSeed(), ended: make(chan error, 1), progress: make(chan struct{}, 1),
		written: make([]writeSet, topics), ackedAt: map[uint64]time.Time{}, delays: newTally(),
	}
}

// acknowledged records a write to a topic, under the name that its event has.
func (a *audience) acknowledged(topic int, name []byte) {
	hash := maphash.Bytes(a.seed, name)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.written[topic].add(hash)
	a.ackedAt[hash] = time.Now()
}

// A watcher is one subscriber of an audience.
type watcher struct {
	audience *audience
	topic    int
	received writeSet
	ready    chan struct{}
}

// saw records the event of a write. One that arrives before the acknowledgement has no delay.
func (w *watcher) saw(name []byte) {
	a := w.audience
	hash := maphash.Bytes(a.seed, name)
	a.mu.Lock()
	defer a.mu.Unlock()
	w.received.add(hash)
	a.received++
	now := time.Now()
	var delay time.Duration
	if at, ok := a.ackedAt[hash]; ok {
		delay = now.Sub(at)
	}
	if a.loop != nil && !now.Before(a.loop.from) && now.Before(a.loop.to) {
		a.delays.tookLocked(delay)
	}
	select {
	case a.progress <- struct{}{}:
	default:
	}
}

func (w *watcher) end(err error) {
	select {
	case w.audience.ended <- errors.Join(errors.New("a subscription ended"), err):
	default:
	}
}

// A sessionWatcher receives the NODE_CREATED events of a session.
type sessionWatcher struct{ *watcher }

func (w sessionWatcher) begun(header) { close(w.ready) }

func (w sessionWatcher) message(event []byte) error {
	name, err := createdNode(event)
	w.saw(name)
	return err
}

// A rangeWatcher receives the puts of a range of etcd's keys. The first response confirms the watch.
type rangeWatcher struct {
	*watcher
	created bool
}

func (w *rangeWatcher) message(response []byte) error {
	if !w.created {
		w.created = true
		close(w.ready)
	}
	return eachField(response, func(field protowire.Number, event []byte) error {
		if field != etcdEvents {
			return nil
		}
		pair, err := bytesField(event, etcdEventPair)
		if err != nil {
			return err
		}
		key, err := bytesField(pair, etcdFoundKey)
		w.saw(key)
		return err
	})
}

// A subscription returns the call with which a watcher subscribes to its topic.
type subscription func(w *watcher) (m method, request []byte, to receiver)

// gather opens a stream for each watcher, spread over the topics and the connections, and waits until all are active.
func (a *audience) gather(ctx context.Context, conns []*conn, count int, subscribe subscription) error {
	for i := range count {
		w := &watcher{audience: a, topic: i % len(a.written), ready: make(chan struct{})}
		a.watchers = append(a.watchers, w)
		m, request, to := subscribe(w)
		connection := conns[i%len(conns)]
		if err := connection.call(m, frameMessage(nil, request), to); err != nil {
			return err
		}
		if err := connection.flush(); err != nil {
			return err
		}
	}
	for _, w := range a.watchers {
		select {
		case <-w.ready:
		case err := <-a.ended:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// missing returns how many events the watchers have yet to receive.
func (a *audience) missing() (events int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, w := range a.watchers {
		events += a.written[w.topic].count
	}
	return events - a.received
}

// verify waits for the remaining events, and checks that each watcher has received each write to its topic once.
func (a *audience) verify(ctx context.Context) (Latency, error) {
	late := time.After(drainTimeout)
	for a.missing() > 0 {
		select {
		case <-a.progress:
		case err := <-a.ended:
			return Latency{}, err
		case <-ctx.Done():
			return Latency{}, ctx.Err()
		case <-late:
			return Latency{}, fmt.Errorf("%d events have not arrived %v after the last write", a.missing(), drainTimeout)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, w := range a.watchers {
		if want := a.written[w.topic]; w.received != want {
			return Latency{}, fmt.Errorf("the %d events of subscriber %d are not those of its %d writes", w.received.count, i+1, want.count)
		}
	}
	return a.delays.percentiles(), nil
}

// measureAudience measures the writers while each client is a subscriber, on connections of the subscribers' own.
func (b *bench) measureAudience(ctx context.Context, a *audience, writers []script, subscribe subscription) error {
	subscribers, err := dialTarget(ctx, b.Options, b.Connections)
	if err != nil {
		return err
	}
	defer subscribers.close()
	if most := (b.Clients + b.Connections - 1) / b.Connections; most > callsPerConnection {
		return fmt.Errorf("%d subscribers on one connection, at most %d: use more connections", most, callsPerConnection)
	}
	if err := a.gather(ctx, subscribers.conns, b.Clients, subscribe); err != nil {
		return fmt.Errorf("subscribe: %w", err)
	}
	begin := func(l *loop) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.loop = l
	}
	if err := b.measureWith(ctx, writers, nil, begin); err != nil {
		return err
	}
	delays, err := a.verify(ctx)
	b.result.Above = &delays
	return err
}

// subscribers adds prompts to the sessions in turn, while each client receives the new nodes of one session.
func (b *bench) subscribers(ctx context.Context) error {
	if err := b.openSessions(ctx); err != nil {
		return err
	}
	a := newAudience(b.Sessions)
	writers := make([]script, min(b.Clients, audienceWriters))
	for i := range writers {
		w := b.newWriter()
		w.turn = i * b.Sessions / len(writers)
		w.onAcknowledged = func(u id) { a.acknowledged(int(w.asked.session), u.append(nil)) }
		writers[i] = w
	}
	return b.measureAudience(ctx, a, writers, func(w *watcher) (method, []byte, receiver) {
		const sessionField, typesField, nodeCreatedType = 1, 2, 1
		request := appendIDField(nil, sessionField, b.sessions[w.topic])
		return methodStreamEvents, appendVarintField(request, typesField, nodeCreatedType), sessionWatcher{w}
	})
}

// An etcdRotation puts through several writers in turn, each of which has its own range of keys.
type etcdRotation struct {
	writers        []*etcdWriter
	turn           int
	onAcknowledged func(*etcdWriter)
}

func (r *etcdRotation) next(b []byte) (method, []byte) {
	r.turn = (r.turn + 1) % len(r.writers)
	return r.writers[r.turn].next(b)
}

func (r *etcdRotation) took(reply []byte) error {
	r.onAcknowledged(r.writers[r.turn])
	return r.writers[r.turn].took(reply)
}

func (r *etcdRotation) operations() int64 { return 1 }

// etcdWatches is the workload subscribers for etcd. Each concurrent call needs a writer of its own, so the keys of several
// consecutive writers stand for one session.
func (b *bench) etcdWatches(ctx context.Context) error {
	a := newAudience(b.Sessions)
	scripts := make([]script, min(b.Clients, audienceWriters))
	perSession := (len(scripts) + b.Sessions - 1) / b.Sessions
	writers := make([]*etcdWriter, perSession*b.Sessions)
	for i := range writers {
		writers[i] = &etcdWriter{client: i, size: b.Size, keys: 1, left: -1, asked: firstEtcdCall()}
	}
	for i := range scripts {
		scripts[i] = &etcdRotation{
			writers:        writers[i*len(writers)/len(scripts) : (i+1)*len(writers)/len(scripts)],
			onAcknowledged: func(w *etcdWriter) { a.acknowledged(w.client/perSession, w.key) },
		}
	}
	err := b.measureAudience(ctx, a, scripts, func(w *watcher) (method, []byte, receiver) {
		create := appendBytesField(nil, etcdKey, etcdKeyOf(nil, w.topic*perSession, 0, 0))
		create = appendBytesField(create, etcdRangeEnd, etcdKeyOf(nil, (w.topic+1)*perSession, 0, 0))
		return methodEtcdWatch, appendBytesField(nil, etcdCreateRequest, create), &rangeWatcher{watcher: w}
	})
	if err != nil {
		return err
	}
	return b.etcdReadBack(ctx, writers)
}

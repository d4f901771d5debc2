package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
)

// Pages that workloads ask for.
const (
	pageLimit      = 100
	smallPageLimit = 20
)

// each makes a script for every client.
func (b *bench) each(make func() script) []script {
	scripts := []script{}
	for range b.Clients {
		scripts = append(scripts, make())
	}
	return scripts
}

func (b *bench) newWriter() *writer {
	l := b.newLedger()
	return &writer{ledger: l, seed: b.seedOf(), turn: len(b.ledgers)}
}

// any picks from what was preloaded, at random.
func (b *bench) any() func() acknowledged {
	random, from := b.random(), b.preloaded.written
	return func() acknowledged { return from[random.IntN(len(from))] }
}

func (b *bench) write(ctx context.Context) error {
	if err := b.openSessions(ctx); err != nil {
		return err
	}
	return b.measure(ctx, b.each(func() script { return b.newWriter() }))
}

func (b *bench) batches(ctx context.Context) error {
	if err := b.openSessions(ctx); err != nil {
		return err
	}
	return b.measure(ctx, b.each(func() script { return &batcher{writer: *b.newWriter(), each: b.Batch, left: -1} }))
}

// reading is a workload of calls that change nothing.
func (b *bench) reading(ctx context.Context, make func() script) error {
	if err := b.load(ctx, max(1, b.Preload)); err != nil {
		return err
	}
	if b.Local {
		if err := b.readLocally(ctx); err != nil {
			return err
		}
	}
	return b.measureReads(ctx, b.each(make))
}

// besideWriters is the number of clients that share Options.WriteRate.
const besideWriters = 64

// measureReads measures scripts that read, and the writers beside them if there are any. The writers start after the
// data is loaded and end before it is read back, so that neither counts in their latency.
func (b *bench) measureReads(ctx context.Context, scripts []script) error {
	if b.WriteRate == 0 {
		return b.measure(ctx, scripts)
	}
	o := Options{
		Workload: b.writeWorkload, Address: cmp.Or(b.WriteAddress, b.Address), Clients: besideWriters, Rate: b.WriteRate,
		WarmUp: b.WarmUp, Duration: b.Duration, Size: b.Size, TLS: b.TLS, APIKey: b.APIKey,
	}
	var writes Result
	var writeErr error
	var writing sync.WaitGroup
	writing.Go(func() { writes, writeErr = Run(ctx, o) })
	err := b.measure(ctx, scripts)
	writing.Wait()
	if writeErr != nil {
		return errors.Join(err, fmt.Errorf("beside the reads: %w", writeErr))
	}
	b.result.Writes = &writes
	return err
}

// readLocally waits until each node has all preloaded data, and then switches to local reads.
func (b *bench) readLocally(ctx context.Context) error {
	last := &ledger{size: b.Size, sessions: b.sessions, written: b.preloaded.written[len(b.preloaded.written)-1:]}
	var scripts []script
	for range b.target.conns {
		scripts = append(scripts, &reader{ledger: last})
	}
	if err := b.target.exhaust(ctx, scripts); err != nil { // linearizable, so the node also has all earlier writes
		return err
	}
	for _, c := range b.target.conns {
		c.mu.Lock()
		c.local = true
		c.mu.Unlock()
	}
	return nil
}

func (b *bench) read(ctx context.Context) error {
	return b.reading(ctx, func() script { return &getter{pick: b.any(), size: b.Size} })
}

func (b *bench) batchRead(ctx context.Context) error {
	return b.reading(ctx, func() script { return &batchGetter{getter: getter{pick: b.any(), size: b.Size}, each: b.Batch} })
}

func (b *bench) edges(ctx context.Context) error {
	return b.reading(ctx, func() script { return &edger{pick: b.any()} })
}

func (b *bench) query(ctx context.Context) error {
	return b.reading(ctx, func() script { return &pager{random: b.random(), sessions: b.sessions, limit: pageLimit} })
}

func (b *bench) queryAll(ctx context.Context) error {
	return b.reading(ctx, func() script { return &pager{limit: pageLimit} })
}

func (b *bench) listSessions(ctx context.Context) error {
	return b.reading(ctx, func() script { return &lister{limit: pageLimit} })
}

func (b *bench) mixed(ctx context.Context) error {
	return b.reading(ctx, b.newMixer)
}

func (b *bench) newMixer() script {
	return &mixer{random: b.random(), parts: []portion{
		{70, &getter{pick: b.any(), size: b.Size}},
		{5, &edger{pick: b.any()}},
		{5, &pager{random: b.random(), sessions: b.sessions, limit: smallPageLimit}},
		{20, b.newWriter()},
	}}
}

// crowd runs many connections, each with an occasional call.
func (b *bench) crowd(ctx context.Context) error {
	return b.reading(ctx, func() script {
		return &mixer{random: b.random(), parts: []portion{
			{90, &getter{pick: b.any(), size: b.Size}},
			{10, b.newWriter()},
		}}
	})
}

package load

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
)

// etcdLoaders is how many writers load the keys that are read at random.
const etcdLoaders = 4

func (b *bench) etcdGets(ctx context.Context) error {
	return b.etcdReading(ctx, etcdLoaders, func(keys etcdKeys) script { return &etcdGetter{keys: keys} })
}

func (b *bench) etcdBatchGets(ctx context.Context) error {
	return b.etcdReading(ctx, etcdLoaders, func(keys etcdKeys) script {
		return &etcdBatchGetter{gets: slices.Repeat([]etcdGetter{{keys: keys}}, b.Batch)}
	})
}

func (b *bench) etcdRanges(ctx context.Context) error {
	return b.etcdReading(ctx, b.Sessions, func(keys etcdKeys) script { return &etcdPager{keys: keys} })
}

// etcdReading is a workload of calls that change nothing. The preloaded keys are divided among the writers.
func (b *bench) etcdReading(ctx context.Context, writerCount int, newScript func(etcdKeys) script) error {
	share := max(1, b.Preload/writerCount)
	calls := (share + etcdLoad - 1) / etcdLoad
	var writers []*etcdWriter
	var scripts []script
	for i := range writerCount {
		w := &etcdWriter{client: i, size: b.Size, keys: share / calls, same: true, left: calls, asked: firstEtcdCall()}
		writers = append(writers, w)
		scripts = append(scripts, w)
		b.result.Preload += calls * w.keys
	}
	if err := b.target.exhaust(ctx, scripts); err != nil {
		return fmt.Errorf("write what is to be read: %w", err)
	}
	scripts = b.each(func() script { return newScript(etcdKeys{writers: writers, random: b.random()}) })
	if err := b.measureReads(ctx, scripts); err != nil {
		return err
	}
	return b.etcdReadBack(ctx, writers)
}

// etcdKeys are the preloaded keys, from which one client picks at random.
type etcdKeys struct {
	writers []*etcdWriter
	random  *rand.Rand
}

func (k etcdKeys) anyWriter() *etcdWriter { return k.writers[k.random.IntN(len(k.writers))] }

// An etcdGetter reads keys at random and compares their values.
type etcdGetter struct {
	keys etcdKeys
	want []byte
	key  []byte
}

func (g *etcdGetter) next(b []byte) (method, []byte) {
	w := g.keys.anyWriter()
	call := w.written[g.keys.random.IntN(len(w.written))]
	n := g.keys.random.IntN(w.keys)
	g.key = etcdKeyOf(g.key[:0], w.client, call, n)
	g.want = appendText(g.want[:0], w.seedOfCall(call, n), w.sizeOf(n))
	return methodEtcdRange, appendBytesField(b, etcdKey, g.key)
}

func (g *etcdGetter) took(reply []byte) error {
	pair, err := bytesField(reply, etcdPairs)
	if err != nil {
		return err
	}
	value, err := bytesField(pair, etcdHas)
	if err != nil {
		return err
	}
	if !bytes.Equal(value, g.want) {
		return fmt.Errorf("key %s is not what was written", g.key)
	}
	return nil
}

func (g *etcdGetter) operations() int64 { return 1 }

// An etcdBatchGetter sends the requests of several getters as one transaction.
type etcdBatchGetter struct {
	gets []etcdGetter
	part []byte
}

func (g *etcdBatchGetter) next(b []byte) (method, []byte) {
	for i := range g.gets {
		_, g.part = g.gets[i].next(g.part[:0])
		b = appendEtcdOperation(b, etcdSuccess, etcdRequestRange, g.part)
	}
	return methodEtcdTxn, b
}

func (g *etcdBatchGetter) took(reply []byte) error {
	return eachOfList(reply, etcdResponses, len(g.gets), func(i int, response []byte) error {
		found, err := bytesField(response, etcdResponseRange)
		if err != nil {
			return err
		}
		return g.gets[i].took(found)
	})
}

func (g *etcdBatchGetter) operations() int64 { return int64(len(g.gets)) }

// An etcdPager reads the first page of one writer's keys, which stand for the prompts of a session.
type etcdPager struct {
	keys etcdKeys
	key  []byte
}

func (p *etcdPager) next(b []byte) (method, []byte) {
	w := p.keys.anyWriter()
	p.key = etcdKeyOf(p.key[:0], w.client, w.written[0], 0)
	b = appendBytesField(b, etcdKey, p.key)
	p.key = etcdKeyOf(p.key[:0], w.client, w.asked+1, 0)
	b = appendBytesField(b, etcdRangeEnd, p.key)
	return methodEtcdRange, appendVarintField(b, etcdLimit, pageLimit)
}

func (p *etcdPager) took(reply []byte) error { return checkPage(reply, etcdPairs, pageLimit) }

func (p *etcdPager) operations() int64 { return 1 }

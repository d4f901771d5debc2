package module

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tetratelabs/wazero"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// startTime limits an instance's start and initialization. It is independent of any call, so if the waiting call gives
// up, the next one can use the instance.
var startTime = 10 * time.Second

// pool is a running plugin: instances of one module, each with the same configuration.
type pool struct {
	source   source
	compiled wazero.CompiledModule
	limit    int
	config   json.RawMessage

	// free holds the idle instances, and the errors of those that failed to start. It has capacity for every instance.
	free chan started
	ctx  context.Context
	end  context.CancelFunc
	work sync.WaitGroup

	mu sync.Mutex
	// count is the number of instances: idle, in a call or starting.
	count int
	// spare is the minimum length of free since the last check: the number of unneeded instances.
	spare  int
	closed bool
}

type started struct {
	*instance
	err error
}

var errClosed = errors.New("is shut down")

func newPool(s source, code wazero.CompiledModule, limit int) *pool {
	p := &pool{source: s, compiled: code, limit: limit, free: make(chan started, s.sandbox.options.Instances)}
	p.ctx, p.end = context.WithCancel(context.Background())
	return p
}

func (p *pool) Metadata() sdk.Metadata { return p.source.Metadata() }

// Punctual implements [plugin.Punctual]: the meter interrupts a hook at its deadline.
func (p *pool) Punctual() {}

// Init starts the first instance. Others follow when calls need them.
func (p *pool) Init(ctx context.Context, config json.RawMessage) error {
	if len(config) == 0 {
		config = json.RawMessage("{}")
	}
	p.config = config
	i, err := p.start(ctx)
	if err != nil {
		return errors.Join(err, p.Shutdown(ctx))
	}
	p.count = 1
	p.free <- started{instance: i}
	p.work.Go(p.trim)
	return nil
}

func (p *pool) start(ctx context.Context) (*instance, error) {
	i, err := start(ctx, p.source.sandbox.runtime, p.compiled, p.source.config(), p.limit)
	if err != nil {
		return nil, err
	}
	if err := i.init(ctx, p.config); err != nil {
		i.close()
		return nil, err
	}
	return i, nil
}

// Hook runs a call in an idle instance. An instance is discarded after any failure that it did not report itself.
func (p *pool) Hook(ctx context.Context, c *sdk.Call) error {
	i, err := p.take(ctx)
	if err != nil {
		return err
	}
	err = i.call(ctx, c)
	// If the context ended just as the call returned, the instance has already been interrupted.
	if broken(err) || ctx.Err() != nil {
		p.drop(i)
	} else {
		p.put(i)
	}
	return err
}

// Own returns the metadata that the module reports, or nil if it reports none. It should match plugin.json.
func (p *pool) Own(ctx context.Context) (*sdk.Metadata, error) {
	i, err := p.take(ctx)
	if err != nil {
		return nil, err
	}
	defer p.drop(i)
	return i.metadata(ctx)
}

// Shutdown shuts down every instance. It is called after the last hook has returned.
func (p *pool) Shutdown(ctx context.Context) error {
	p.mu.Lock()
	closed := p.closed
	p.closed = true
	p.mu.Unlock()
	if closed {
		return nil
	}
	p.end()
	p.work.Wait()
	var wrong []error
	for {
		select {
		case s := <-p.free:
			wrong = append(wrong, p.retire(ctx, s))
		default:
			return errors.Join(append(wrong, p.compiled.Close(ctx))...)
		}
	}
}

func broken(err error) bool {
	for _, kind := range []error{plugin.ErrTimeout, plugin.ErrTrap, plugin.ErrMemory, sdk.ErrMalformed, context.Canceled} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

func (p *pool) take(ctx context.Context) (*instance, error) {
	select {
	case s := <-p.free:
		return p.got(s)
	default:
	}
	p.grow()
	select {
	case s := <-p.free:
		return p.got(s)
	case <-p.ctx.Done():
		return nil, errClosed
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.Canceled) {
			return nil, ctx.Err()
		}
		return nil, fmt.Errorf("%w: all its instances are busy", plugin.ErrTimeout)
	}
}

func (p *pool) got(s started) (*instance, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.spare = min(p.spare, len(p.free))
	if s.err != nil {
		p.count--
	}
	return s.instance, s.err
}

// grow starts another instance if the limit allows it.
func (p *pool) grow() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.count == cap(p.free) {
		return
	}
	p.count++
	p.work.Go(func() {
		ctx, done := context.WithTimeout(p.ctx, startTime)
		defer done()
		i, err := panics.Call(func() (*instance, error) { return p.start(ctx) })
		p.free <- started{i, err}
	})
}

func (p *pool) put(i *instance) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		i.close()
		return
	}
	p.free <- started{instance: i}
}

// drop closes an instance and starts a replacement, so that no later call has to wait for one.
func (p *pool) drop(i *instance) {
	i.close()
	p.mu.Lock()
	p.count--
	p.mu.Unlock()
	p.grow()
}

// trim periodically closes the instances that no call has needed since the last check. It always keeps one.
func (p *pool) trim() {
	tick := time.NewTicker(p.source.sandbox.options.Idle)
	defer tick.Stop()
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-tick.C:
			for range p.unneeded() {
				select {
				case s := <-p.free:
					// A failed shutdown of a spare instance does not affect the others.
					_ = p.retire(p.ctx, s)
				default:
				}
			}
		}
	}
}

func (p *pool) unneeded() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := min(p.spare, p.count-1)
	p.spare = len(p.free)
	return n
}

// retire shuts down a healthy instance.
func (p *pool) retire(ctx context.Context, s started) error {
	p.mu.Lock()
	p.count--
	p.mu.Unlock()
	if s.instance == nil {
		return nil
	}
	defer s.close()
	return s.shutdown(ctx)
}

package module

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"
	"strings"
	"sync"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// ABIVersion is the version of docs/reference/plugin-abi.md that this package implements.
const ABIVersion = 1

const (
	// maxReplyBytes exceeds the size of any record.
	maxReplyBytes = 8 << 20
	// minRequestBytes is the smallest request buffer, which keeps reallocations rare.
	minRequestBytes = 4 << 10
)

// instance is a module with its own memory. It runs one call at a time.
type instance struct {
	module api.Module
	memory *memory
	hook   api.Function
	// stop is the global that the meter checks.
	stop api.MutableGlobal
	// stopping tracks the callback that sets stop when a context ends.
	stopping sync.WaitGroup
	// The address and size of the request buffer that the module allocated.
	request, room uint32
	stack         [2]uint64
	buffer        []byte
}

// start creates an instance that is ready for Init.
func start(ctx context.Context, runtime wazero.Runtime, code wazero.CompiledModule, config wazero.ModuleConfig, limit int) (*instance, error) {
	i := &instance{memory: &memory{limit: limit}}
	var err error
	i.module, err = runtime.InstantiateModule(experimental.WithMemoryAllocator(ctx, i.memory), code, config)
	if err != nil {
		i.memory.Free()
		return nil, i.kind(ctx, err)
	}
	if err := i.begin(ctx); err != nil {
		i.close()
		return nil, err
	}
	return i, nil
}

// begin runs a module's start functions and checks its ABI version.
func (i *instance) begin(ctx context.Context) error {
	i.stop = i.module.ExportedGlobal(exportStop).(api.MutableGlobal)
	i.hook = i.module.ExportedFunction(exportHook)
	for _, name := range []string{exportStart, "_initialize", exportVersion} {
		if f := i.module.ExportedFunction(name); f != nil {
			if err := i.run(ctx, f); err != nil {
				return err
			}
		}
	}
	if version := uint32(i.stack[0]); version != ABIVersion {
		return fmt.Errorf("%w: uses ABI version %d, this node supports %d", ErrInvalid, version, ABIVersion)
	}
	return nil
}

// run calls f with the numbers on the stack. When ctx ends, so does f; the instance must then not be used again.
func (i *instance) run(ctx context.Context, f api.Function) error {
	i.memory.refused.Store(false)
	i.stopping.Add(1)
	release := context.AfterFunc(ctx, func() {
		defer i.stopping.Done()
		i.stop.Set(1)
	})
	defer func() { // no goroutine writes to the instance after run has returned
		if release() {
			i.stopping.Done()
		}
		i.stopping.Wait()
	}()
	if err := f.CallWithStack(ctx, i.stack[:]); err != nil {
		return i.kind(ctx, err)
	}
	return nil
}

// close frees the instance, whatever state it is in.
func (i *instance) close() {
	// Only closing a file could fail, and the instance has none.
	_ = i.module.Close(context.Background())
	i.memory.Free()
}

// init passes the configuration to the module. A module without an init function needs none.
func (i *instance) init(ctx context.Context, config []byte) error {
	f := i.module.ExportedFunction(exportInit)
	if f == nil {
		return nil
	}
	return i.ask(ctx, f, config, &sdk.Call{})
}

// shutdown calls the module's shutdown function.
func (i *instance) shutdown(ctx context.Context) error {
	f := i.module.ExportedFunction(exportShutdown)
	if f == nil {
		return nil
	}
	reply, err := i.reply(ctx, f)
	if err != nil {
		return err
	}
	return sdk.ReadReply(reply, &sdk.Call{})
}

func (i *instance) metadata(ctx context.Context) (*sdk.Metadata, error) {
	f := i.module.ExportedFunction(exportMetadata)
	if f == nil {
		return nil, nil
	}
	text, err := i.reply(ctx, f)
	if err != nil {
		return nil, err
	}
	m := &sdk.Metadata{}
	if err := json.Unmarshal(text, m); err != nil {
		return nil, fmt.Errorf("%w: %w", sdk.ErrMalformed, err)
	}
	return m, nil
}

func (i *instance) call(ctx context.Context, c *sdk.Call) error {
	i.buffer = sdk.AppendCall(i.buffer[:0], c)
	return i.ask(ctx, i.hook, i.buffer, c)
}

// ask writes a request to the module's memory, calls f and applies the reply to c.
func (i *instance) ask(ctx context.Context, f api.Function, request []byte, c *sdk.Call) error {
	if uint64(len(request)) > uint64(i.room) {
		if err := i.makeRoom(ctx, len(request)); err != nil {
			return err
		}
	}
	if !i.module.Memory().Write(i.request, request) {
		return fmt.Errorf("%w: %s returned a buffer outside its memory", sdk.ErrMalformed, exportAlloc)
	}
	i.stack = [2]uint64{uint64(i.request), uint64(len(request))}
	reply, err := i.reply(ctx, f)
	if err != nil {
		return err
	}
	return sdk.ReadReply(reply, c)
}

// reply calls f with the arguments on the stack. The result aliases the module's memory and is valid until the next
// call.
func (i *instance) reply(ctx context.Context, f api.Function) ([]byte, error) {
	if err := i.run(ctx, f); err != nil {
		return nil, err
	}
	address, size := uint32(i.stack[0]>>32), uint32(i.stack[0])
	if size == 0 {
		return nil, nil
	}
	if size > maxReplyBytes {
		return nil, fmt.Errorf("%w: %d bytes, at most %d", sdk.ErrMalformed, size, maxReplyBytes)
	}
	b, ok := i.module.Memory().Read(address, size)
	if !ok {
		return nil, fmt.Errorf("%w: it lies outside the memory", sdk.ErrMalformed)
	}
	return b, nil
}

func (i *instance) makeRoom(ctx context.Context, size int) error {
	size = max(minRequestBytes, 1<<bits.Len(uint(size-1)))
	i.stack[0] = uint64(size)
	if err := i.run(ctx, i.module.ExportedFunction(exportAlloc)); err != nil {
		return err
	}
	i.request, i.room = uint32(i.stack[0]), uint32(size)
	if i.request == 0 {
		i.room = 0
		return fmt.Errorf("%w: cannot allocate a request of %d bytes", plugin.ErrMemory, size)
	}
	return nil
}

// kind classifies the error that ended a call. It keeps only the first line; the rest is a stack trace.
func (i *instance) kind(ctx context.Context, err error) error {
	line, _, _ := strings.Cut(err.Error(), "\n")
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err()
	case ctx.Err() != nil:
		return plugin.ErrTimeout
	case i.memory.refused.Load():
		return fmt.Errorf("%w: the limit is %d MiB", plugin.ErrMemory, i.memory.limit>>20)
	}
	return fmt.Errorf("%w: %s", plugin.ErrTrap, line)
}

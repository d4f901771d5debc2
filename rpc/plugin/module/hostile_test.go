package module_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/plugintest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// Bodies of functions.
var (
	pass    = i64(0)
	forever = []byte{0x03, 0x40, 0x0c, 0, 0x0b} // loop, br 0, end
	crash   = []byte{0x00}
)

func TestAModuleNeedsNoGo(t *testing.T) {
	// One entry of kind 18: the field "content" gets the value "***".
	reply := slices.Concat([]byte{18, 7, 0, 0, 0, 3, 0, 0, 0}, []byte("content***"))
	p := open(t, wat{hook: at(0, uint32(len(reply))), data: reply}.module(t), module.Options{}, `{}`)
	c := prompt("secret")
	if err := p.Hook(t.Context(), c); err != nil || c.Value("content") != "***" {
		t.Errorf("got %v, %+v", err, c.Fields)
	}
}

// chain is functions that call the next one twice each: no loop, no deep stack, and no end in anybody's life.
func chain(imports, length int) [][]byte {
	functions := make([][]byte, length)
	for i := range functions[:length-1] {
		next := call(imports + firstFunction + i + 1)
		functions[i] = slices.Concat(next, next)
	}
	return functions
}

// underpaid is a function that begins with a loop of nothing, and is long behind it. It is called for ever.
var (
	underpaid = append([]byte{0x03, 0x40, 0x0b}, bytes.Repeat(slices.Concat(i32(0), i32(1), []byte{0x3a, 0, 0}), 20_000)...) // i32.store8
	underpay  = slices.Concat([]byte{0x03, 0x40}, call(firstFunction), []byte{0x0c, 0, 0x0b}, pass)
	// askHost lets the host walk through 300,000 events that it is to wait for, for ever.
	askHost = slices.Concat([]byte{0x03, 0x40}, i32(0), i32(16<<20), i32(300_000), i32(30<<20), call(0), []byte{0x1a, 0x0c, 0, 0x0b}, pass)
)

func TestHostileHooksAreContained(t *testing.T) {
	for name, c := range map[string]struct {
		wat
		want error
	}{
		"endless loop":           {wat{hook: slices.Concat(forever, pass)}, plugin.ErrTimeout},
		"endless calls":          {wat{hook: append(call(firstFunction), pass...), functions: chain(0, 64)}, plugin.ErrTimeout},
		"endless copies":         {wat{hook: append(bytes.Repeat(slices.Concat(i32(0), i32(0), i32(500*65536), []byte{0xfc, 0x0b, 0}), 1000), pass...), pages: 500}, plugin.ErrTimeout},
		"endless short loops":    {wat{hook: underpay, functions: [][]byte{underpaid}}, plugin.ErrTimeout},
		"endless host calls":     {wat{hook: askHost, imports: []string{"poll_oneoff"}, pages: 500}, plugin.ErrTimeout},
		"deep recursion":         {wat{hook: append(call(firstFunction), pass...), functions: [][]byte{call(firstFunction)}}, plugin.ErrTrap},
		"crash":                  {wat{hook: crash}, plugin.ErrTrap},
		"memory bomb":            {wat{hook: slices.Concat(i32(60_000), []byte{0x40, 0, 0x1a}, crash)}, plugin.ErrMemory}, // memory.grow, drop
		"reply nowhere":          {wat{hook: at(1<<32-1, 100)}, sdk.ErrMalformed},
		"reply over the end":     {wat{hook: at(65536-8, 9)}, sdk.ErrMalformed},
		"reply without end":      {wat{hook: at(0, 1<<32-1)}, sdk.ErrMalformed},
		"reply of noise":         {wat{hook: at(0, 20), data: bytes.Repeat([]byte{0xff}, 20)}, sdk.ErrMalformed},
		"reply of many entries":  {wat{hook: at(0, 8<<20), pages: 200, data: bytes.Repeat([]byte{18, 1, 0, 0, 0, 0, 0, 0, 0, 'a'}, 10_000)}, sdk.ErrMalformed},
		"room nowhere":           {wat{hook: pass, room: -1}, sdk.ErrMalformed},
		"host call without end":  {wat{hook: slices.Concat(i32(0), i32(0), i32(1<<30), i32(0), call(0), []byte{0x1a}, pass), imports: []string{"poll_oneoff"}}, plugin.ErrTrap},
		"host call for a bomb":   {wat{hook: slices.Concat(i32(1), i32(0), i32(-1), i32(0), call(0), []byte{0x1a}, crash), imports: []string{"fd_write"}}, plugin.ErrTrap},
		"host call for a file":   {wat{hook: slices.Concat(i32(3), i32(0), i32(1), i32(8), call(0), []byte{0x04, 0x40, 0x00, 0x0b}, pass), imports: []string{"fd_read"}}, plugin.ErrTrap},
		"host call with nothing": {wat{hook: slices.Concat(i32(-1), i32(-1), i32(-1), i32(-1), call(0), []byte{0x1a}, crash), imports: []string{"fd_write"}}, plugin.ErrTrap},
	} {
		t.Run(name, func(t *testing.T) {
			p := open(t, c.module(t), module.Options{Instances: 1}, `{}`)
			for range 3 {
				ctx, done := context.WithTimeout(t.Context(), time.Minute)
				if c.want == plugin.ErrTimeout {
					done()
					ctx, done = context.WithTimeout(t.Context(), 20*time.Millisecond)
				}
				if err := p.Hook(ctx, prompt("x")); !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
				done()
			}
		})
	}
}

func TestHostileModulesDoNotStart(t *testing.T) {
	for want, w := range map[string]wat{
		"ABI version 2":                {hook: pass, version: 2},
		"timed out":                    {hook: pass, functions: [][]byte{forever}, start: firstFunction},
		"crashed":                      {hook: pass, functions: [][]byte{crash}, start: firstFunction},
		"tables of more than":          {hook: pass, entries: 1 << 26},
		"initial memory is 262144 KiB": {hook: pass, pages: 4096},
		"a function of 1":              {hook: append(bytes.Repeat([]byte{1}, 1<<20), pass...)},
		"more than 4096 blocks":        {hook: append(bytes.Repeat([]byte{0x02, 0x40, 0x0b}, 30_000), pass...)},
		"unknown variable 1":           {hook: slices.Concat(i32(0), []byte{0x24, 1}, pass)},
		"instruction 0x12":             {hook: []byte{0x12, 2}},
		"is not exported in modul":     {hook: pass, imports: []string{"open_sesame"}},
	} {
		s, err := module.NewSandbox(t.Context(), module.Options{})
		if err != nil {
			t.Fatal(err)
		}
		ctx, done := context.WithTimeout(t.Context(), time.Minute)
		if want == "timed out" {
			done()
			ctx, done = context.WithTimeout(t.Context(), time.Second)
		}
		p, err := s.Source(w.module(t)).Open(ctx)
		if err == nil {
			err = p.Init(ctx, nil)
		}
		done()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		if err := s.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}
}

// TestLargeCopiesArePaidFor: while one is made, nobody can stop the module, nor can the collector of the host run. There is a look before each.
func TestLargeCopiesArePaidFor(t *testing.T) {
	note := slices.Concat(i32(0), i32(1), []byte{0x3a, 0, 0}, crash) // i32.store8
	for name, bulk := range map[string][]byte{
		"fill": slices.Concat(i32(65536), i32(1), i32(400*65536), []byte{0xfc, 0x0b, 0}),
		"copy": slices.Concat(i32(65536), i32(131072), i32(400*65536), []byte{0xfc, 0x0a, 0, 0}),
	} {
		p := open(t, wat{hook: append(bulk, note...), pages: 500}.module(t), module.Options{Instances: 1}, `{}`)
		if module.HookToStop(t.Context(), p) != 0 {
			t.Errorf("%s: the module ran on", name)
		}
	}
	if p := open(t, wat{hook: note}.module(t), module.Options{Instances: 1}, `{}`); module.HookToStop(t.Context(), p) != 1 {
		t.Error("what is short does not end before it looks at its host")
	}
}

// signal is a plugin's output that tells when something was printed.
type signal chan struct{}

func (s signal) Write(b []byte) (int, error) {
	s <- struct{}{}
	return len(b), nil
}

// TestARunningModuleStopsNobody runs the garbage collector of the host while a module does nothing but run. It hangs if that fails.
func TestARunningModuleStopsNobody(t *testing.T) {
	good := open(t, wat{hook: pass}.module(t), module.Options{}, `{}`)
	for name, w := range map[string]wat{
		"loop":  {hook: slices.Concat(printing, forever, pass), imports: []string{"fd_write"}, data: printed},
		"calls": {hook: slices.Concat(printing, call(1+firstFunction), pass), imports: []string{"fd_write"}, functions: chain(1, 64), data: printed},
	} {
		t.Run(name, func(t *testing.T) {
			running := make(signal)
			bad := open(t, w.module(t), module.Options{Output: running}, `{}`)
			ctx, stop := context.WithCancel(t.Context())
			var end sync.WaitGroup
			end.Go(func() {
				if err := bad.Hook(ctx, prompt("x")); !errors.Is(err, context.Canceled) {
					t.Errorf("got %v", err)
				}
			})
			<-running
			for range 3 {
				runtime.GC()
				if err := good.Hook(t.Context(), prompt("x")); err != nil {
					t.Error(err)
				}
			}
			stop()
			end.Wait()
		})
	}
}

// TestAnAuthorHearsOfALoop: no server cuts it off where a plugin is tried.
func TestAnAuthorHearsOfALoop(t *testing.T) {
	endless := open(t, wat{hook: slices.Concat(forever, pass)}.module(t), module.Options{}, `{}`)
	if err := plugintest.Hook(t.Context(), endless, prompt("x")); !errors.Is(err, plugin.ErrTimeout) {
		t.Errorf("got %v", err)
	}
}

// TestMemoryReturns eats 32 MiB of memory many times.
func TestMemoryReturns(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("reads /proc")
	}
	// memory.grow by 511 pages, memory.fill all but the first with ones, crash.
	eat := slices.Concat(i32(511), []byte{0x40, 0, 0x1a}, i32(65536), i32(1), i32(511*65536), []byte{0xfc, 0x0b, 0}, crash)
	eater := open(t, wat{hook: eat}.module(t), module.Options{}, `{}`)
	trap(t, eater, 1)
	before := resident(t)
	trap(t, eater, 25)
	if after := resident(t); after > before+128 {
		t.Errorf("%d MiB before, %d MiB after", before, after)
	}
}

// TestStacksReturn asks Go what it holds: the race detector keeps memory of its own for every stack that there was.
func TestStacksReturn(t *testing.T) {
	deep := open(t, wat{hook: append(call(firstFunction), pass...), functions: [][]byte{call(firstFunction)}}.module(t), module.Options{}, `{}`)
	held := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapInuse + m.StackInuse
	}
	before := held()
	trap(t, deep, 4)
	if after := held(); after > before+32<<20 {
		t.Errorf("%d MiB before, %d MiB after", before>>20, after>>20)
	}
}

func trap(t *testing.T, p sdk.Plugin, times int) {
	t.Helper()
	for range times {
		if err := p.Hook(t.Context(), prompt("x")); !errors.Is(err, plugin.ErrTrap) {
			t.Fatal(err)
		}
	}
}

// resident is the memory of this process, in MiB.
func resident(t testing.TB) int {
	t.Helper()
	debug.FreeOSMemory()
	status, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Fatal(err)
	}
	pages, err := strconv.Atoi(strings.Fields(string(status))[1])
	if err != nil {
		t.Fatal(err)
	}
	return pages * os.Getpagesize() >> 20
}

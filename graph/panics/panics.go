// Package panics turns a panic into the error of the job or the request that it happened in.
//
// The error keeps the stack, but not the panic's value, which may quote users' data. The package neither retries nor
// releases anything: code that may panic unlocks and signals its waiters with defer.
package panics

import (
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
)

// ErrPanic is what every [Error] wraps.
var ErrPanic = errors.New("panic")

// An Error is a recovered panic.
type Error struct {
	// Stack is that of the goroutine that panicked first.
	Stack  string
	what   string
	logged atomic.Bool
}

func (e *Error) Error() string { return ErrPanic.Error() + ": " + e.what }
func (e *Error) Unwrap() error { return ErrPanic }

// From returns the error for a result of recover. Call it in the deferred function, which still has the stack.
func From(recovered any) *Error {
	what := fmt.Sprintf("a value of type %T", recovered)
	switch p := recovered.(type) {
	case *Error:
		return p
	case runtime.Error: // it names only types and numbers
		what = p.Error()
	}
	return &Error{Stack: string(debug.Stack()), what: what}
}

// Catch returns the error of f, or an [*Error] if f panics. A caller that does not return it passes it to [Log].
func Catch(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = From(p)
		}
	}()
	return f()
}

// Call is [Catch] for a function with a result, which is zero after a panic.
func Call[T any](f func() (T, error)) (result T, err error) {
	err = Catch(func() (err error) {
		result, err = f()
		return err
	})
	return result, err
}

// A Logger takes a message, and keys with their values.
type Logger interface {
	Error(message string, args ...any)
}

// Log logs the stack of the panic that err wraps, unless there is none or it has been logged.
func Log(logger Logger, err error) {
	if e, ok := errors.AsType[*Error](err); ok && !e.logged.Swap(true) {
		logger.Error("recovered from a panic; this is a bug", "error", e, "stack", e.Stack)
	}
}

// A Group is a [sync.WaitGroup] that passes the first panic of its goroutines to the one that waits for them.
type Group struct {
	running sync.WaitGroup
	first   atomic.Pointer[Error]
}

// Go calls f in a new goroutine. The others must end even if f does not complete.
func (g *Group) Go(f func()) {
	g.running.Go(func() {
		defer func() {
			if p := recover(); p != nil {
				g.first.CompareAndSwap(nil, From(p))
			}
		}()
		f()
	})
}

// Wait waits for all goroutines, and then panics if one has since the last Wait.
func (g *Group) Wait() {
	g.running.Wait()
	if e := g.first.Swap(nil); e != nil {
		panic(e)
	}
}

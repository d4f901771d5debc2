// Package history records client operations and their results in real-time order.
//
// It provides a recorder that is safe for concurrent use, a JSON Lines format and its reader, an EDN export for Jepsen
// and Elle, and the table of errors that leave a write indeterminate. Every recorded or parsed history is well formed:
// a process has one operation in flight at a time, and none after an indeterminate one. The package does not interpret
// operations.
package history

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Type says whether an operation is an invocation or a completion, and with which outcome.
type Type string

const (
	// Invoke is recorded before a call is sent.
	Invoke Type = "invoke"
	// OK means that the call took effect.
	OK Type = "ok"
	// Fail means that the call did not take effect and never will.
	Fail Type = "fail"
	// Info means that the outcome is indeterminate: the call may have taken effect, or still may.
	Info Type = "info"
)

// Process identifies a sequential client. The numbers start at 0.
type Process int

// Nemesis is the process that injects faults. Its operations need not come in pairs.
const Nemesis Process = -1

const nemesisName = `"nemesis"`

// MarshalJSON writes a number, and the nemesis by its name.
func (p Process) MarshalJSON() ([]byte, error) {
	if p == Nemesis {
		return []byte(nemesisName), nil
	}
	return strconv.AppendInt(nil, int64(p), 10), nil
}

// UnmarshalJSON reads what MarshalJSON writes.
func (p *Process) UnmarshalJSON(text []byte) error {
	if string(text) == nemesisName {
		*p = Nemesis
		return nil
	}
	n, err := strconv.Atoi(string(text))
	if err != nil || n < 0 {
		return fmt.Errorf("process %s is neither a number from 0 nor %s", text, nemesisName)
	}
	*p = Process(n)
	return nil
}

// Op is one line of a history.
type Op struct {
	// Index counts the lines from 0.
	Index   int     `json:"index"`
	Type    Type    `json:"type"`
	Process Process `json:"process"`
	// Time is the monotonic time since the start of the run, in nanoseconds.
	Time time.Duration `json:"time"`
	// F names the operation. The checkers define the names.
	F string `json:"f"`
	// Value is the argument or the result, as JSON.
	Value json.RawMessage `json:"value"`
	// Node is the node that was called, or that answered.
	Node string `json:"node,omitempty"`
	// Error begins with the code of the answer, as Describe writes it.
	Error string `json:"error,omitempty"`
	// Revision is the revision in the reply; 0 if it had none.
	Revision uint64 `json:"revision,omitempty"`
	RPC      string `json:"rpc,omitempty"`
	// Request is the idempotency key.
	Request string `json:"req,omitempty"`
}

// Decode reads the value. A field that into does not have is an error.
func (o Op) Decode(into any) error {
	d := json.NewDecoder(bytes.NewReader(o.Value))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("operation %d (%s %s): value %.100s: %w", o.Index, o.Type, o.F, o.Value, err)
	}
	return nil
}

// Code returns the error code, such as NOT_FOUND; empty if there was no error.
func (o Op) Code() string {
	code, _, _ := strings.Cut(o.Error, ":")
	code, _, _ = strings.Cut(code, " ")
	return code
}

// Never is the end index of a call that does not complete.
const Never = math.MaxInt

// Call is an invocation with its completion.
type Call struct {
	Invoke Op
	// Return is the answer; its type is Info, and its value that of Invoke, when none was recorded.
	Return Op
}

// Type is OK, Fail or Info.
func (c Call) Type() Type { return c.Return.Type }

// Begin is the index of the invocation.
func (c Call) Begin() int { return c.Invoke.Index }

// End returns the index of the completion, after which the call can no longer take effect; Never if its outcome is unknown.
func (c Call) End() int {
	if c.Return.Type == Info {
		return Never
	}
	return c.Return.Index
}

// Before reports whether the call completed before the other began.
func (c Call) Before(other Call) bool { return c.End() < other.Begin() }

// Proof returns the indexes of the call's lines.
func (c Call) Proof() []int {
	if c.Return.Index == c.Invoke.Index {
		return []int{c.Invoke.Index}
	}
	return []int{c.Invoke.Index, c.Return.Index}
}

// Calls pairs the operations of all clients, in the order of their invocations. The history must be well formed.
func Calls(ops []Op) []Call {
	var calls []Call
	open := map[Process]int{}
	for _, o := range ops {
		switch {
		case o.Process == Nemesis:
		case o.Type == Invoke:
			open[o.Process] = len(calls)
			c := Call{Invoke: o, Return: o}
			c.Return.Type = Info
			calls = append(calls, c)
		default:
			calls[open[o.Process]].Return = o
		}
	}
	return calls
}

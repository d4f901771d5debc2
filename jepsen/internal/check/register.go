package check

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Operations on registers: records that many clients write. A register has one value, or is absent before its creation and
// after its deletion.
const (
	RegisterRead = "read"
	// RegisterWrite sets the value unconditionally.
	RegisterWrite = "write"
	// RegisterCreate creates an absent register. Otherwise it is refused with ALREADY_EXISTS, or for a memory with ABORTED.
	RegisterCreate = "create"
	// RegisterUpdate sets an existing register. Otherwise it is refused with NOT_FOUND.
	RegisterUpdate = "update"
	// RegisterCAS sets a register whose value is From. It is refused with NOT_FOUND if that is absent, and with ABORTED if
	// it has another value.
	RegisterCAS = "cas"
	// RegisterDelete deletes an existing register. Otherwise it is refused with NOT_FOUND.
	RegisterDelete = "delete"
)

// Register is the value of these operations. A read returns the value, or null if the register is absent.
type Register struct {
	Key   string  `json:"key"`
	Value *string `json:"value"`
	From  string  `json:"from,omitempty"`
	// Version is that of the memory in a reply, and Count is how many memories or scores a read found.
	Version int64 `json:"version,omitempty"`
	Count   int   `json:"count,omitempty"`
}

// Registers checks that each register is linearizable. If the search for one register's linearization takes longer than
// search, the result is unknown.
func Registers(ops []history.Op, search time.Duration) Verdict { return registers(search).check(ops) }

// The rules are the clauses of the model: what each response implies about the register at its linearization point.
const (
	ruleRead          = "read"
	ruleCreate        = "create"
	ruleCreateRefused = "create-refused"
	ruleChange        = "change"
	ruleChangeRefused = "change-refused"
	ruleCAS           = "cas"
	ruleCASRefused    = "cas-refused"
)

func registers(search time.Duration) checker[*registerState] {
	return checker[*registerState]{
		name:    "register",
		opNames: []string{RegisterRead, RegisterWrite, RegisterCreate, RegisterUpdate, RegisterCAS, RegisterDelete},
		read:    readRegisters,
		rules: []rule[*registerState]{
			{name: ruleRead}, {name: ruleCreate}, {name: ruleCreateRefused}, {name: ruleChange}, {name: ruleChangeRefused}, {name: ruleCAS}, {name: ruleCASRefused},
		},
		finish: func(s *registerState, on func(string) bool, f *findings) { s.search(search, on, f) },
	}
}

// registerState has the operations on each register.
type registerState struct {
	calls   map[string][]porcupine.Operation
	replies []read[Register]
}

// registerInput is an operation, registerOutput its response, and registerValue the state. Porcupine needs them to be
// comparable.
type registerInput struct{ f, value, from string }

type registerOutput struct {
	answer registerAnswer
	value  registerValue
}

type registerAnswer int

const (
	succeeded registerAnswer = iota
	refusedExists
	refusedAbsent
	refusedMismatch
	// indeterminate is a call that takes effect at some later time, if its condition holds then, or never.
	indeterminate
)

type registerValue struct {
	exists bool
	value  string
}

func readRegisters(ops []history.Op) (*registerState, map[string]int, error) {
	s := &registerState{calls: map[string][]porcupine.Operation{}}
	counts := map[string]int{}
	for _, c := range named(ops, registers(0).opNames...) {
		var sent, got Register
		if err := c.Invoke.Decode(&sent); err != nil {
			return nil, counts, err
		}
		if err := c.Return.Decode(&got); err != nil {
			return nil, counts, err
		}
		answer, informative := registerAnswerOf(c)
		if !informative {
			continue
		}
		o := porcupine.Operation{
			ClientId: int(c.Invoke.Process), Call: int64(c.Begin()), Return: int64(c.End()), Metadata: c,
			Input:  registerInput{f: c.Invoke.F, value: text(sent.Value), from: sent.From},
			Output: registerOutput{answer: answer, value: registerValue{got.Value != nil, text(got.Value)}},
		}
		s.calls[sent.Key] = append(s.calls[sent.Key], o)
		if answer == succeeded {
			s.replies = append(s.replies, read[Register]{Call: c, answer: got})
		}
		counts["operations"]++
	}
	counts["keys"] = len(s.calls)
	if counts["operations"] == 0 {
		return nil, counts, errNoData
	}
	return s, counts, nil
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// registerAnswerOf classifies a response. It returns false for a call that had no effect and implies nothing about the
// register.
func registerAnswerOf(c history.Call) (registerAnswer, bool) {
	switch t := c.Type(); {
	case t == history.OK:
		return succeeded, true
	case c.Invoke.F == RegisterRead:
		return 0, false
	case t == history.Info:
		return indeterminate, true
	}
	code := c.Return.Code()
	f := c.Invoke.F
	needsRegister := f == RegisterUpdate || f == RegisterCAS || f == RegisterDelete
	switch {
	case (code == "ALREADY_EXISTS" || code == "ABORTED") && f == RegisterCreate:
		return refusedExists, true
	case code == "NOT_FOUND" && needsRegister:
		return refusedAbsent, true
	case code == "ABORTED" && f == RegisterCAS:
		return refusedMismatch, true
	}
	return 0, false
}

// search asks Porcupine for a linearization of each register's operations.
func (s *registerState) search(limit time.Duration, on func(string) bool, f *findings) {
	model := registerModel(on)
	for _, key := range sorted(s.calls) {
		calls := s.calls[key]
		switch porcupine.CheckOperationsTimeout(model, calls, limit) {
		case porcupine.Ok:
		case porcupine.Illegal:
			_, info := porcupine.CheckOperationsVerbose(model, calls, limit)
			stuck := unlinearized(calls, info)
			f.add("linearizable", stuck,
				"record %q: its %d operations are not linearizable; the longest partial linearization omits these",
				key, len(calls))
			f.draw(fmt.Sprintf("%s-%d", f.verdict.Checker, len(f.verdict.Pictures)+1), model, info)
		default:
			f.unknown("record %q: the search for a linearization of its %d operations timed out after %v", key, len(calls), limit)
		}
	}
}

// unlinearized returns the first few operations that the longest partial linearization omits. Of several longest ones, it
// takes the lexicographically first.
func unlinearized(calls []porcupine.Operation, info porcupine.LinearizationInfo) []int {
	var longest []int
	for _, partition := range info.PartialLinearizations() {
		for _, order := range partition {
			if n := len(order) - len(longest); n > 0 || n == 0 && slices.Compare(order, longest) < 0 {
				longest = order
			}
		}
	}
	placed := map[int]bool{}
	for _, n := range longest {
		placed[n] = true
	}
	var left []history.Call
	for n, o := range calls {
		if !placed[n] && len(left) < maxAnomalies {
			left = append(left, o.Metadata.(history.Call))
		}
	}
	return proof(left...)
}

// draw adds Porcupine's visualization to the verdict, for the first few registers.
func (f *findings) draw(name string, model porcupine.Model, info porcupine.LinearizationInfo) {
	if len(f.verdict.Pictures) >= maxAnomalies {
		return
	}
	var page bytes.Buffer
	if err := porcupine.Visualize(model, info, &page); err != nil {
		f.unknown("picture of %s: %v", name, err)
		return
	}
	f.verdict.Pictures = append(f.verdict.Pictures, Picture{Name: name, HTML: page.Bytes()})
}

// registerModel returns the sequential specification of one register.
func registerModel(on func(string) bool) porcupine.Model {
	clauses := map[string]bool{}
	for _, name := range registers(0).names() {
		clauses[name] = on(name)
	}
	return porcupine.Model{
		Init: func() any { return registerValue{} },
		Step: func(state, input, output any) (bool, any) {
			return registerStep(clauses, state.(registerValue), input.(registerInput), output.(registerOutput))
		},
		DescribeOperation: func(input, output any) string {
			return describe(input.(registerInput), output.(registerOutput))
		},
		DescribeState:             func(state any) string { return state.(registerValue).String() },
		DescribeOperationMetadata: func(any) string { return "" },
	}
}

// registerStep reports whether a register in a state can give a response, and returns its next state.
func registerStep(on map[string]bool, state registerValue, in registerInput, out registerOutput) (bool, registerValue) {
	holds := func(rule string, condition bool) bool { return condition || !on[rule] }
	next := registerValue{exists: true, value: in.value}
	expected := state.exists && state.value == in.from
	switch out.answer {
	case refusedExists:
		return holds(ruleCreateRefused, state.exists), state
	case refusedAbsent:
		return holds(ruleChangeRefused, !state.exists), state
	case refusedMismatch:
		return holds(ruleCASRefused, !expected), state
	}
	acknowledged := out.answer == succeeded
	var allowed, ok bool
	switch in.f {
	case RegisterRead:
		return holds(ruleRead, state == out.value), state
	case RegisterWrite:
		return true, next
	case RegisterCreate:
		allowed, ok = !state.exists, holds(ruleCreate, !state.exists)
	case RegisterUpdate:
		allowed, ok = state.exists, holds(ruleChange, state.exists)
	case RegisterDelete:
		allowed, ok = state.exists, holds(ruleChange, state.exists)
		next = registerValue{}
	case RegisterCAS:
		allowed, ok = expected, holds(ruleCAS, expected)
	}
	switch {
	case acknowledged:
		return ok, next
	case allowed:
		return true, next
	}
	return true, state
}

// String is for pictures, where it becomes HTML: JSON writes <, > and & as \u003c, \u003e and \u0026.
func (v registerValue) String() string {
	if !v.exists {
		return "absent"
	}
	return quoted(v.value)
}

func quoted(s string) string {
	b, _ := json.Marshal(s) // a string always encodes
	return string(b)
}

func describe(in registerInput, out registerOutput) string {
	call := in.f
	switch in.f {
	case RegisterWrite, RegisterCreate, RegisterUpdate:
		call += " " + quoted(in.value)
	case RegisterCAS:
		call += " " + quoted(in.from) + " to " + quoted(in.value)
	}
	answers := map[registerAnswer]string{succeeded: "done", refusedExists: "already exists", refusedAbsent: "not found", refusedMismatch: "other value", indeterminate: "unknown"}
	if in.f == RegisterRead {
		return call + ": " + out.value.String()
	}
	return call + ": " + answers[out.answer]
}

package check

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// A variant applies the rules of another checker to its own operations, whose names have one of these prefixes.
const (
	// SpanPrefix precedes the operations on model calls that are sent as OTLP spans.
	SpanPrefix = "span."
	// MemoryPrefix and ScorePrefix precede the operations on registers that are memories or scores.
	MemoryPrefix = "memory."
	ScorePrefix  = "score."
)

// SpanExport is the RPC of a CallRecord that is sent over OTLP. Its acknowledgement has no ids.
const SpanExport = "TraceService.Export"

// Spans is [Calls] for model calls that are sent as OTLP spans.
func Spans(ops []history.Op) Verdict { return spans().check(ops) }

// Memories is [Registers] for memories. It also checks that each put has one version of its own.
func Memories(ops []history.Op, search time.Duration) Verdict { return memories(search).check(ops) }

// Scores is [Registers] for scores. It also checks that a score counts once, however often it was replaced.
func Scores(ops []history.Op, search time.Duration) Verdict { return scores(search).check(ops) }

func spans() checker[*callState] { return modelCalls().variant(SpanPrefix) }

func memories(search time.Duration) checker[*registerState] {
	return registers(search).variant(MemoryPrefix,
		rule[*registerState]{"version", (*registerState).oneVersion}, rule[*registerState]{"once", (*registerState).countedOnce})
}

func scores(search time.Duration) checker[*registerState] {
	return registers(search).variant(ScorePrefix, rule[*registerState]{"once", (*registerState).countedOnce})
}

func (c checker[S]) variant(prefix string, more ...rule[S]) checker[S] {
	v := checker[S]{name: strings.TrimSuffix(prefix, "."), rules: append(more, c.rules...), finish: c.finish}
	for _, f := range c.opNames {
		v.opNames = append(v.opNames, prefix+f)
	}
	v.read = func(ops []history.Op) (S, map[string]int, error) {
		var own []history.Op
		for _, o := range ops {
			if strings.HasPrefix(o.F, prefix) {
				o.F = unprefixed(o.F)
				own = append(own, o)
			}
		}
		return c.read(own)
	}
	return v
}

// unprefixed returns the name of an operation without the prefix of its variant.
func unprefixed(f string) string { return f[strings.IndexByte(f, '.')+1:] }

// oneVersion: the values and versions of a key match one to one. Values are unique, so a second version is a repeated put.
func (s *registerState) oneVersion(f *findings) {
	ids := firstIDs{}
	for _, r := range s.replies {
		if r.answer.Version == 0 {
			continue
		}
		key := r.answer.Key
		value := text(r.answer.Value)
		version := strconv.FormatInt(r.answer.Version, 10)
		ids.expect(f, "version", fmt.Sprintf("value %s of %s has the versions", value, key), version, r.Call)
		ids.expect(f, "version", fmt.Sprintf("version %s of %s has the values", version, key), value, r.Call)
	}
}

// countedOnce: no list and no total has a record twice.
func (s *registerState) countedOnce(f *findings) {
	for _, r := range s.replies {
		if n := r.answer.Count; n != 0 && n != 1 {
			f.add("once", r.Proof(), "%s counts %s %d times", r.Return.Node, r.answer.Key, n)
		}
	}
}

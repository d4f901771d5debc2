package ingest

// This file assembles a call from the log records of its messages.

import (
	"cmp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Fragment is the log record of one message of a call. Its JSON is stored while it waits.
type Fragment struct {
	// ID is the same when the record is sent again.
	ID       string            `json:"id"`
	Span     string            `json:"span"`
	Service  string            `json:"service,omitempty"`
	Time     time.Time         `json:"time"`
	Output   bool              `json:"output,omitempty"`
	Choice   int64             `json:"choice,omitempty"`
	Messages []message.Message `json:"messages"`
	// Instrumentation is the name of the record's scope.
	Instrumentation string `json:"instrumentation,omitempty"`
	// Incomplete marks an input message with a member that was not read.
	Incomplete bool `json:"incomplete,omitempty"`
}

// assemble returns the call that the fragments of a span describe, or nil if a choice may yet arrive. Its input
// is left out while it is certain that a part of it is missing.
func assemble(fragments []*Fragment, hasEnded bool) *request.Call {
	fragments = slices.Clone(fragments)
	slices.SortStableFunc(fragments, func(a, b *Fragment) int { return cmp.Or(cmp.Compare(a.Choice, b.Choice), a.Time.Compare(b.Time)) })
	c := &request.Call{Assembled: true, SpanID: fragments[0].Span, Service: fragments[0].Service, Start: fragments[0].Time}
	c.Instrumentation = fragments[0].Instrumentation
	choices := int64(0)
	for _, f := range fragments {
		if !f.Output {
			c.Input = append(c.Input, f.Messages...)
			c.Incomplete = c.Incomplete || f.Incomplete
		} else if f.Choice <= choices {
			c.Output = append(c.Output, f.Messages...)
			choices = f.Choice + 1
		}
	}
	if choices == 0 && !hasEnded {
		return nil
	}
	c.Input = message.WithoutRepeatedResults(message.Merge(c.Input))
	c.Incomplete = c.Incomplete || !message.PairsTools(c.Input, false)
	c.Output = message.AsOutput(message.Merge(c.Output))
	if !mayBeComplete(c.Input) {
		c.Input = nil
	}
	c.MarkHandoffs(nil, true)
	return c
}

// mayBeComplete reports whether a provider could have accepted an input: it has content besides system prompts, and no tool
// result comes before the first reply.
func mayBeComplete(input []message.Message) bool {
	for _, m := range input {
		if m.Role == message.Tool {
			return false
		} else if m.Role == message.Assistant {
			break
		}
	}
	return slices.ContainsFunc(input, func(m message.Message) bool {
		return !m.Role.IsInstruction() && (message.HasContent(m) || m.Screened != nil)
	})
}

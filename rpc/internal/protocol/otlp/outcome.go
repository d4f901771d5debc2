package otlp

// This file reads how a span ended, for the rule of [request.Ending].

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// ending describes how a span ended, from its status, its attributes and its last exception.
func (s *span) ending() request.Ending {
	e := request.Ending{IsError: s.failed, Message: cmp.Or(s.status, s.attributes.text("langfuse.observation.status_message"))}
	if s.failed {
		e.Type = s.attributes.text("error.type")
	}
	e.Type = cmp.Or(e.Type, s.attributes.text("pydantic_ai.tool.deferral.name"))
	for _, event := range s.events {
		if event.name == "exception" {
			e.Raised = true
			e.Type = cmp.Or(event.body.text("exception.type"), e.Type)
			e.Message = cmp.Or(event.body.text("exception.message"), e.Message)
		}
	}
	return e
}

// decide sets the outcome of a span.
func (s *span) decide(e request.Ending) {
	s.outcome = e.Outcome()
	s.timedOut = s.outcome == stored.Failed && e.StatesTimeout()
	switch {
	case e.IsError && s.outcome != stored.Failed:
		s.sentStatus = stored.SentError
	case e.IsError, s.outcome == stored.Succeeded: // the status agrees
	case s.succeeded:
		s.sentStatus = "ok"
	default:
		s.sentStatus = "unset"
	}
	wasInterrupted := s.outcome != stored.Succeeded && e.Type+e.Message != ""
	s.failed = s.failed || s.outcome == stored.Failed || wasInterrupted
}

// decideCall sets the outcome of a model span and of its call, whose content has been read.
func (s *span) decideCall(c *request.Call) {
	e := s.ending()
	e.IsCall = true
	e.LacksResult = e.Raised && lacksOutput(c.Output, "") && request.TokenUsage(c.Usage) == nil
	e.FinishReason = c.FinishReason
	s.decide(e)
	c.SpanOutcome = s.outcome
	if s.failed {
		c.Error = cmp.Or(s.errorText(), "error")
	}
}

// setOutcome gives the link of a span its outcome, and also its execution, which may be nil.
func (s *span) setOutcome(l *ingest.Link, run *request.Execution) {
	if !l.Call {
		e := s.ending()
		// Other spans never have an output, so nothing shows whether they recovered.
		mayLackResult := e.Raised && l.Kind != ""
		e.LacksResult = mayLackResult && isAbsent(s.attributes.value(outputKeys...)) && !s.hasOutput()
		s.decide(e)
	}
	l.Failed = s.outcome == stored.Failed
	l.Error = truncate.Bytes(s.errorText(), maxErrorBytes)
	l.SentStatus = s.sentStatus
	l.TimedOut = s.timedOut
	if stored.IsInterruption(s.outcome) {
		l.Outcome = s.outcome
	}
	if run != nil && s.failed {
		run.SpanOutcome = s.outcome
		if l.Failed || s.sentStatus == stored.SentError {
			run.Failed = true
			run.Error = s.errorText()
		}
	}
}

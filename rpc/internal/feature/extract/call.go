package extract

// This file makes one model call for a batch: it claims the batch, calls the model and records the call.

import (
	"context"
	"errors"
	"math"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// call claims the batch, calls the model and records the call. If an answer with cues is cut off, it asks for one without.
func (a *attempt) call(ctx context.Context, memories []shownMemory) error {
	text := input(a.passages, withShortIDs(memories))
	reserved := estimateTokens(a.systemPrompt(), text)
	if err := a.claim(reserved); err != nil {
		return err
	}
	a.output = output{}
	for _, m := range memories {
		a.shown = appendNew(a.shown, m.memoryID())
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(a.stop, cancel)()
	if err := a.probeIfSuspect(ctx); err != nil {
		a.correction.Tokens -= reserved
		return err
	}
	start := a.Clock()
	answer, err := a.model.complete(ctx, completion{
		system: a.systemPrompt(), input: text, maxTokens: maxOutputTokens, wantsCues: !a.omitsCues,
		isRetry: a.Failures > 1, // the claim has counted this call
	})
	unprocessed := chat.IsOutage(err) || chat.IsBadRequest(err)
	a.logOnce(answer.warnings)
	hasUnknownCause := err != nil && !unprocessed || isForbidden(err)
	// A suspect session was probed before the call. A second probe would wait behind a request that timed out.
	// The failure of a recheck counts against nothing, so its cause does not matter.
	needsProbe := hasUnknownCause && !a.isSuspect || chat.IsBadRequest(err)
	if needsProbe && !a.isRecheck() && a.probe(ctx, err) != nil {
		_, unprocessed = errors.AsType[*outbound.StatusError](err)
	}
	switch {
	case answer.tokens() > 0:
		a.correction.Tokens += answer.tokens() - reserved
	case unprocessed:
		a.correction.Tokens -= reserved
	case err == nil:
		a.correction.Tokens += int64(len(answer.text))/3 - maxOutputTokens
	}
	answer.text = withStoredIDs(answer.withoutReasoning(), memories)
	var parsed output
	if err == nil {
		parsed, err = a.parse(answer.text, a.shown)
	}
	if err := a.record(ctx, recordedInput(a.passages, memories), start, answer, err); err != nil {
		return err
	}
	if answer.isCutOff(err) && !a.omitsCues {
		a.omitsCues = true
		a.warn("the model was asked again without cues, because its answer was cut off")
		return a.call(ctx, memories)
	}
	if err != nil {
		return a.modelError(err, answer)
	}
	a.output = parsed
	return nil
}

// claim leases the batch, reserves tokens, and counts the call as failed until its outcome is known.
func (a *attempt) claim(tokens int64) error {
	state := proto.CloneOf(a.Extraction)
	state.CallId = a.newCallID()
	state.InputDigest = a.inputDigest
	state.ByJob = a.byJob
	if !a.claimed {
		state.Failures++
	}
	// The budget limits only the first call about some messages, so that further calls can finish the work.
	limit := int64(math.MaxInt64)
	isFurtherCall := a.claimed || a.isRecheck() || a.isPage()
	if !isFurtherCall {
		limit = a.config.DailyTokens
	}
	_, err := a.t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		plan := &txn.Plan{Atomic: true}
		state.LeasedUntil = timestamppb.New(st.Now.Add(a.config.Timeout + commitTime))
		b, err := budget.Read(st, budget.Extraction)
		if err != nil {
			return nil, err
		}
		a.correction.Day = b.Day
		if err := a.write(st, plan, state); err != nil {
			return nil, err
		}
		if err := checkBudget(b, limit); err != nil {
			return nil, err
		}
		return plan, b.Add(st, plan, budget.Charge{Day: b.Day, Tokens: tokens})
	})
	if err == nil {
		a.Extraction, a.claimed = state, true
	}
	return err
}

func (a *attempt) newCallID() string {
	switch {
	case a.isRecheck():
		return a.firstCallID() + recheckSeparator + txn.NewID()
	case a.isPage():
		return pageCallPrefix + txn.NewID()
	}
	return "extraction-" + txn.NewID()
}

// record stores the model call in the session. failure is why it has no usable answer, or nil.
func (a *attempt) record(ctx context.Context, input string, start time.Time, answer answer, failure error) error {
	call := &request.Call{
		Aside: true, SessionID: a.reply.SessionId, CallID: a.CallId, Service: stored.ExtractionService, Agent: stored.ExtractionService,
		Input:     []message.Message{message.NewText(message.System, a.systemPrompt()), message.NewText(message.User, input)},
		MemoryIDs: a.shown, Incomplete: len(a.shown) > 0 || a.hasLaterRequests(),
		Model: a.model.name, FinishReason: answer.finishReason[:cutAt(answer.finishReason, graph.MaxNameBytes)], Usage: answer.usage,
		Start: start, End: a.Clock(),
	}
	if answer.text != "" && !a.hasLaterRequests() { // it would quote another session
		call.Output = []message.Message{message.NewText(message.Assistant, answer.text)}
	}
	if failure != nil {
		call.Error = describe(failure, answer)
	}
	// The text of a refusal may quote the request, so only the session keeps it. The text of an outage may describe the
	// API key.
	if status, ok := errors.AsType[*outbound.StatusError](failure); ok && !chat.IsOutage(failure) && !a.hasLaterRequests() {
		call.Error += ": " + status.Text
	}
	results, err := ingest.Pipeline{}.Store(ctx, a.t, &ingest.Batch{Items: record.Batch{Calls: []*request.Call{call}}})
	if err != nil {
		return err
	}
	return results.Calls[0].Err
}

func (a *attempt) logOnce(warnings []string) {
	for _, warning := range warnings {
		_, logged := a.model.logged.LoadOrStore(warning, true)
		if !logged {
			a.Logger.Warn("adapted the request of extraction", "change", warning)
		}
	}
}

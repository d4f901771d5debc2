package spend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"

	"google.golang.org/grpc"
)

var (
	// ErrLimit means that --max-calls or --max-cost allows no further call.
	ErrLimit = errors.New("spending limit reached")
	// ErrEndpoint means that the endpoint is unreachable, refuses the key or the model, or keeps failing.
	ErrEndpoint = errors.New("cannot use the model")
	// ErrOutage is an [ErrEndpoint] that may end by itself and says nothing about the call; see [Caller.ExpectOutages].
	ErrOutage = fmt.Errorf("%w at present", ErrEndpoint)
	// ErrAccount means that the endpoint also refuses a request without any user's text.
	ErrAccount = errors.New("a minimal request is refused too, so check the key, the account's balance and the model")
)

// A Call is one request to a model.
type Call struct {
	// Body is an OpenAI chat request, with "model" as a string. A json.RawMessage keeps the order of its members.
	Body map[string]any
	// OutputTokens is the expected length of the answer, for estimates; 0 if it is unknown.
	OutputTokens int64
	// ReasoningLimit, unless it is 0, replaces max_tokens once the model's reasoning has used that up. That call is repeated.
	ReasoningLimit int64
	// OptionalFormat is as in [chat.Request].
	OptionalFormat bool
	// Aside has the agent, what the call is about, and its prompt. The [Caller] sets the other fields in a copy.
	Aside *pb.RecordAsideRequest
}

func (c Call) model() string {
	model, _ := c.Body["model"].(string)
	return model
}

// A Result is the outcome of a call that was sent.
type Result struct {
	chat.Reply
	// Failure is why this call has no answer. Later calls may still succeed.
	Failure error
	// Recorded is nil if the server did not record the call. RecordErr says why, and a warning has been reported.
	Recorded  *pb.RecordAsideResponse
	RecordErr error
}

// isBilled reports whether the reply has tokens, as even a failure may.
func (r Result) isBilled() bool { return r.Tokens != nil && r.Tokens.Prompt+r.Tokens.Completion > 0 }

// A Caller makes the model calls of one evaluation, one at a time.
type Caller struct {
	options   Options
	calls     graphgrpc.CallServiceClient
	usage     graphgrpc.UsageServiceClient
	client    completer
	host      string
	keySource string

	totals      Totals
	highestCost float64
	health      health
	step        string

	warnings []string
	// raisedLimits has the output limit of each model whose reasoning has used up a lower one.
	raisedLimits map[string]int64
}

// NewCaller returns a caller that prices and records its calls on the server behind conn.
func NewCaller(conn grpc.ClientConnInterface, o Options) *Caller {
	c := &Caller{
		options: o, calls: graphgrpc.NewCallServiceClient(conn), usage: graphgrpc.NewUsageServiceClient(conn),
		totals: Totals{DryRun: o.DryRun}, raisedLimits: map[string]int64{},
	}
	switch {
	case o.Account != nil:
		c.client = o.Account
		c.host = o.Account.Host()
		c.keySource = "the server's EVALUATION_API_KEY or --evaluation-api-key-file"
	case o.Endpoint != nil:
		c.client = o.Endpoint
		c.host = o.Endpoint.Host
		c.keySource = o.Endpoint.KeySource
	}
	return c
}

// Warn reports a warning.
func (c *Caller) Warn(w Warning) {
	if c.options.OnWarning != nil {
		c.options.OnWarning(w)
	}
}

// Progress reports the current step, with what has been spent.
func (c *Caller) Progress(format string, args ...any) {
	c.step = fmt.Sprintf(format, args...)
	if c.options.OnProgress != nil {
		c.options.OnProgress(c.step, c.totals)
	}
}

// Complete makes a call and records it. An error means that the command must stop: it is [ErrLimit], [ErrEndpoint], that
// of ctx, or one about prices. The failure of a single call is in the result.
func (c *Caller) Complete(ctx context.Context, call Call) (Result, error) {
	if c.options.DryRun || c.client == nil {
		return Result{}, errors.New("no model is called in a dry run, or without an endpoint")
	}
	result, err := c.sendForReasoning(ctx, call)
	if err != nil {
		return result, err
	}
	if result.Failure == nil {
		c.warnOnce(call, result.Warnings...)
	}
	return result, c.checkEndpoint(ctx, call, result.Failure)
}

// send makes a call within the limits, and repeats it while the endpoint is busy.
func (c *Caller) send(ctx context.Context, call Call) (Result, error) {
	expected, err := c.estimate(ctx, call)
	if err != nil {
		return Result{}, err
	}
	var history retries
	for {
		if err := cmp.Or(ctx.Err(), c.checkLimits(expected)); err != nil {
			return Result{}, err
		}
		result := c.attempt(ctx, call, expected)
		if isUnsent(result.Failure) {
			return unsentOutcome(result.Failure)
		}
		pause, repeat := history.next(result, c.health)
		if !repeat {
			return result, nil
		}
		if err := c.checkLimits(expected); err != nil {
			return Result{}, fmt.Errorf("%w; the last call failed: %w", err, result.Failure)
		}
		c.wait(ctx, pause, result.Failure)
	}
}

// wait pauses before a retry, and says so. Progress omits the endpoint's text, which may quote the request.
func (c *Caller) wait(ctx context.Context, pause time.Duration, failure error) {
	if c.options.OnNotice != nil {
		c.options.OnNotice(fmt.Sprintf("retrying in %s: %s", pause, failure))
	} else {
		step := cmp.Or(c.step, "the first call")
		c.Progress("%s, waiting %s because the endpoint is busy", step, pause)
		defer c.Progress("%s", step)
	}
	select {
	case <-time.After(pause):
	case <-ctx.Done():
	}
}

// attempt sends a call once. If a model may have seen it, it is charged and recorded, even after an interruption.
func (c *Caller) attempt(ctx context.Context, call Call, expected quote) Result {
	began := time.Now()
	reply, err := c.client.Complete(ctx, chat.Request{
		Body: call.Body, Adapt: true, KeepTemperature: true, SkipBreaker: true, OptionalFormat: call.OptionalFormat,
	})
	if isUnsent(err) {
		return Result{Failure: err}
	}
	c.totals.Calls++
	empty := reply.Text+reply.Refusal+reply.FinishReason == "" && len(reply.ToolCalls) == 0
	if err == nil && empty {
		err = errors.New("model endpoint: the reply has no answer")
	}
	result := Result{Reply: reply, Failure: err}
	if err != nil {
		c.totals.Failed++
	}
	billed := result.isBilled()
	if chat.IsOutage(err) && !billed {
		return result
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	result.Recorded, result.RecordErr = c.record(ctx, call, result, began)
	if result.RecordErr != nil {
		c.countUnrecorded(result.RecordErr)
	}
	if _, refused := errors.AsType[*outbound.StatusError](err); billed || !refused {
		c.charge(ctx, expected, reply)
	}
	return result
}

// Package replay sends a recorded call to a model again, and tests which of its sources causes a bad answer.
//
// The server translates the call and removes sources. This package executes no tool, and takes no address from a record.
package replay

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

// maxReplyBytes allows for a chat request, the values of its template, and a page of its context.
const maxReplyBytes = 3*graph.MaxContextBytes + 8<<20

// A Replayer replays one recorded call.
type Replayer struct {
	conn     grpc.ClientConnInterface
	caller   *spend.Caller
	options  spend.Options
	call     *pb.GetContextResponse
	warnings []string
}

// New returns a replayer for a call, with all pages of its context.
func New(conn grpc.ClientConnInterface, options spend.Options, call *pb.GetContextResponse) *Replayer {
	return &Replayer{conn: conn, caller: spend.NewCaller(conn, options), options: options, call: call}
}

// A request is the recorded call, ready to be sent, with the reply of the server that it was made from.
type request struct {
	spend.Call
	page *pb.GetContextResponse
}

func (q request) model() string {
	model, _ := q.Body["model"].(string)
	return model
}

// read asks the server for the call as a chat request. Each member but the model stays JSON text, to keep its order.
func (r *Replayer) read(ctx context.Context, options *pb.GetContextRequest) (request, error) {
	id := r.call.ResponseId
	options.ResponseId = id
	options.PageSize = 1
	options.ChatRequest = true
	page, err := graphgrpc.NewCallServiceClient(r.conn).GetContext(ctx, options, grpc.MaxCallRecvMsgSize(maxReplyBytes))
	if err != nil {
		return request{}, err
	}
	if page.ChatRequest.GetJson() == "" {
		return request{}, fmt.Errorf("cannot replay %s: %s", id, page.ChatRequest.GetRefusal())
	}
	members := compose.Members(page.ChatRequest.Json)
	body := map[string]any{}
	for name, value := range members {
		body[name] = value
	}
	body["model"] = cmp.Or(r.options.Model, compose.Text(members["model"]))
	if body["model"] == "" {
		return request{}, spend.Usagef("the call was recorded without its model; name one with --model")
	}
	return request{page: page, Call: spend.Call{Body: body, Aside: &pb.RecordAsideRequest{About: id, Agent: "replay"}}}, nil
}

// readOriginal is like read. It also reports how the request differs from the original, and expects an answer of the
// original's length.
func (r *Replayer) readOriginal(ctx context.Context, options *pb.GetContextRequest) (request, error) {
	q, err := r.read(ctx, options)
	if err != nil {
		return q, err
	}
	for _, w := range q.page.ChatRequest.Warnings {
		r.warn("%s", w.Message)
	}
	node, err := graphgrpc.NewMemoryGraphServiceClient(r.conn).GetNode(ctx, &pb.GetNodeRequest{NodeId: r.call.ResponseId})
	q.OutputTokens = node.GetResponse().GetTokenUsage().GetCompletionTokens()
	return q, err
}

func (r *Replayer) warn(format string, args ...any) {
	warning := fmt.Sprintf(format, args...)
	r.warnings = append(r.warnings, warning)
	r.caller.Warn(spend.Warning{Text: warning})
}

func answerMessage(result spend.Result) map[string]any {
	return map[string]any{"role": "assistant", "content": result.Text, "refusal": result.Refusal, "tool_calls": result.ToolCalls}
}

// answerText returns the text and the tool calls of a new answer, in the same form as those of a recorded one.
func answerText(result spend.Result) string {
	fields, _ := structpb.NewStruct(answerMessage(result)) // it was decoded from JSON
	return judge.Text(fields)
}

type answer struct {
	Model        string `json:"model"`
	Text         string `json:"text"`
	FinishReason string `json:"finish_reason,omitempty"`
	Error        string `json:"error,omitempty"`
	// Message is a new answer as a chat message, with its tool calls apart from its text.
	Message map[string]any `json:"message,omitempty"`
}

// A Comparison is the result of a replay. Replayed is nil in a dry run.
type Comparison struct {
	ResponseID string  `json:"response_id"`
	Recorded   answer  `json:"recorded"`
	Replayed   *answer `json:"replayed,omitempty"`
	// Request is what a dry run would send.
	Request  map[string]any `json:"request,omitempty"`
	Warnings []string       `json:"warnings,omitempty"`
	Spending spend.Totals   `json:"spending"`
}

// Replay sends the call once, and returns the new answer beside the old.
func (r *Replayer) Replay(ctx context.Context, change PromptChange) (*Comparison, error) {
	q, err := r.readOriginal(ctx, &pb.GetContextRequest{Template: change.isSet()})
	if err == nil && change.isSet() {
		err = r.changePrompt(ctx, q, change)
	}
	if err != nil {
		return nil, err
	}
	return r.compare(ctx, q)
}

func (r *Replayer) compare(ctx context.Context, q request) (_ *Comparison, err error) {
	c := &Comparison{
		ResponseID: r.call.GetResponseId(),
		Recorded:   answer{Model: r.call.GetModel(), Text: judge.Text(r.call.GetOutput()), Error: r.call.GetError()},
	}
	if r.options.DryRun {
		c.Request = q.Body
		err = r.caller.Plan(ctx, q.Call, 1)
	} else {
		c.Replayed, err = r.send(ctx, q)
	}
	if err != nil {
		return nil, err
	}
	c.Warnings = append(r.warnings, r.caller.Warnings()...)
	c.Spending = r.caller.Totals()
	return c, nil
}

func (r *Replayer) send(ctx context.Context, q request) (*answer, error) {
	if r.options.OnNotice != nil {
		r.options.OnNotice("calling " + q.model())
	}
	result, err := r.caller.Complete(ctx, q.Call)
	if err := cmp.Or(err, result.Failure); err != nil {
		return nil, err
	}
	if result.CutOff() {
		r.warn("the new answer was cut off (%s)", result.FinishReason)
	}
	return &answer{
		Model: cmp.Or(result.Model, q.model()), Text: answerText(result), FinishReason: result.FinishReason,
		Message: answerMessage(result),
	}, nil
}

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

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate/spend"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxReplyBytes allows for a chat request, the values of its template, and a page of its context.
const maxReplyBytes = 3*graph.MaxContextBytes + cli.MaxReplyBytes

// A Replayer replays one recorded call.
type Replayer struct {
	Server *cli.Call
	Caller *spend.Caller
	Flags  *spend.Flags
	// Context has all pages of the call's context.
	Context *pb.GetContextResponse

	warnings []string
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
	id := r.Context.ResponseId
	options.ResponseId = id
	options.PageSize = 1
	options.ChatRequest = true
	page, err := r.Server.Calls.GetContext(ctx, options, grpc.MaxCallRecvMsgSize(maxReplyBytes))
	if err != nil {
		return request{}, err
	}
	if page.ChatRequest.GetJson() == "" {
		return request{}, fmt.Errorf("cannot replay %s: %s", id, cmp.Or(page.ChatRequest.GetRefusal(), "the server is older than 0.5.0"))
	}
	members := compose.Members(page.ChatRequest.Json)
	body := map[string]any{}
	for name, value := range members {
		body[name] = value
	}
	body["model"] = cmp.Or(r.Flags.Model, compose.Text(members["model"]))
	if body["model"] == "" {
		return request{}, cli.Usagef("the call was recorded without its model; name one with --model")
	}
	return request{page: page, Call: spend.Call{Body: body, Aside: &pb.RecordAsideRequest{About: id, Agent: "replay"}}}, nil
}

// readOriginal is like read. It also prints how the request differs from the original, and expects an answer of the
// original's length.
func (r *Replayer) readOriginal(ctx context.Context, options *pb.GetContextRequest) (request, error) {
	q, err := r.read(ctx, options)
	if err != nil {
		return q, err
	}
	for _, w := range q.page.ChatRequest.Warnings {
		r.warn("%s", w.Message)
	}
	node, err := r.Server.Graph.GetNode(ctx, &pb.GetNodeRequest{NodeId: r.Context.ResponseId})
	q.OutputTokens = node.GetResponse().GetTokenUsage().GetCompletionTokens()
	return q, err
}

func (r *Replayer) warn(format string, args ...any) {
	warning := fmt.Sprintf(format, args...)
	r.warnings = append(r.warnings, warning)
	r.Server.PrintWarnings([]string{warning})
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

type comparison struct {
	ResponseID string  `json:"response_id"`
	Recorded   answer  `json:"recorded"`
	Replayed   *answer `json:"replayed,omitempty"`
	// Request is what a dry run would send.
	Request  map[string]any `json:"request,omitempty"`
	Warnings []string       `json:"warnings,omitempty"`
	Spending spend.Totals   `json:"spending"`
}

// Replay sends the call once, and prints the new answer beside the old.
func (r *Replayer) Replay(ctx context.Context, change PromptChange) error {
	q, err := r.readOriginal(ctx, &pb.GetContextRequest{Template: change.isSet()})
	if err == nil && change.isSet() {
		err = r.changePrompt(ctx, q, change)
	}
	if err != nil {
		return err
	}
	return r.compare(ctx, q)
}

func (r *Replayer) compare(ctx context.Context, q request) (err error) {
	c := comparison{
		ResponseID: r.Context.GetResponseId(),
		Recorded:   answer{Model: r.Context.GetModel(), Text: judge.Text(r.Context.GetOutput()), Error: r.Context.GetError()},
	}
	if r.Flags.DryRun {
		c.Request = q.Body
		err = r.Caller.Plan(ctx, q.Call, 1)
	} else {
		c.Replayed, err = r.send(ctx, q)
	}
	if err != nil {
		return err
	}
	c.Warnings = append(r.warnings, r.Caller.Warnings()...)
	c.Spending = r.Caller.Totals()
	return r.Server.Out.ShowValue(c, c.text)
}

func (r *Replayer) send(ctx context.Context, q request) (*answer, error) {
	fmt.Fprintln(r.Server.Stderr, "calling", render.Sanitize(q.model()))
	result, err := r.Caller.Complete(ctx, q.Call)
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

func (c comparison) text() string {
	if c.Replayed == nil {
		return c.Spending.String()
	}
	return c.Recorded.text("recorded") + "\n" + c.Replayed.text("replayed") + "\n" + c.Spending.String()
}

func (a answer) text(label string) string {
	return render.Fields(label, cmp.Or(a.Model, "unknown model"), "answer", cmp.Or(a.Text, "(no text)"), "failed", a.Error)
}

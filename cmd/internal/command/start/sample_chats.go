package start

// This file generates the parts of the sample that have no fault: long conversations, safety checks and a noisy score.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A chatSample is the section `chats` of sample_calls.yaml.
type chatSample struct {
	System   string
	Sessions []struct {
		Order, User string
		HoursAgo    int `yaml:"hours_ago"`
		Turns       int
	}
	Turns []sampleStep
}

func (s *chatSample) record(ctx context.Context, conn grpc.ClientConnInterface, now time.Time) error {
	var calls []*pb.RecordCallRequest
	scores := &pb.BatchScoresRequest{}
	for _, session := range s.Sessions {
		c := &chat{order: session.Order, user: session.User, history: []any{chatMessage("system", s.System)}}
		c.now = now.Add(-time.Duration(session.HoursAgo) * time.Hour)
		for _, turn := range s.Turns[:session.Turns] {
			answer, err := c.play(turn)
			if err != nil {
				return err
			}
			c.calls = append(c.calls, safetyCheck(answer, turn.Say))
			scores.Scores = append(scores.Scores, hallucination(answer))
		}
		calls = append(calls, c.calls...)
	}
	if err := recordCalls(ctx, conn, calls); err != nil {
		return err
	}
	_, err := graphgrpc.NewScoreServiceClient(conn).Batch(ctx, scores)
	return err
}

// A chat collects the calls of one conversation about an order.
type chat struct {
	sampleClock
	order, user, traceID string
	history              []any
	cachedTokens         int
	calls                []*pb.RecordCallRequest
}

// play adds a call for each tool of a turn, and returns the call that then answers.
func (c *chat) play(turn sampleStep) (*pb.RecordCallRequest, error) {
	c.after(40_000)
	c.traceID = sampleTraceID(c.order + turn.User)
	c.history = append(c.history, chatMessage("user", strings.ReplaceAll(turn.User, "ORDER", c.order)))
	for _, tool := range turn.Tools {
		id := fmt.Sprint("tool-", c.order, "-", len(c.calls))
		request := toolCall(id, tool.Name, strings.ReplaceAll(tool.Arguments, "ORDER", c.order))
		call, err := c.call(map[string]any{"role": "assistant", "tool_calls": []any{request}})
		if err != nil {
			return nil, err
		}
		call.ToolExecutions = []*pb.ToolExecution{{
			ToolCallId: id, Name: tool.Name, Error: tool.Error, StartTime: c.after(5), EndTime: c.after(tool.Ms),
		}}
		c.history = append(c.history, map[string]any{"role": "tool", "tool_call_id": id, "content": cmp.Or(tool.Error, tool.Result)})
	}
	return c.call(chatMessage("assistant", turn.Say))
}

func (c *chat) call(message map[string]any) (*pb.RecordCallRequest, error) {
	output, err := structpb.NewValue(message)
	if err != nil {
		return nil, err
	}
	input := render.CompactJSON(c.history)
	inputTokens := 1100 + len(input)/4
	outputTokens := len(render.CompactJSON(message)) / 4
	key := "order-" + c.order
	call := &pb.RecordCallRequest{
		SessionKey: key, CallId: fmt.Sprint(key, "-", len(c.calls)+1), TraceId: c.traceID, Agent: "orders", Model: answeringModel,
		InputJson: requestBody(input), Output: output, Usage: tokenUsage(inputTokens, c.cachedTokens, outputTokens),
		StartTime: c.after(20), EndTime: c.after(400 + 12*outputTokens), Environment: "production", Tags: []string{sampleLabel},
		SessionMetadata: map[string]string{"user": c.user, "sample": sampleLabel},
	}
	c.cachedTokens = inputTokens
	c.history = append(c.history, message)
	c.calls = append(c.calls, call)
	return call, nil
}

// safetyCheck returns the call that approves the text of an answer. It is the last call of the answer's trace.
func safetyCheck(answer *pb.RecordCallRequest, text string) *pb.RecordCallRequest {
	clock := sampleClock{now: answer.EndTime.AsTime()}
	input := render.CompactJSON([]any{
		chatMessage("system", "You check replies to customers for abuse and personal data. Answer SAFE or UNSAFE."),
		chatMessage("user", "Reply to check: "+text),
	})
	return &pb.RecordCallRequest{
		SessionKey: answer.SessionKey, CallId: answer.CallId + "-check", TraceId: answer.TraceId, Agent: "safety", Model: "atlas-mini",
		InputJson: input, Output: structpb.NewStringValue("SAFE"), Usage: tokenUsage(len(input)/4, 0, 1),
		StartTime: clock.after(10), EndTime: clock.after(180),
		Environment: answer.Environment, Tags: answer.Tags, SessionMetadata: answer.SessionMetadata,
	}
}

// hallucination returns a judge's rating of an answer. It is noise that depends only on the call's id.
func hallucination(answer *pb.RecordCallRequest) *pb.Score {
	uniform := float64(sha256.Sum256([]byte(answer.CallId))[0]) / math.MaxUint8
	value := structpb.NewNumberValue(math.Round(70*math.Pow(uniform, 3)) / 100)
	return &pb.Score{CallId: answer.CallId, Name: "hallucination", Value: value, Source: sampleLabel, Timestamp: answer.EndTime}
}

func sampleTraceID(name string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(name))) }

func chatMessage(role, content string) map[string]any {
	return map[string]any{"role": role, "content": content}
}

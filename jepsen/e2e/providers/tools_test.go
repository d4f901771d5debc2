package providers

import (
	"context"
	"testing"

	"github.com/anthropics/anthropic-sdk-go"
	"github.com/openai/openai-go/v3"
	"google.golang.org/genai"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// Each SDK resends its own accumulation of a stream. The graph must recognize it as the recorded answer.
func TestAToolLoopContinuesTheStreamedAnswer(t *testing.T) {
	a := start(t, 1)
	for api, loop := range map[string]func(context.Context, string){"chat": a.openAILoop, "messages": a.anthropicLoop, "generate": a.googleLoop} {
		loop(client.WithSession(t.Context(), client.Session{User: "ada", Environment: api}), "ask ada "+api+" stream")
	}
	a.compare()
	for i := 0; i < 6; i += 2 {
		first, err := a.graph.Calls().GetContext(t.Context(), &pb.GetContextRequest{ResponseId: a.mock.answered[i]})
		must(t, err)
		second, err := a.graph.Calls().GetContext(t.Context(), &pb.GetContextRequest{ResponseId: a.mock.answered[i+1]})
		must(t, err)
		if len(second.NodeIds) != 3 || second.NodeIds[1] != first.ResponseId {
			t.Errorf("the history lacks the response %s: %v", first.ResponseId, second)
		}
	}
}

func (a *application) openAILoop(ctx context.Context, question string) {
	params := openai.ChatCompletionNewParams{Model: "m", Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage(question)}}
	for range 2 {
		var whole openai.ChatCompletionAccumulator
		events := a.sdks.openai.Chat.Completions.NewStreaming(ctx, params)
		for events.Next() {
			whole.AddChunk(events.Current())
		}
		must(a.t, events.Err())
		answer := whole.Choices[0].Message
		params.Messages = append(params.Messages, answer.ToParam(), openai.ToolMessage("sunny", answer.ToolCalls[0].ID))
	}
}

func (a *application) anthropicLoop(ctx context.Context, question string) {
	messages := []anthropic.MessageParam{anthropic.NewUserMessage(anthropic.NewTextBlock(question))}
	for range 2 {
		var answer anthropic.Message
		events := a.sdks.anthropic.Messages.NewStreaming(ctx, anthropic.MessageNewParams{Model: "m", MaxTokens: 100, Messages: messages})
		for events.Next() {
			must(a.t, answer.Accumulate(events.Current()))
		}
		must(a.t, events.Err())
		result := anthropic.NewToolResultBlock(answer.Content[1].ID, "sunny", false)
		messages = append(messages, answer.ToParam(), anthropic.NewUserMessage(result))
	}
}

func (a *application) googleLoop(ctx context.Context, question string) {
	chat, err := a.sdks.google.Chats.Create(ctx, "m", nil, nil)
	must(a.t, err)
	result := genai.NewPartFromFunctionResponse("weather", map[string]any{"sky": "sunny"})
	for _, part := range []*genai.Part{genai.NewPartFromText(question), result} {
		for _, err := range chat.SendStream(ctx, part) {
			must(a.t, err)
		}
	}
}

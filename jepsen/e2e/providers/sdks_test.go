package providers

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/anthropics/anthropic-sdk-go"
	anthropicoption "github.com/anthropics/anthropic-sdk-go/option"
	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
	"github.com/openai/openai-go/v3/responses"
	"google.golang.org/genai"
	"google.golang.org/genai/interactions/models/interactions"
	"google.golang.org/genai/interactions/models/operations"
)

const apiKey = "key-of-the-mock"

type sdks struct {
	openai    openai.Client
	anthropic anthropic.Client
	google    *genai.Client
}

func newSDKs(t *testing.T, url string, recording *http.Client) *sdks {
	t.Helper()
	google, err := genai.NewClient(t.Context(), &genai.ClientConfig{
		Backend: genai.BackendGeminiAPI, APIKey: apiKey, HTTPClient: recording,
		HTTPOptions: genai.HTTPOptions{BaseURL: url, RetryOptions: &genai.HTTPRetryOptions{}},
	})
	must(t, err)
	return &sdks{
		openai:    openai.NewClient(option.WithBaseURL(url), option.WithAPIKey(apiKey), option.WithHTTPClient(recording)),
		anthropic: anthropic.NewClient(anthropicoption.WithBaseURL(url), anthropicoption.WithAPIKey(apiKey), anthropicoption.WithHTTPClient(recording)),
		google:    google,
	}
}

func isStreamed(question string) bool {
	return strings.HasSuffix(question, "stream") || strings.HasSuffix(question, "cut") || leavesEarly(question)
}

func leavesEarly(question string) bool { return strings.HasSuffix(question, "leave") }

type stream interface {
	Next() bool
	Err() error
	Close() error
}

// read does not close a stream that it reads to the end, as in the SDKs' own examples.
func read(s stream, question string) error {
	for s.Next() {
		if leavesEarly(question) {
			return s.Close()
		}
	}
	return s.Err()
}

func (s *sdks) chat(ctx context.Context, question string) error {
	params := openai.ChatCompletionNewParams{Model: "m", Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage(question)}}
	if isStreamed(question) {
		return read(s.openai.Chat.Completions.NewStreaming(ctx, params), question)
	}
	_, err := s.openai.Chat.Completions.New(ctx, params)
	return err
}

func (s *sdks) responses(ctx context.Context, question string) error {
	params := responses.ResponseNewParams{Model: "m", Input: responses.ResponseNewParamsInputUnion{OfString: openai.String(question)}}
	if isStreamed(question) {
		return read(s.openai.Responses.NewStreaming(ctx, params), question)
	}
	_, err := s.openai.Responses.New(ctx, params)
	return err
}

func (s *sdks) embeddings(ctx context.Context, question string) error {
	input := openai.EmbeddingNewParamsInputUnion{OfString: openai.String(question)}
	_, err := s.openai.Embeddings.New(ctx, openai.EmbeddingNewParams{Model: "m", Input: input})
	return err
}

func (s *sdks) messages(ctx context.Context, question string) error {
	messages := []anthropic.MessageParam{anthropic.NewUserMessage(anthropic.NewTextBlock(question))}
	params := anthropic.MessageNewParams{Model: "m", MaxTokens: 100, Messages: messages}
	if isStreamed(question) {
		return read(s.anthropic.Messages.NewStreaming(ctx, params), question)
	}
	_, err := s.anthropic.Messages.New(ctx, params)
	return err
}

func (s *sdks) generate(ctx context.Context, question string) error {
	if !isStreamed(question) {
		_, err := s.google.Models.GenerateContent(ctx, "m", genai.Text(question), nil)
		return err
	}
	for _, err := range s.google.Models.GenerateContentStream(ctx, "m", genai.Text(question), nil) {
		if err != nil || leavesEarly(question) {
			return err
		}
	}
	return nil
}

func (s *sdks) interactions(ctx context.Context, question string) error {
	body := operations.NewCreateInteractionRequestBody(interactions.CreateModelInteraction{
		Model: "m", Input: new(interactions.NewInteractionsInput(question)), Stream: new(isStreamed(question)),
	})
	reply, err := s.google.Interactions.Create(ctx, operations.CreateInteractionRequest{Body: body})
	if err != nil || !isStreamed(question) {
		return err
	}
	return read(reply.InteractionSSEStreamEvent, question)
}

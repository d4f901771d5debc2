package start

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/base64"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"reflect"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

//go:embed sample_calls.yaml
var sampleCalls []byte

// A sampleStory is a conversation of sample_calls.yaml, which describes the fields.
type sampleStory struct {
	Title, Key, User string
	Release          string
	HoursAgo         float64 `yaml:"hours_ago"`
	Tokens           int
	Steps            []sampleStep
}

type sampleStep struct {
	User, Say, Reasoning, Error, Remember string
	Agent, Model, System, Handoff, Finish string
	Picture                               bool
	Ms, Rewind, Forget                    int
	Publish, Comment                      string
	Recall                                bool
	Helpful                               *bool
	Case                                  *sampleCase
	Documents                             []*pb.Document
	Tools                                 []struct {
		Name, Arguments, Result, Error string
		Ms                             int
	}
}

// recordSample records model calls of the two weeks before now, and prices for their models.
func recordSample(ctx context.Context, conn grpc.ClientConnInterface, now time.Time) error {
	var sample struct {
		Prices      map[string][3]float64
		Stories     []sampleStory
		Support     supportSample
		Chats       chatSample
		Definitions []*pb.ScoreDefinition
	}
	if err := yaml.Unmarshal(sampleCalls, &sample); err != nil {
		return err
	}
	prices := &pb.UpdatePricesRequest{}
	for model, price := range sample.Prices {
		prices.Prices = append(prices.Prices, &pb.ModelPrice{Model: model, Input: &price[0], Output: &price[1], CachedInput: &price[2]})
	}
	if _, err := graphgrpc.NewUsageServiceClient(conn).UpdatePrices(ctx, prices); err != nil {
		return err
	}
	for _, story := range sample.Stories {
		r := &storyRecorder{conn: conn, story: story, inputs: map[string][]any{}}
		r.now = now.Add(-time.Duration(story.HoursAgo * float64(time.Hour)))
		for _, step := range story.Steps {
			if err := r.play(ctx, step); err != nil {
				return err
			}
		}
	}
	if err := sample.Support.record(ctx, conn, now); err != nil {
		return err
	}
	if err := sample.Chats.record(ctx, conn, now); err != nil {
		return err
	}
	for _, definition := range sample.Definitions {
		if _, err := graphgrpc.NewScoreServiceClient(conn).SetDefinition(ctx, definition); err != nil {
			return err
		}
	}
	return nil
}

// A storyRecorder behaves like an application: it sends the whole history with each call.
type storyRecorder struct {
	sampleClock
	conn                               grpc.ClientConnInterface
	story                              sampleStory
	history                            []any
	agent, model, system, lastResponse string
	calls                              int
	template                           *pb.CallTemplate
	// documents and memoryIDs were retrieved for the next call.
	documents []*pb.Document
	memoryIDs []string
	// inputs has the last input of each model, as its prompt cache does.
	inputs map[string][]any
}

// A sampleClock is the time in a conversation.
type sampleClock struct{ now time.Time }

func (c *sampleClock) after(ms int) *timestamppb.Timestamp {
	c.now = c.now.Add(time.Duration(ms) * time.Millisecond)
	return timestamppb.New(c.now)
}

func (r *storyRecorder) play(ctx context.Context, step sampleStep) error {
	r.history = r.history[step.Forget : len(r.history)-step.Rewind]
	if step.User == "" {
		return r.call(ctx, step)
	}
	content := []any{map[string]any{"type": "text", "text": step.User}}
	if step.Picture {
		url, err := samplePicture()
		if err != nil {
			return err
		}
		content = append(content, map[string]any{"type": "image_url", "image_url": map[string]any{"url": url}})
	}
	retrieved, err := r.retrieve(ctx, step)
	if err != nil {
		return err
	}
	for _, text := range retrieved {
		content = append(content, map[string]any{"type": "text", "text": "\n> " + text})
	}
	r.after(20_000)
	r.history = append(r.history, map[string]any{"role": "user", "content": content})
	return nil
}

// retrieve returns the texts that go with a user message: the best of its documents, and the user's memories.
func (r *storyRecorder) retrieve(ctx context.Context, step sampleStep) (texts []string, err error) {
	r.documents = step.Documents
	r.memoryIDs = nil
	if len(step.Documents) > 0 {
		texts = append(texts, step.Documents[0].Text)
	}
	if !step.Recall {
		return texts, nil
	}
	list, err := graphgrpc.NewMemoryServiceClient(r.conn).List(ctx, &pb.ListMemoriesRequest{Namespace: []string{"users", r.story.User}})
	for _, m := range list.GetMemories() {
		texts = append(texts, m.GetText())
		r.memoryIDs = append(r.memoryIDs, m.GetId())
	}
	return texts, err
}

// inputTokens invents the size of an input, and of the prefix that the model has seen before.
func (r *storyRecorder) inputTokens(input []any) (all, cached int) {
	size := func(messages int) int { return cmp.Or(r.story.Tokens, 180) + 45*messages }
	for i, m := range r.inputs[r.model] {
		if i == len(input) || !reflect.DeepEqual(m, input[i]) {
			break
		}
		cached = size(i + 1)
	}
	r.inputs[r.model] = input
	return size(len(input)), cached
}

func (r *storyRecorder) call(ctx context.Context, step sampleStep) error {
	if step.Publish != "" {
		if err := r.publishPrompt(ctx, step); err != nil {
			return err
		}
	}
	r.agent = cmp.Or(step.Agent, r.agent)
	r.model = cmp.Or(step.Model, r.model)
	r.system = cmp.Or(step.System, r.system)
	r.calls++
	req := &pb.RecordCallRequest{
		SessionKey: r.story.Key, CallId: fmt.Sprint(r.story.Key, "-", r.calls), Agent: r.agent, Model: r.model, Error: step.Error,
		SessionMetadata: map[string]string{"user": r.story.User, "sample": sampleLabel}, StartTime: r.after(20), EndTime: r.after(step.Ms),
		Template: r.template, Documents: r.documents, MemoryIds: r.memoryIDs, Release: r.story.Release, FinishReason: step.Finish,
	}
	if r.story.Title != "" {
		req.SessionMetadata["title"] = r.story.Title
	}
	system := strings.ReplaceAll(r.system, "{{time}}", r.now.UTC().Format(time.TimeOnly))
	input := slices.Concat([]any{map[string]any{"role": "system", "content": system}}, r.history)
	inputTokens, cachedTokens := r.inputTokens(input)
	var toolCalls, results []any
	for i, tool := range step.Tools {
		id := fmt.Sprint(req.CallId, "-", i)
		toolCalls = append(toolCalls, toolCall(id, tool.Name, tool.Arguments))
		results = append(results, map[string]any{"role": "tool", "tool_call_id": id, "content": cmp.Or(tool.Error, tool.Result)})
		req.ToolExecutions = append(req.ToolExecutions, &pb.ToolExecution{
			ToolCallId: id, Name: tool.Name, Error: tool.Error, StartTime: r.after(5), EndTime: r.after(tool.Ms),
		})
	}
	output := map[string]any{"role": "assistant", "content": step.Say, "reasoning_content": step.Reasoning, "tool_calls": toolCalls}
	values, err := structpb.NewList([]any{input, output, map[string]any{"temperature": 0.2, "max_tokens": 1024}})
	if err != nil {
		return err
	}
	req.Input = values.Values[0]
	req.Parameters = values.Values[2].GetStructValue()
	if step.Error == "" {
		req.Output = values.Values[1]
		req.Usage = tokenUsage(inputTokens, cachedTokens, 12+(len(step.Say)+len(step.Reasoning))/4+24*len(toolCalls))
		r.history = slices.Concat(r.history, []any{output}, results)
	}
	reply, err := graphgrpc.NewCallServiceClient(r.conn).RecordCall(ctx, req)
	if err == nil && step.Handoff != "" {
		err = r.handOff(ctx, reply.GetResponseId(), step.Handoff)
	}
	if err == nil && step.Remember != "" {
		_, err = graphgrpc.NewMemoryServiceClient(r.conn).Put(ctx, &pb.PutMemoryRequest{
			Namespace: []string{"users", r.story.User}, User: r.story.User, Text: step.Remember,
			SourceIds: []string{reply.GetResponseId()},
		})
	}
	r.lastResponse = reply.GetResponseId()
	if err == nil && step.Helpful != nil {
		err = r.score(ctx, step)
	}
	if err == nil && step.Case != nil {
		err = r.addCase(ctx, step.Case)
	}
	return err
}

func toolCall(id, name, arguments string) map[string]any {
	return map[string]any{"id": id, "type": "function", "function": map[string]any{"name": name, "arguments": arguments}}
}

func tokenUsage(input, cached, output int) *structpb.Struct {
	usage, _ := structpb.NewStruct(map[string]any{ // numbers always convert
		"prompt_tokens": input, "prompt_tokens_details": map[string]any{"cached_tokens": cached}, "completion_tokens": output,
	})
	return usage
}

// handOff links the previous response to the agent of this one.
func (r *storyRecorder) handOff(ctx context.Context, responseID, reason string) error {
	graph := graphgrpc.NewMemoryGraphServiceClient(r.conn)
	response, err := graph.GetNode(ctx, &pb.GetNodeRequest{NodeId: responseID})
	if err == nil {
		_, err = graph.CreateEdge(ctx, &pb.CreateEdgeRequest{Edge: &pb.Edge{
			FromNodeId: r.lastResponse, ToNodeId: response.GetRecording().GetCall().GetAgentId(), Type: pb.EdgeType_EDGE_TYPE_TRANSFERS_TO,
			Properties: map[string]string{"handoff_reason": reason},
		}})
	}
	return err
}

// samplePicture returns a bar chart with a step in it, as a data URL.
func samplePicture() (string, error) {
	picture := image.NewPaletted(image.Rect(0, 0, 368, 120), color.Palette{color.White, color.RGBA{R: 85, G: 97, B: 224, A: 255}})
	for i := range 30 {
		height := 16 + i*7%9 + 72*(i/19)
		draw.Draw(picture, image.Rect(6+12*i, 114-height, 14+12*i, 114), image.NewUniform(picture.Palette[1]), image.Point{}, draw.Src)
	}
	var encoded bytes.Buffer
	err := png.Encode(&encoded, picture)
	return "data:image/png;base64," + base64.StdEncoding.EncodeToString(encoded.Bytes()), err
}

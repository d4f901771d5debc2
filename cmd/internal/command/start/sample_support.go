package start

// This file generates the traffic that docs/start/tutorial.md investigates.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// sampleLabel marks sessions, calls and scores as invented.
	sampleLabel    = "generated"
	supportPrompt  = "support"
	supportDataset = "support-basics"
	// As with real providers, a reply names a dated version of the model. A call that fails has only the requested name.
	requestedModel = "beacon-1"
	answeringModel = "beacon-1-2026-03-02"

	day            = 24 * time.Hour
	supportPeriod  = 14 * day
	supportTickets = 280
	// The ages of the two faults.
	outdatedDocumentAge = 6 * day
	secondPromptAge     = 4 * day
)

// A supportSample is the section `support` of sample_calls.yaml.
type supportSample struct {
	// Prompts has the commit message and the instructions of each version.
	Prompts [][2]string
	// Topics has questions, each with the source and the text of its policy.
	Topics   [][3]string
	Outdated *pb.Document
}

func (s *supportSample) record(ctx context.Context, conn grpc.ClientConnInterface, now time.Time) error {
	for i, prompt := range s.Prompts {
		_, err := graphgrpc.NewPromptServiceClient(conn).CreatePrompt(ctx, &pb.Prompt{
			Name: supportPrompt, Type: "chat", Text: s.messages(i+1, "{{policy}}", "{{question}}"),
			CommitMessage: prompt[0], Labels: []string{"production"},
		})
		if err != nil {
			return err
		}
	}
	if err := backdatePrompt(ctx, conn, supportPrompt, now.Add(-supportPeriod-time.Hour), now.Add(-secondPromptAge)); err != nil {
		return err
	}
	var calls, checks []*pb.RecordCallRequest
	scores := &pb.BatchScoresRequest{}
	for i := range supportTickets {
		call := s.ticket(i, now)
		calls = append(calls, call)
		if call.Error != "" {
			continue
		}
		scores.Scores = append(scores.Scores, s.feedback(i, call)...)
		scores.Scores = append(scores.Scores, hallucination(call))
		if i%3 == 0 { // checking every answer would slow the start
			call.TraceId = sampleTraceID(call.CallId)
			checks = append(checks, safetyCheck(call, call.Output.GetStringValue()))
		}
	}
	if err := recordCalls(ctx, conn, slices.Concat(calls, checks)); err != nil {
		return err
	}
	if _, err := graphgrpc.NewScoreServiceClient(conn).Batch(ctx, scores); err != nil {
		return err
	}
	return s.runExperiments(ctx, conn, calls[:len(s.Topics)], now)
}

func recordCalls(ctx context.Context, conn grpc.ClientConnInterface, calls []*pb.RecordCallRequest) error {
	reply, err := graphgrpc.NewCallServiceClient(conn).RecordCalls(ctx, &pb.RecordCallsRequest{Calls: calls})
	for _, result := range reply.GetResults() {
		if result.Error != nil {
			return errors.New(result.Error.Message)
		}
	}
	return err
}

func (s *supportSample) messages(version int, policy, question string) string {
	return render.CompactJSON([]map[string]string{
		{"role": "system", "content": s.Prompts[version-1][1] + "\nPolicy: " + policy},
		{"role": "user", "content": question},
	})
}

// requestBody returns a request for requestedModel. messages is JSON.
func requestBody(messages string) string {
	return fmt.Sprintf(`{"model":%q,"messages":%s}`, requestedModel, messages)
}

func (s *supportSample) topic(i int) (question string, policy *pb.Document) {
	t := s.Topics[i%len(s.Topics)]
	return t[0], &pb.Document{Source: t[1], Text: t[2]}
}

// answer invents a call that ends at a time.
func (s *supportSample) answer(version int, question string, policy *pb.Document, end time.Time) *pb.RecordCallRequest {
	output := policy.Text
	if first, _, found := strings.Cut(output, ". "); found && version == 2 {
		output = first + "."
	}
	input := s.messages(version, policy.Text, question)
	latency := time.Duration(400+9*len(output)) * time.Millisecond
	return &pb.RecordCallRequest{
		Agent: "support", Model: answeringModel, InputJson: requestBody(input), Output: structpb.NewStringValue(output),
		Template: &pb.CallTemplate{Name: supportPrompt, Version: fmt.Sprint(version)}, Documents: []*pb.Document{policy},
		StartTime: timestamppb.New(end.Add(-latency)), EndTime: timestamppb.New(end),
		Tags: []string{sampleLabel}, SessionMetadata: map[string]string{"sample": sampleLabel},
		Usage: tokenUsage(900+len(input)/4, 0, len(output)/4),
	}
}

// ticket returns the call of a customer. The last one ends half an hour before now.
func (s *supportSample) ticket(i int, now time.Time) *pb.RecordCallRequest {
	age := supportPeriod/supportTickets*time.Duration(supportTickets-1-i) + 30*time.Minute
	question, policy := s.topic(i)
	if age < outdatedDocumentAge && policy.Source == s.Outdated.Id {
		policy = &pb.Document{Source: s.Outdated.Source, Text: s.Outdated.Text}
	}
	version := 1
	if age < secondPromptAge {
		version = 2
	}
	call := s.answer(version, question, policy, now.Add(-age))
	call.SessionKey = fmt.Sprint("ticket-", 4001+i)
	call.CallId = call.SessionKey + "-1"
	call.Environment = "production"
	call.SessionMetadata["user"] = fmt.Sprint("customer-", 1+i*7%45)
	if i%47 == 30 {
		call.Error = "503 Service Unavailable: the model is overloaded"
		call.Model = requestedModel
		call.Output = nil
		call.Usage = nil
	}
	return call
}

// feedback returns the vote on a ticket's answer and, if that is wrong, its correction. In the first week a few right
// answers are voted down.
func (s *supportSample) feedback(i int, call *pb.RecordCallRequest) []*pb.Score {
	_, policy := s.topic(i)
	score := func(name string, value *structpb.Value) *pb.Score {
		return &pb.Score{CallId: call.CallId, Name: name, Value: value, Source: sampleLabel, Timestamp: call.EndTime}
	}
	if call.Output.GetStringValue() == policy.Text {
		return []*pb.Score{score("helpful", structpb.NewBoolValue(i%25 != 19 || i > supportTickets/2))}
	}
	vote := score("helpful", structpb.NewBoolValue(false))
	vote.Comment = "The answer left out the condition."
	if call.Documents[0].Source == s.Outdated.Source {
		vote.Comment = "I was charged for shipping."
	}
	correction := score("correction", structpb.NewStringValue(policy.Text))
	correction.DataType = "correction"
	return []*pb.Score{vote, correction}
}

// runExperiments makes a dataset of one right answer for each topic, and runs each version of the prompt on it.
func (s *supportSample) runExperiments(ctx context.Context, conn grpc.ClientConnInterface, right []*pb.RecordCallRequest, now time.Time) error {
	datasets := graphgrpc.NewDatasetServiceClient(conn)
	_, err := datasets.PutDataset(ctx, &pb.Dataset{Name: supportDataset, Description: new("Generated: one question for each topic")})
	for i := 0; i < len(right) && err == nil; i++ {
		_, err = datasets.PutItem(ctx, &pb.DatasetItem{
			Dataset: supportDataset, Id: right[i].SessionKey, SourceResponseId: right[i].CallId, ExpectedOutput: right[i].Output,
		})
	}
	for version := 1; version <= len(s.Prompts) && err == nil; version++ {
		run := &pb.PutDatasetRunRequest{Run: &pb.DatasetRun{Dataset: supportDataset, Name: fmt.Sprint("v", version)}}
		var calls []*pb.RecordCallRequest
		for i, ticket := range right {
			question, policy := s.topic(i)
			call := s.answer(version, question, policy, now.Add(-day))
			call.CallId = fmt.Sprintf("experiment-v%d-%d", version, i+1)
			call.SessionKey = call.CallId
			call.Environment = "experiment"
			calls = append(calls, call)
			correct := structpb.NewBoolValue(call.Output.GetStringValue() == policy.Text)
			run.Items = append(run.Items, &pb.DatasetRunItem{
				ItemId: ticket.SessionKey, CallIds: []string{call.CallId}, Scores: map[string]*structpb.Value{"correct": correct},
			})
		}
		if err := recordCalls(ctx, conn, calls); err != nil {
			return err
		}
		_, err = datasets.PutRun(ctx, run)
	}
	return err
}

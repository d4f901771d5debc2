package records

import (
	"cmp"

	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An Event is a call, an answer in a chat, a span, or the log records that one export request has of one trace.
type Event struct {
	Where    string
	Call     *pb.RecordCallRequest
	Answer   *pb.ImportAnswer
	Span     *tracepb.Span
	Resource *resourcepb.Resource
	Logs     *logspb.ResourceLogs
	// Time is that of Answer, if the file states it.
	Time *timestamppb.Timestamp
	// Input has the messages that Answer adds before Turn, which is nil if they are unanswered.
	Input []*Turn
	Turn  *Turn
	// Source is the file of Answer.
	Source string
	// Scope is the name of the instrumentation that made Span, if the file has it.
	Scope string
	Trace string
	// Scores are those of the trace, on its first event.
	Scores []*pb.Score
	// Request is the position of its OTLP request. Two are never joined, because the first report of a call sets its times.
	Request string
	// Earlier are the ids that an earlier release may have given to the session of the event, and Mark is the id of the
	// trace or observation that it noted on the nodes.
	Earlier []string
	Mark    string
	// Placeholder marks the model call that stands for a trace without observations. Observation marks any of those.
	Placeholder, Observation bool
}

// ChatCall returns the call of Answer, or what is in its place.
func (e Event) ChatCall() *pb.RecordCallRequest { return cmp.Or(e.Answer.Call, e.Answer.Unanswered) }

// Emit yields events that have no session in the record builder.
func (s *Builder) Emit(events []Event) error {
	if len(events) == 0 {
		return nil
	}
	return s.yield(Batch{Events: events})
}

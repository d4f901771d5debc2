package importer

import (
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An event is a call, a span, or the log records that one export request has of one trace.
type event struct {
	where    string
	call     *pb.RecordCallRequest
	span     *tracepb.Span
	resource *resourcepb.Resource
	logs     *logspb.ResourceLogs
	trace    string
	// scores are those of the trace, on its first event.
	scores []*pb.Score
	// request is the position of its OTLP request. Two are never joined, because the first report of a call sets its times.
	request string
	// earlier are the ids that an earlier release may have given to the session of the event, and mark is the id of the
	// trace or observation that it noted on the nodes.
	earlier []string
	mark    string
	// placeholder marks the model call that stands for a trace without observations. observation marks any of those.
	placeholder, observation bool
}

// emit yields events that have no session in the record builder.
func (s *scribe) emit(events []event) error {
	if len(events) == 0 {
		return nil
	}
	return s.yield(recordBatch{events: events})
}

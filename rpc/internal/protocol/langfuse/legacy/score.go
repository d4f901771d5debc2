package legacy

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Score translates a score event. The trace of an observation is left empty if the event does not name it.
func Score(e Event) (s *pb.Score, err error) {
	text := func(member string) string { return message.JSONText(e.Body[member]) }
	s = &pb.Score{
		Id: text("id"), Name: text("name"), Comment: text("comment"), Source: strings.ToLower(cmp.Or(text("source"), "api")),
		TraceId: text("traceId"), SpanId: text("observationId"), SessionKey: text("sessionId"), RunId: text("datasetRunId"),
		DataType: text("dataType"), Environment: text("environment"), ConfigId: text("configId"), QueueId: text("queueId"),
	}
	for member, into := range map[string]**structpb.Value{"value": &s.Value, "metadata": &s.Metadata} {
		if e.Body[member] != nil {
			*into, err = structpb.NewValue(e.Body[member])
		}
		if err != nil {
			return nil, graph.Invalidf(member, "has a number that is out of range")
		}
	}
	if s.TraceId != "" || s.SpanId != "" { // a score has one target, and the others follow from its trace
		s.SessionKey, s.RunId = "", ""
	}
	stated, err := ParseTime("timestamp", text("timestamp"))
	if at := cmp.Or(stated, e.Timestamp); !at.IsZero() {
		s.Timestamp = timestamppb.New(at)
	}
	return s, err
}

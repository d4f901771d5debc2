package investigate

// This file defines the columns of `export --table`.

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/tablefile"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A tableItem is an item of a list of the API.
type tableItem interface {
	proto.Message
	GetSessionId() string
}

// A tableRow is an item with the records that it refers to.
type tableRow struct {
	item tableItem
	// session is the metadata of its session.
	session map[string]string
	// input and output are read only for --text.
	input, output string
	withText      bool
}

func (r *tableRow) isArchived() bool { return r.session[graph.ArchiveKey] != "" }

type tableColumn struct {
	tablefile.Column
	value func(*tableRow) any
}

func computed(name string, t tablefile.Type, value func(*tableRow) any) []tableColumn {
	return []tableColumn{{tablefile.Column{Name: name, Type: t}, value}}
}

// apiColumns returns a column for each of some fields of an item or, if parent is not empty, of that field of the item.
func apiColumns(item tableItem, parent protoreflect.Name, names string) (columns []tableColumn) {
	holder := func(item tableItem) protoreflect.Message {
		m := item.ProtoReflect()
		if parent == "" {
			return m
		}
		return m.Get(m.Descriptor().Fields().ByName(parent)).Message()
	}
	types := map[protoreflect.Kind]tablefile.Type{
		protoreflect.StringKind: tablefile.String, protoreflect.Int64Kind: tablefile.Integer, protoreflect.DoubleKind: tablefile.Float,
		protoreflect.BoolKind: tablefile.Boolean, protoreflect.MessageKind: tablefile.Time,
	}
	for name := range strings.FieldsSeq(names) {
		field := holder(item).Descriptor().Fields().ByName(protoreflect.Name(name))
		value := func(r *tableRow) any { return fieldValue(holder(r.item), field) }
		columns = append(columns, computed(name, types[field.Kind()], value)...)
	}
	return columns
}

// fieldValue returns a scalar, a timestamp, a list of strings as JSON, or nil.
func fieldValue(m protoreflect.Message, field protoreflect.FieldDescriptor) any {
	switch value := m.Get(field); {
	case !m.IsValid(), !m.Has(field) && (field.HasPresence() || field.IsList()):
		return nil
	case field.IsList():
		list := make([]string, value.List().Len())
		for i := range list {
			list[i] = value.List().Get(i).String()
		}
		return render.CompactJSON(list)
	case field.Message() != nil:
		return value.Message().Interface().(*timestamppb.Timestamp).AsTime()
	default:
		return value.Interface()
	}
}

// maxLabelBytes separates the metadata values that label a record from those that are text.
const maxLabelBytes = 256

// metadataJSON returns metadata as JSON. An import keeps reasoning and other texts there, which need --text.
func (r *tableRow) metadataJSON(metadata map[string]string) any {
	if !r.withText {
		metadata = maps.Clone(metadata)
		maps.DeleteFunc(metadata, func(key, value string) bool {
			isText := key == "thinking" || key == "title" || key == "sent_error"
			return isText || len(value) > maxLabelBytes
		})
	}
	if len(metadata) == 0 {
		return nil
	}
	return render.CompactJSON(metadata)
}

func sessionColumns() []tableColumn {
	return slices.Concat(
		computed("session_id", tablefile.String, func(r *tableRow) any { return r.item.GetSessionId() }),
		computed("session_key", tablefile.String, func(r *tableRow) any {
			score, _ := r.item.(*pb.Score) // its session may not have arrived
			return cmp.Or(r.session["session_key"], score.GetSessionKey())
		}),
		computed("user", tablefile.String, func(r *tableRow) any {
			trace, _ := r.item.(*pb.TraceSummary)
			return cmp.Or(trace.GetUser(), r.session["user_id"], r.session["user"])
		}),
		computed("session_metadata", tablefile.String, func(r *tableRow) any { return r.metadataJSON(r.session) }),
		computed("archived", tablefile.Boolean, func(r *tableRow) any { return r.isArchived() }),
	)
}

func exchangeColumns(input, output string) []tableColumn {
	return slices.Concat(
		computed(input, tablefile.String, func(r *tableRow) any { return r.input }),
		computed(output, tablefile.String, func(r *tableRow) any { return r.output }),
	)
}

// traceIDColumn joins a call or a score with the table of traces.
func traceIDColumn() []tableColumn {
	return computed("trace_id", tablefile.String, func(r *tableRow) any {
		return r.item.(interface{ GetListedTraceId() string }).GetListedTraceId()
	})
}

// arrivalOf returns when the server stored an item.
func arrivalOf(item tableItem) *timestamppb.Timestamp {
	if score, ok := item.(*pb.Score); ok {
		return score.UpdatedAt
	}
	return item.(interface{ GetArrivedAt() *timestamppb.Timestamp }).GetArrivedAt()
}

func arrivalColumn() []tableColumn {
	return computed("arrived_at", tablefile.Time, func(r *tableRow) any { return arrivalOf(r.item).AsTime() })
}

// #nosec G101 -- names of columns
const tokenFields = "prompt_tokens completion_tokens total_tokens cached_tokens cache_creation_tokens reasoning_tokens"

func callColumns() (fields, texts []tableColumn) {
	item := &pb.CallSummary{}
	fields = slices.Concat(
		apiColumns(item, "", "response_id call_id"),
		traceIDColumn(),
		apiColumns(item, "", "span_id kind model start_time end_time latency_ms time_to_first_token_ms"),
		apiColumns(item, "", tokenFields+" cost currency finish_reason failed agent template template_version"),
		apiColumns(item, "", "environment release tags cache_cause lost_tokens lost_cost"),
		computed("call_metadata", tablefile.String, func(r *tableRow) any { return r.metadataJSON(r.item.(*pb.CallSummary).CallMetadata) }),
	)
	return fields, slices.Concat(exchangeColumns("input", "output"), apiColumns(item, "", "error"))
}

func traceColumns() (fields, texts []tableColumn) {
	item := &pb.TraceSummary{}
	fields = slices.Concat(
		apiColumns(item, "", "trace_id name start_time"),
		computed("duration_ms", tablefile.Integer, func(r *tableRow) any {
			if t := r.item.(*pb.TraceSummary); !t.DurationUnknown {
				return t.DurationMs
			}
			return nil
		}),
		apiColumns(item, "", "failed incomplete environment release tags"),
		apiColumns(item, "usage", "calls failed_calls tool_calls tool_failures "+tokenFields+" cost currency unpriced_calls"),
	)
	return fields, slices.Concat(exchangeColumns("question", "answer"), apiColumns(item, "", "error"))
}

func spanColumns() (fields, texts []tableColumn) {
	item := &pb.Span{}
	fields = slices.Concat(
		apiColumns(item, "", "trace_id span_id parent_span_id response_id name kind model start_time end_time"),
		computed("duration_ms", tablefile.Integer, func(r *tableRow) any {
			if s := r.item.(*pb.Span); render.HasDuration(s) {
				return s.EndTime.AsTime().Sub(s.StartTime.AsTime()).Milliseconds()
			}
			return nil
		}),
		computed("failed", tablefile.Boolean, func(r *tableRow) any { return r.item.(*pb.Span).Error != "" }),
		apiColumns(item, "token_usage", tokenFields),
		apiColumns(item, "", "cost"),
		apiColumns(item, "labels", "environment release tags"),
	)
	return fields, slices.Concat(
		exchangeColumns("input", "output"),
		apiColumns(item, "", "error"),
		computed("attributes", tablefile.String, func(r *tableRow) any { return render.CompactJSON(r.item.(*pb.Span).Attributes.AsMap()) }),
	)
}

func scoreColumns() (fields, texts []tableColumn) {
	item := &pb.Score{}
	column := func(name string, t tablefile.Type, value func(*pb.Score) any) []tableColumn {
		return computed(name, t, func(r *tableRow) any { return value(r.item.(*pb.Score)) })
	}
	fields = slices.Concat(
		apiColumns(item, "", "id name data_type"),
		column("value", tablefile.Float, scoreNumber),
		column("label", tablefile.String, func(s *pb.Score) any {
			if s.DataType == "categorical" {
				return cmp.Or(s.Value.GetStringValue(), s.Label)
			}
			return s.Label
		}),
		apiColumns(item, "", "source timestamp response_id call_id"),
		traceIDColumn(),
		apiColumns(item, "", "span_id run_id environment config_id queue_id"),
	)
	return fields, slices.Concat(
		column("text", tablefile.String, func(s *pb.Score) any { return s.Value.GetStringValue() }),
		apiColumns(item, "", "comment"),
		column("metadata", tablefile.String, func(s *pb.Score) any {
			if s.Metadata == nil {
				return nil
			}
			return render.CompactJSON(s.Metadata.AsInterface())
		}),
	)
}

// scoreNumber returns the value of a score as usage averages it, or nil.
func scoreNumber(s *pb.Score) any {
	switch value := s.Value.AsInterface().(type) {
	case float64:
		return value
	case bool:
		if value {
			return 1.0
		}
		return 0.0
	}
	return nil
}

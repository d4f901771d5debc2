// Package score implements ScoreService: ratings and evaluations of answers, traces, sessions and dataset runs.
//
// A score is a hidden node. It waits outside sessions until its target exists, and then is a member of that target's
// session, with which it is archived, exported and erased. Package record places it, because targets arrive there, and
// package usage aggregates it. See docs/improve/scores.md.
package score

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// The data types.
const (
	Numeric     = "numeric"
	Boolean     = "boolean"
	Categorical = "categorical"
	Text        = "text"
	Correction  = "correction"
)

// Limits of a score.
const (
	// MaxTextBytes bounds a comment, a text value and the metadata.
	MaxTextBytes       = 64 << 10
	maxNameBytes       = graph.MaxNameBytes
	maxSessionKeyBytes = 4096
	// maxMagnitude keeps the sums of usage within their range.
	maxMagnitude = 1e12
)

// newNode validates a score, and returns its node as it would wait for its target.
func newNode(req *pb.Score) (*pb.Node, error) {
	s := &pb.StoredScore{
		Id: req.Id, Name: req.Name, Label: req.Label, DataType: strings.ToLower(req.DataType), Comment: req.Comment,
		ResponseId: req.ResponseId, CallId: req.CallId, TraceId: req.TraceId, SpanId: req.SpanId, RunId: req.RunId,
		Source: req.Source, Environment: req.Environment, ConfigId: req.ConfigId, QueueId: req.QueueId, Timestamp: req.Timestamp,
	}
	if v := req.Metadata.AsInterface(); v != nil {
		var text strings.Builder
		encoder := json.NewEncoder(&text)
		encoder.SetEscapeHTML(false) // plugins must see the text as it was written
		_ = encoder.Encode(v)        // AsInterface returns only what JSON has
		s.Metadata = strings.TrimSpace(text.String())
	}
	origin, err := originOf(req)
	n := &pb.Node{Id: txn.NewID(), Type: stored.ScoreType, Recording: &pb.Recording{Kind: &pb.Recording_Score{Score: s}, Origin: origin}}
	return n, cmp.Or(setValue(s, req.Value), checkTexts(s), err, graph.CheckTime("timestamp", req.Timestamp))
}

func checkTexts(s *pb.StoredScore) error {
	if strings.TrimSpace(s.Name) == "" {
		return graph.Invalidf("name", "is required")
	}
	return cmp.Or(
		checkSizes(maxNameBytes, "id", s.Id, "name", s.Name, "label", s.Label, "source", s.Source,
			"environment", s.Environment, "config_id", s.ConfigId, "queue_id", s.QueueId,
			"response_id", s.ResponseId, "call_id", s.CallId, "trace_id", s.TraceId,
			"span_id", s.SpanId, "run_id", s.RunId),
		checkSizes(MaxTextBytes, "value", s.Text, "comment", s.Comment, "metadata", s.Metadata))
}

// checkSizes checks texts, each of which follows the name of its field.
func checkSizes(most int, fields ...string) error {
	for f := range slices.Chunk(fields, 2) {
		if len(f[1]) > most {
			return graph.Invalidf(f[0], "is %d bytes, at most %d", len(f[1]), most)
		}
		if !utf8.ValidString(f[1]) {
			return graph.Invalidf(f[0], "is not valid UTF-8")
		}
	}
	return nil
}

func checkNumber(field string, number float64) error {
	if math.IsNaN(number) || math.Abs(number) > maxMagnitude {
		return graph.Invalidf(field, "must be finite, and at most %g in magnitude", maxMagnitude)
	}
	return nil
}

// setValue stores a value, and infers the data type if there is none.
func setValue(s *pb.StoredScore, value *structpb.Value) error {
	var allowed []string
	switch v := value.GetKind().(type) {
	case *structpb.Value_BoolValue:
		s.Number, allowed = new(0.0), []string{Boolean, Numeric}
		if v.BoolValue {
			s.Number = new(1.0)
		}
	case *structpb.Value_NumberValue:
		if err := checkNumber("value", v.NumberValue); err != nil {
			return err
		}
		s.Number, allowed = new(v.NumberValue), []string{Numeric}
		if v.NumberValue == 0 || v.NumberValue == 1 {
			allowed = append(allowed, Boolean)
		}
	case *structpb.Value_StringValue:
		allowed = []string{Categorical, Text, Correction}
		switch {
		case s.Label != "":
			return graph.Invalidf("label", "may only accompany a number or a boolean")
		case s.DataType == Text || s.DataType == Correction:
			s.Text = v.StringValue
		case v.StringValue == "" || len(v.StringValue) > maxNameBytes:
			return graph.Invalidf("value", "is a label of %d bytes, must be 1 to %d; a longer text needs data_type text",
				len(v.StringValue), maxNameBytes)
		default:
			s.Label = v.StringValue
		}
	default:
		return graph.Invalidf("value", "must be a number, a boolean or a label")
	}
	s.DataType = cmp.Or(s.DataType, allowed[0])
	if !slices.Contains(allowed, s.DataType) {
		return graph.Invalidf("data_type", "must be %s for this value", strings.Join(allowed, " or "))
	}
	return nil
}

// originOf checks the target of a score, and returns the origin through which the score is erased while it is outside a
// session.
func originOf(req *pb.Score) (*pb.Origin, error) {
	targets := []string{req.ResponseId, req.CallId, req.TraceId, req.RunId, req.SessionId, req.SessionKey}
	targets = slices.DeleteFunc(targets, func(id string) bool { return id == "" })
	switch {
	case req.SpanId != "" && req.TraceId == "":
		return nil, graph.Invalidf("span_id", "needs a trace_id")
	case len(targets) == 0, len(targets) > 1 && req.CreatedAt == nil: // a score that was read also names its session
		return nil, graph.Invalidf("target",
			"must be exactly one of response_id, call_id, trace_id, session_id, session_key and run_id, got %d", len(targets))
	case req.RunId != "":
		return &pb.Origin{SourceIds: []string{stored.RunNodeID(req.RunId)}}, nil
	case req.TraceId != "":
		return &pb.Origin{TraceId: req.TraceId}, nil
	case req.CallId != "" || req.ResponseId != "":
		return &pb.Origin{CallIds: []string{cmp.Or(req.CallId, req.ResponseId)}}, nil
	case req.SessionId != "":
		id, err := graph.CheckSessionID("session_id", req.SessionId)
		return &pb.Origin{SessionIds: []string{id}}, err
	}
	origin := &pb.Origin{Metadata: map[string]string{stored.SessionKeyMetadata: req.SessionKey}}
	return origin, checkSizes(maxSessionKeyBytes, "session_key", req.SessionKey)
}

// Value returns the value of a score as it was put.
func Value(s *pb.StoredScore) *structpb.Value {
	switch {
	case s.Number == nil:
		return structpb.NewStringValue(cmp.Or(s.Text, s.Label))
	case s.DataType == Boolean:
		return structpb.NewBoolValue(*s.Number != 0)
	}
	return structpb.NewNumberValue(*s.Number)
}

// present returns the score in a node as callers see it.
func present(n *pb.Node) *pb.Score {
	s, origin := n.Recording.GetScore(), n.Recording.Origin
	shown := &pb.Score{
		Id: s.Id, Name: s.Name, Value: Value(s), DataType: s.DataType, Comment: s.Comment, Source: s.Source,
		ResponseId: s.ResponseId, CallId: s.CallId, TraceId: s.TraceId, SpanId: s.SpanId, RunId: s.RunId,
		SessionId: cmp.Or(n.SessionId, cmp.Or(origin.GetSessionIds()...)), SessionKey: origin.GetMetadata()[stored.SessionKeyMetadata],
		Environment: s.Environment, ConfigId: s.ConfigId, QueueId: s.QueueId, WrittenBy: s.WrittenBy, Archived: stored.IsArchived(n),
		Timestamp: s.Timestamp, CreatedAt: s.CreatedAt, UpdatedAt: s.UpdatedAt, ExpiresAt: recorded.ScoreExpiry(n),
	}
	if s.Number != nil {
		shown.Label = s.Label
	}
	if s.Metadata != "" {
		shown.Metadata = &structpb.Value{}
		if shown.Metadata.UnmarshalJSON([]byte(s.Metadata)) != nil { // a plugin has masked a number
			shown.Metadata = structpb.NewStringValue(s.Metadata)
		}
	}
	return shown
}

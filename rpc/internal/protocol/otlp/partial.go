package otlp

// This file reads the partial spans that package legacy makes of Langfuse's events. It merges those of one request, and
// package record merges the result with what is stored.

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

const tagsKey = legacy.Trace + "tags"

func attribute(raw *tracepb.Span, key string) *commonpb.AnyValue {
	for _, kv := range raw.GetAttributes() {
		if kv.GetKey() == key {
			return kv.GetValue()
		}
	}
	return nil
}

// A partial is the updates of one span.
type partial struct {
	traceID, id, parentID string
	span                  *tracepb.Span
	attributes            map[string]*commonpb.KeyValue
	tags                  []any
	times                 map[string]int64
}

// addPartials adds the partial spans of a list, and returns the others.
func (r *Request) addPartials(spans []*tracepb.Span, resource object) (whole []*tracepb.Span) {
	byID := map[[2]string]*partial{}
	var order []*partial
	for _, raw := range spans {
		if attribute(raw, legacy.TimeKey) == nil {
			whole = append(whole, raw)
			continue
		}
		ids := [2]string{attribute(raw, legacy.TraceKey).GetStringValue(), attribute(raw, legacy.SpanKey).GetStringValue()}
		if ids[0] == "" || ids[1] == "" ||
			max(len(ids[0]), len(ids[1]), len(attribute(raw, legacy.ParentKey).GetStringValue())) > graph.MaxNameBytes {
			r.Reject(1, "", errors.New("the ids of a partial span must have 1 to 256 bytes"))
			continue
		}
		if byID[ids] == nil {
			byID[ids] = &partial{
				traceID: ids[0], id: ids[1], span: &tracepb.Span{}, attributes: map[string]*commonpb.KeyValue{}, times: map[string]int64{},
			}
			order = append(order, byID[ids])
		}
		byID[ids].add(raw)
	}
	for _, p := range order {
		r.addSpan(r.readPartial(p, resource))
	}
	return whole
}

// claim records that a field is set at a time, unless a later update has set it.
func (p *partial) claim(field string, at int64) bool {
	if last, isSet := p.times[field]; isSet && last > at {
		return false
	}
	p.times[field] = at
	return true
}

func (p *partial) add(raw *tracepb.Span) {
	at := attribute(raw, legacy.TimeKey).GetIntValue()
	startAt := at
	if p.id == legacy.RootID(p.traceID) { // every update of a trace has a start, and the first one counts
		startAt = -at
	}
	if raw.Name != "" && p.claim(request.UpdatedName, at) {
		p.span.Name = raw.Name
	}
	if raw.StartTimeUnixNano != 0 && p.claim(request.UpdatedStart, startAt) {
		p.span.StartTimeUnixNano = raw.StartTimeUnixNano
	}
	if raw.EndTimeUnixNano != 0 && p.claim(request.UpdatedEnd, at) {
		p.span.EndTimeUnixNano = raw.EndTimeUnixNano
	}
	for _, kv := range raw.Attributes {
		switch key, text := kv.GetKey(), kv.GetValue().GetStringValue(); {
		case key == legacy.ParentKey && p.claim(request.UpdatedParent, at):
			p.parentID = text
		case strings.HasPrefix(key, "langfuse.event."):
		case key == tagsKey && asList(decoded(text)) != nil:
			p.tags = append(p.tags, asList(decoded(text))...)
		case p.claim(key, at):
			p.attributes[key] = kv
		}
	}
}

func (r *Request) readPartial(p *partial, resource object) reading {
	p.span.Attributes = slices.Collect(maps.Values(p.attributes))
	s := newSpan(p.span, resource)
	s.traceID = p.traceID
	s.id = p.id
	s.partial = true
	update := &request.Update{Times: p.times, RootID: legacy.RootID(p.traceID), FirstToken: s.attributes.text(firstTokenKey)}
	if p.id != update.RootID {
		s.parentID = cmp.Or(p.parentID, update.RootID)
	}
	if p.tags != nil {
		s.attributes[tagsKey] = message.JSONText(p.tags)
	}
	got := r.translate(s, p.span)
	got.kept.Update = update
	got.kept.NoContent = false
	got.link.NoContent = false
	if len(p.tags) <= recorded.MaxTags {
		delete(got.kept.Attributes, tagsKey) // its labels have the tags of all updates
	}
	if c := got.call; c != nil {
		c.Update = update
		if c.Usage != nil { // in case the kept span is an embedding
			update.InputTokens = c.Usage.Prompt
		}
	}
	return got
}

// formOf returns the form in which one of Langfuse's attributes has the messages of a call.
func (s *span) formOf(key string, messages []message.Message) pb.ContentForm {
	text, _ := s.attributes[key].(string)
	switch v := s.bodies[text]; {
	case text == "" || len(messages) == 0 || isMessageList(v):
		return pb.ContentForm_CONTENT_FORM_UNSPECIFIED
	case asObject(v)["role"] != nil:
		return pb.ContentForm_CONTENT_FORM_MESSAGE
	case len(messages) == 1 && (messages[0].Text() == text || messages[0].Text() == message.JSONText(v)):
		return pb.ContentForm_CONTENT_FORM_TEXT
	case asObject(v) != nil:
		return pb.ContentForm_CONTENT_FORM_BODY
	}
	return pb.ContentForm_CONTENT_FORM_UNSPECIFIED
}

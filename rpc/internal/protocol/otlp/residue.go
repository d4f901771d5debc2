package otlp

// This file removes from a span's attributes the texts that its call or its documents hold. It compares texts instead of
// trusting the readers, so whatever a reader passed over stays in the span.

import (
	"encoding/hex"
	"maps"
	"regexp"
	"slices"
	"strings"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// The attributes under which a span keeps its events, its links, and a status message that is not its error.
const (
	eventsKey = "otel.events"
	linksKey  = "otel.links"
	statusKey = "otel.status_description"
)

var (
	// bodyKeys are the attributes that hold an input or an output of any form.
	bodyKeys = slices.Concat(keysOf[spanInput], keysOf[spanOutput], keysOf[rawRequest], keysOf[rawReply])
	carriers = slices.Concat(bodyKeys, keysOf[messageList], keysOf[toolList], keysOf[otherContent], []string{eventsKey})

	// structural are the members whose value, if it is a short word, describes a message and is not its text.
	structural = []string{"role", "type", "block_type", "object", "finish_reason", "modality", "mime_type", "media_type", "event.name", "gen_ai.system"}
	word       = regexp.MustCompile(`^[A-Za-z_./-]{1,40}$`)
)

// residue returns the attributes and the events of a span, without what its call or its documents hold.
func (s *span) residue(raw *tracepb.Span, c *request.Call, documents []*pb.Document) object {
	a := maps.Clone(s.attributes)
	var events []any
	for _, e := range raw.GetEvents() {
		attributes := s.dropCredentials(attributesOf(e.GetAttributes(), 0), c != nil)
		events = append(events, map[string]any{"event.name": e.GetName(), "attributes": map[string]any(attributes)})
	}
	if events != nil {
		a[eventsKey] = events
	}
	var links []any
	for _, l := range raw.GetLinks() {
		links = append(links, map[string]any{
			"trace_id": hex.EncodeToString(l.GetTraceId()), "span_id": hex.EncodeToString(l.GetSpanId()),
			"attributes": map[string]any(s.dropCredentials(attributesOf(l.GetAttributes(), 0), false)),
		})
	}
	if links != nil {
		a[linksKey] = links
	}
	if s.status != "" && s.status != truncate.Bytes(s.errorText(), maxErrorBytes) {
		a[statusKey] = s.status
	}
	if c == nil && documents == nil || ingest.HasReason(s.warnings, unreadable) {
		return a
	}
	held := &textSet{texts: map[string]bool{}}
	if c != nil {
		held.addCall(c)
		for _, text := range s.toolTexts {
			held.texts[text] = true
		}
	}
	for _, d := range documents {
		held.add(d.Id, d.Source, d.Text)
	}
	for key, v := range a {
		if !isCarrier(key) && (isScalar(v) || !s.found.holds(key)) {
			continue
		}
		if text, isText := v.(string); isText && !held.texts[text] && s.bodies[text] != nil {
			v = s.bodies[text]
		}
		if text, isText := v.(string); isText && !held.texts[text] && s.found.holds(key) {
			v = structured(text)
		}
		if rest, hasText := held.prune(key, v, 0); hasText {
			a[key] = rest
		} else {
			delete(a, key)
		}
	}
	return a
}

// isCarrier reports whether a convention has messages, tool definitions or documents in an attribute.
func isCarrier(key string) bool {
	return slices.Contains(carriers, key) || slices.ContainsFunc(keysOf[flattenedContent], func(prefix string) bool {
		rest, ok := strings.CutPrefix(key, prefix)
		return ok && startsWithDigit(rest)
	})
}

func startsWithDigit(s string) bool { return s != "" && '0' <= s[0] && s[0] <= '9' }

// A textSet is the texts that nodes hold.
type textSet struct {
	texts map[string]bool
	// unopened are the values whose inner strings are not in texts yet. Few spans need those.
	unopened []any
}

// add adds the strings in decoded JSON, and those in strings that are JSON.
func (t *textSet) add(values ...any) {
	for _, v := range values {
		text, isText := v.(string)
		if !isText || !t.texts[text] && looksLikeJSON(text) {
			t.unopened = append(t.unopened, v)
		}
		if isText {
			t.texts[text] = true
		}
	}
}

func (t *textSet) has(text string) bool {
	for !t.texts[text] && len(t.unopened) > 0 {
		last := t.unopened[len(t.unopened)-1]
		t.unopened = t.unopened[:len(t.unopened)-1]
		switch v := decoded(last).(type) {
		case []any:
			t.add(v...)
		case map[string]any:
			for _, member := range v {
				t.add(member)
			}
		}
	}
	return t.texts[text]
}

func (t *textSet) addCall(c *request.Call) {
	t.add(c.CallID, c.Model, c.Tools, c.Parameters)
	for _, m := range slices.Concat(c.Input, c.Output) {
		t.add(m.Name, m.ToolCallID, m.Text())
		for _, p := range m.Parts {
			t.add(p.Text, p.Data, p.URL, p.FileID, p.Filename, p.Detail, p.Title, p.Transcript)
		}
		for _, call := range m.ToolCalls {
			t.add(call.ID, call.Name, call.Arguments)
		}
	}
}

// prune returns a value without the texts of the set, and whether any text is left. name is that of its member. Numbers
// stay only beside a text.
func (t *textSet) prune(name string, v any, depth int) (rest any, hasText bool) {
	switch v := v.(type) {
	case string:
		_, data, isDataURL := strings.Cut(v[:min(len(v), 200)], ";base64,")
		isStructural := (slices.Contains(structural, name) || slices.Contains(structural, name[strings.LastIndexByte(name, '.')+1:])) && word.MatchString(v)
		isRedundant := v == "" || t.texts[v] || isStructural
		if isRedundant || isDataURL && t.has(v[min(len(v), 200)-len(data):]) {
			return nil, false
		}
		if inner := decoded(v); depth < maxDepth && (asList(inner) != nil || asObject(inner) != nil) {
			return t.prune(name, inner, depth+1)
		}
		if t.has(v) {
			return nil, false
		}
		return v, true
	case []any:
		var items []any
		for _, item := range v {
			if rest, hasText := t.prune(name, item, depth+1); hasText {
				items = append(items, rest)
			}
		}
		return items, items != nil
	case map[string]any:
		members := map[string]any{}
		for key, member := range v {
			rest, has := t.prune(key, member, depth+1)
			_, isString := member.(string)
			describesText := isString && slices.Contains(structural, key)
			if has || describesText || isScalar(member) {
				members[key] = firstValue(rest, member)
				hasText = hasText || has
			}
		}
		return members, hasText
	}
	return nil, false
}

func isScalar(v any) bool {
	_, isString := v.(string)
	isContainer := asList(v) != nil || asObject(v) != nil
	return v != nil && !isString && !isContainer
}

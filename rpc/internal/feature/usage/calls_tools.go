package usage

import (
	"cmp"
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

const (
	maxContainsBytes = 1024
	// An excerpt has excerptRunes characters, of which leadRunes come before a match.
	excerptRunes, leadRunes = 200, 24
)

// ListToolInvocations returns a page of tool invocations.
func (u *Service) ListToolInvocations(ctx context.Context, req *pb.ListToolInvocationsRequest) (*pb.ListToolInvocationsResponse, error) {
	l, err := newListing(req, toolClass, "latency")
	if err != nil {
		return nil, err
	}
	if len(req.Contains) > maxContainsBytes {
		return nil, graph.Invalidf("contains", "is %d bytes, at most %d", len(req.Contains), maxContainsBytes)
	}
	l.contains, l.accept = req.Contains, l.containsText
	reply := &pb.ListToolInvocationsResponse{}
	reply.ToolInvocations, reply.NextPageToken, reply.Warnings, err = list(ctx, u, req, l, l.describeTool)
	reply.StoppedEarly = paging.Flag(l.isStopped)
	return reply, err
}

// toolTexts returns the parameters, the result and the error. For a search it reads long ones in full.
func (l *listing) toolTexts(n *pb.Node) ([]string, error) {
	if s := stored.Span(n); s != nil {
		return []string{s.Input, s.Output, s.Error}, nil
	}
	t := n.GetToolInvocation()
	for _, field := range graph.TextFields() {
		if text := graph.TextField(n, field); text != nil && l.contains != "" {
			whole, err := stored.In(l.View).Text(n, field)
			if err != nil {
				return nil, err
			}
			*text = whole
		}
	}
	failure := stored.ToolError(n)
	if _, at := locate(failure, l.contains); at < 0 {
		if _, at := locate(t.GetError(), l.contains); at >= 0 { // only the text that the model saw matches
			failure = t.GetError()
		}
	}
	return []string{t.GetParameters(), t.GetResult(), failure}, nil
}

func (l *listing) containsText(e *entry) (bool, error) {
	if l.contains == "" {
		return true, nil
	}
	n, _, err := nodeAt(l.View, e.node)
	l.skippedArchived = l.skippedArchived || stored.IsArchived(n)
	texts, otherErr := l.toolTexts(n)
	return slices.ContainsFunc(texts, func(text string) bool {
		_, at := locate(text, l.contains)
		return at >= 0
	}), cmp.Or(err, otherErr)
}

// findByText searches the texts within the budget. A scan that is not in the order of the list cannot stop early, so it
// first ranks as many invocations as the budget can read, and only their texts are read afterwards.
func (l *listing) findByText(scan func() error) error {
	limit := l.limit
	maxRead := l.Rows.Budget.MaxNodes()
	l.limit = maxRead
	l.accept = func(*entry) (bool, error) { return true, nil }
	if err := scan(); err != nil {
		return err
	}
	candidates := l.items
	l.top = top{limit: limit, cursor: l.cursor}
	for i, candidate := range candidates {
		if i == maxRead {
			l.stop = &candidates[i-1].Place
			break
		}
		ok, err := l.containsText(&entry{node: candidate.Position})
		if ok {
			l.add(candidate)
		}
		if err != nil || len(l.items) > limit {
			return err
		}
	}
	return nil
}

var jsonEscapes = regexp.MustCompile(`(?:\\u[[:xdigit:]]{4}|\\["\\/bfnrt])+`)

// locate finds a substring in any case: in a text, or else in the text with its JSON escapes decoded. It returns that
// form and the number of characters before the match, or -1.
func locate(text, substring string) (form string, at int) {
	index := func(form string) int {
		before, _, found := strings.Cut(strings.ToUpper(form), strings.ToUpper(substring))
		if !found {
			return -1
		}
		return utf8.RuneCountInString(before)
	}
	if at := index(text); at >= 0 || !strings.Contains(text, `\`) {
		return text, at
	}
	form = jsonEscapes.ReplaceAllStringFunc(text, func(escapes string) (decoded string) {
		_ = json.Unmarshal([]byte(`"`+escapes+`"`), &decoded) // the pattern matches only valid escapes
		return decoded
	})
	return form, index(form)
}

// excerpt returns a copy of the part of a text around a substring, or else of its start.
func excerpt(text, substring string) string {
	skip := 0
	if substring != "" {
		if form, at := locate(text, substring); at >= 0 {
			text, skip = form, at-leadRunes
		}
	}
	if utf8.RuneCountInString(text) <= excerptRunes {
		return text
	}
	for range skip {
		_, size := utf8.DecodeRuneInString(text)
		text = text[size:]
	}
	part := truncate.RunesMarked(text, excerptRunes)
	if skip > 0 {
		part = "…" + part
	}
	return part
}

func (l *listing) describeTool(_ context.Context, e *entry, n *pb.Node) (*pb.ToolInvocationSummary, error) {
	texts, err := l.toolTexts(n)
	agent, _, namesErr := l.namesOf(&e.cell)
	call, _, callErr := nodeAt(l.View, e.call)
	if err := cmp.Or(err, namesErr, callErr); err != nil {
		return nil, err
	}
	t := n.GetToolInvocation()
	if s := stored.Span(n); s != nil {
		t = &pb.ToolInvocationNode{Status: "success"}
		if s.Failed {
			t.Status = "failed"
		}
	}
	return &pb.ToolInvocationSummary{
		Id: n.GetId(), ResponseId: t.GetResponseId(), SessionId: n.GetSessionId(), Archived: stored.IsArchived(n),
		TraceId: cmp.Or(stored.TraceID(n), stored.TraceID(call)), ToolName: e.tool, Status: t.GetStatus(),
		Timestamp: graph.Timestamp(e.time), DurationMs: e.statedLatency(), Model: e.model, Agent: agent, Outcome: stored.Outcome(n),
		Parameters: excerpt(texts[0], l.contains), Result: excerpt(texts[1], l.contains), Error: excerpt(texts[2], l.contains),
	}, nil
}

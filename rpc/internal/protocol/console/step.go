package console

import (
	"html/template"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// The limits of a step.
const (
	maxStepMessages  = 6
	maxStepDocuments = 20
)

// A stepView is the selected span of a trace.
type stepView struct {
	*spanRow
	// Messages are the last ones that a model call saw, after Earlier others. Reply is its output.
	Messages  []*contextPart
	Earlier   int
	Reply     *contextPart
	Documents []reference
	Content   []spanContent
	Clipped   bool
	// Usage has the cost, if that is known.
	Usage *pb.UsageRow
}

type spanContent struct {
	Label string
	Body  template.HTML
	Open  bool
	Media []media
}

// step reads a span with its messages. Its content is shortened unless the address names it.
func (b *builder) step(traceID, spanID string) (*stepView, error) {
	reply, err := b.traces.GetTrace(b.v.ctx, &pb.GetTraceRequest{TraceId: traceID, SpanId: spanID})
	if err != nil {
		return nil, err
	}
	s := &stepView{spanRow: newSpanRow(reply.Spans[0])}
	if s.ResponseId != "" && !s.Archived {
		b.note(b.addMessages(s))
	}
	if s.Cost != nil {
		prices, err := b.usage.ListPrices(b.v.ctx, &pb.ListPricesRequest{})
		b.note(err)
		s.Usage = &pb.UsageRow{Cost: s.Cost, Currency: prices.GetCurrency()}
	}
	if s.Kind == "retriever" {
		for _, id := range s.NodeIds[:min(len(s.NodeIds), maxStepDocuments)] {
			s.Documents = append(s.Documents, reference{ID: id, Label: documentName(b.node(id)), Detail: excerpt(textOf(b.node(id)), 300)})
		}
	}
	add := func(label, text string, open bool) {
		var files []media
		if len(s.Messages) == 0 { // otherwise the messages have them
			files = appendMedia(nil, "", message.FilesIn(text)...)
		}
		if b.v.Param("span") == "" && len(text) > previewBytes {
			text, s.Clipped = clip(text, previewBytes)
		}
		if text != "" {
			s.Content = append(s.Content, spanContent{Label: label, Body: b.data(text), Open: open, Media: files})
		}
	}
	if s.SpanId != s.ResponseId { // the content of a derived span is among its messages
		add("Input", s.Input, len(s.Messages) == 0)
		add("Output", s.Output, s.Reply == nil)
	}
	if len(s.Attributes.GetFields()) > 0 {
		add("Attributes", message.JSONText(s.Attributes.AsMap()), len(s.Content)+len(s.Messages) == 0)
	}
	return s, nil
}

// addMessages marks as new the messages that follow the model's previous reply.
func (b *builder) addMessages(s *stepView) error {
	seen, err := b.readContext(b.v, s.ResponseId, 0)
	if err == nil && len(seen.parts) > partsPerPage {
		seen, err = b.readContext(b.v, s.ResponseId, len(seen.parts)-maxStepMessages)
	}
	if err != nil {
		return err
	}
	s.Earlier = max(0, len(seen.parts)-maxStepMessages)
	s.Messages = seen.parts[s.Earlier:]
	s.Reply = newContextPart(seen.Output, s.ResponseId)
	for i := len(s.Messages) - 1; i >= 0 && s.Messages[i].Role != kindAssistant; i-- {
		s.Messages[i].New = s.Messages[i].Role == kindUser || s.Messages[i].Role == kindTool
	}
	return nil
}

package console

import (
	"cmp"
	"crypto/sha256"
	"html/template"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

const (
	partsPerPage = 100
	// maxEarlierResponses bounds the search for the call before.
	maxEarlierResponses = 200
	maxDroppedShown     = 20
	maxDocumentsShown   = 100
)

// A contextPart is a message that a model saw, or its tool definitions.
type contextPart struct {
	Number                      int
	NodeID, Role, Name, Summary string
	// Text is exact, unless Clipped. It is set only for the parts on the page.
	Text    string
	Clipped bool
	Media   []media
	Marks   []string
	// Size is in characters, and Share its part of the whole context.
	Size   int
	Share  float64
	New    bool
	digest [sha256.Size]byte
}

// Kind returns the CSS class of the part's role.
func (p *contextPart) Kind() string { return roleKind(p.Role) }

func roleKind(role string) string {
	switch role {
	case kindUser, kindAssistant, kindTool:
		return role
	case "tools":
		return "definitions"
	}
	return kindSystem
}

// newContextPart reads a message in OpenAI chat form.
func newContextPart(m *structpb.Struct, nodeID string) *contextPart {
	fields := m.GetFields()
	p := &contextPart{NodeID: nodeID, Role: fields["role"].GetStringValue(), Name: fields["name"].GetStringValue()}
	texts := []string{fields["reasoning_content"].GetStringValue(), fields["content"].GetStringValue(), fields["refusal"].GetStringValue()}
	others := message.FilesIn(fields["content"].GetStringValue())
	for _, part := range fields["content"].GetListValue().GetValues() {
		if f := part.GetStructValue().GetFields(); f["type"].GetStringValue() == "text" {
			texts = append(texts, f["text"].GetStringValue())
		} else {
			texts = append(texts, f["transcript"].GetStringValue())
			others = append(others, message.ParsePart(part.GetStructValue().AsMap()))
		}
	}
	p.Media = appendMedia(nil, nodeID, others...)
	for _, call := range fields["tool_calls"].GetListValue().GetValues() {
		f := call.GetStructValue().GetFields()["function"].GetStructValue().GetFields()
		texts = append(texts, f["name"].GetStringValue()+"("+f["arguments"].GetStringValue()+")")
	}
	for _, mark := range []string{"deleted", "refused", "changed", "is_error"} {
		if fields[mark].GetBoolValue() {
			p.Marks = append(p.Marks, strings.TrimPrefix(mark, "is_"))
		}
	}
	p.setText(strings.Join(slices.DeleteFunc(texts, func(s string) bool { return s == "" }), "\n\n"))
	return p
}

func (p *contextPart) setText(text string) {
	p.Size = utf8.RuneCountInString(text)
	p.Summary = excerpt(text, 160)
	p.digest = sha256.Sum256([]byte(p.Role + "\x00" + p.NodeID + "\x00" + text))
	text, p.Clipped = clip(text, 4*previewBytes)
	p.Text = strings.Clone(text)
}

// A callContext is the context of one call. The embedded reply is its first page, with the output of the last.
type callContext struct {
	*pb.GetContextResponse
	parts []*contextPart
	Size  int
}

// readContext reads a whole context. It keeps the texts and media of one page of parts, from position start.
func (c *console) readContext(v *visit, id string, start int) (*callContext, error) {
	all := &callContext{}
	add := func(p *contextPart) {
		if at := len(all.parts); at < start || at >= start+partsPerPage {
			p.Text, p.Media = "", nil
		}
		all.parts = append(all.parts, p)
		all.Size += p.Size
		p.Number = len(all.parts)
	}
	for page, err := range paging.Pages(v.ctx, c.calls.GetContext, &pb.GetContextRequest{ResponseId: id, PageSize: 10_000}) {
		if err != nil {
			return nil, err
		}
		if tools := page.GetTools().AsSlice(); len(tools) > 0 {
			p := &contextPart{Role: "tools"}
			p.setText(message.JSONText(tools))
			p.Summary = toolNames(page.GetTools())
			add(p)
		}
		for i, m := range page.GetMessages() {
			add(newContextPart(m, page.GetNodeIds()[i]))
		}
		all.GetContextResponse = cmp.Or(all.GetContextResponse, page)
		all.Messages = nil
		all.Output = page.GetOutput()
	}
	return all, nil
}

func toolNames(tools *structpb.ListValue) string {
	var names []string
	for _, tool := range tools.GetValues() {
		f := tool.GetStructValue().GetFields()
		names = append(names, cmp.Or(f["function"].GetStructValue().GetFields()["name"], f["name"], f["type"]).GetStringValue())
	}
	return excerpt(strings.Join(names, ", "), 160)
}

// A change is what differs from the call before.
type change struct {
	PreviousID                string
	Kept, Added, DroppedCount int
	Growth                    int
	Dropped                   []*contextPart
	Settings                  []string
}

// compare marks the parts that the call before did not see, and returns the differences.
func (now *callContext) compare(before *callContext) *change {
	ch := &change{PreviousID: before.GetResponseId(), Growth: now.Size - before.Size}
	unmatched := map[[sha256.Size]byte]int{}
	for _, p := range before.parts {
		unmatched[p.digest]++
	}
	for _, p := range now.parts {
		p.New = unmatched[p.digest] == 0
		if p.New {
			ch.Added++
		} else {
			ch.Kept++
			unmatched[p.digest]--
		}
	}
	for _, p := range before.parts {
		if unmatched[p.digest] > 0 {
			unmatched[p.digest]--
			ch.DroppedCount++
			if ch.DroppedCount <= maxDroppedShown {
				ch.Dropped = append(ch.Dropped, p)
			}
		}
	}
	if was, is := before.GetModel(), now.GetModel(); was != is && was != "" && is != "" {
		ch.Settings = append(ch.Settings, "model: "+was+" → "+is)
	}
	was, is := before.GetParameters().GetFields(), now.GetParameters().GetFields()
	names := slices.AppendSeq(slices.Collect(maps.Keys(was)), maps.Keys(is))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if !proto.Equal(was[name], is[name]) {
			ch.Settings = append(ch.Settings, name+": "+valueText(was[name])+" → "+valueText(is[name]))
		}
	}
	return ch
}

func valueText(value *structpb.Value) string {
	if value == nil {
		return "not set"
	}
	return excerpt(message.JSONText(value.AsInterface()), 80)
}

// callBefore returns the id of the session's latest earlier response that has a recorded input, or "".
func (c *console) callBefore(v *visit, response *pb.Node) (string, error) {
	req := &pb.QueryRequest{
		SessionId: &response.SessionId, NodeType: pb.NodeType_NODE_TYPE_RESPONSE.Enum(), Before: timeOf(response),
		Limit: maxEarlierResponses / 10, SkipTotal: true,
	}
	seen := 0
	passed := false
	for reply, err := range paging.Pages(v.ctx, c.graph.Query, req) {
		for _, n := range reply.GetNodes() {
			if call := stored.Call(n); passed && len(call.GetContext()) > 0 && call.GetChoice() == 0 {
				return n.GetId(), nil
			}
			seen++
			passed = passed || n.GetId() == response.GetId()
		}
		if err != nil || seen >= maxEarlierResponses {
			return "", err
		}
	}
	return "", nil
}

// A segment is the share of one role in a context.
type segment struct {
	Kind, Label   string
	Offset, Share float64
}

func (now *callContext) segments() (segments []segment) {
	sizes := map[string]int{}
	for _, p := range now.parts {
		p.Share = ratio(p.Size, now.Size)
		sizes[p.Kind()] += p.Size
	}
	offset := 0.0
	for _, s := range []segment{
		{Kind: "definitions", Label: "Tool definitions"}, {Kind: kindSystem, Label: "System"}, {Kind: kindUser, Label: "User"},
		{Kind: kindAssistant, Label: "Assistant"}, {Kind: kindTool, Label: "Tool results"},
	} {
		s.Offset, s.Share = offset, ratio(sizes[s.Kind], now.Size)
		if s.Share > 0 {
			segments = append(segments, s)
			offset += s.Share
		}
	}
	return segments
}

type contextView struct {
	*callContext
	Crumb    crumb
	Response *entry
	At       *timestamppb.Timestamp
	Output   *contextPart
	Parts    []*contextPart
	Segments []segment
	Pager    pager
	Change   *change
	Cache    *cacheDiagnosis
	Settings template.HTML
	// HasInput is true if the whole input is recorded, or inferred from an imported conversation.
	HasInput bool
	// Inferred is what came before a response whose input was not recorded.
	Inferred []*pb.ProvenanceNode
	// Retrieved are the first documents.
	Retrieved []documentPart
}

// A documentPart is a retrieved document.
type documentPart struct {
	*contextPart
	Document *pb.Document
}

func documentParts(documents []*pb.Document) (parts []documentPart) {
	for _, d := range documents[:min(len(documents), maxDocumentsShown)] {
		p := &contextPart{NodeID: d.GetNodeId(), Name: excerpt(cmp.Or(d.GetSource(), d.GetId(), "document"), 160)}
		p.setText(d.GetText())
		parts = append(parts, documentPart{p, d})
	}
	return parts
}

// inferredInput returns the nodes that a response probably saw, by the order of its session, oldest first.
func (c *console) inferredInput(v *visit, responseID string) ([]*pb.ProvenanceNode, error) {
	reply, err := c.provenance.Provenance(v.ctx, &pb.ProvenanceRequest{NodeId: responseID, Depth: 1, Limit: partsPerPage})
	if len(reply.GetNodes()) >= partsPerPage && reply.Truncated {
		v.noteCut("At most %d inferred messages are shown.", partsPerPage)
	}
	inferred := map[string]bool{}
	for _, e := range reply.GetEdges() {
		inferred[e.GetToNodeId()] = inferred[e.GetToNodeId()] || e.GetInferred() && e.GetRelation() == "saw"
	}
	nodes := slices.DeleteFunc(reply.GetNodes(), func(n *pb.ProvenanceNode) bool { return !inferred[n.GetId()] })
	slices.SortStableFunc(nodes, func(a, b *pb.ProvenanceNode) int { return a.GetTimestamp().AsTime().Compare(b.GetTimestamp().AsTime()) })
	return nodes, err
}

func (c *console) contextPage(v *visit) error {
	v.Section = "sessions"
	start, err := v.number("start", 0)
	if err != nil {
		return err
	}
	start -= start % partsPerPage
	now, err := c.readContext(v, v.r.PathValue("id"), start)
	if err != nil {
		return err
	}
	view := &contextView{callContext: now, Segments: now.segments(), Pager: pagerAt(start, partsPerPage, len(now.parts))}
	if view.Pager.Start != start {
		return v.redirect(v.withParams("start", view.Pager.Start))
	}
	v.readLocally()
	response, err := c.graph.GetNode(v.ctx, &pb.GetNodeRequest{NodeId: now.GetResponseId()})
	if err != nil {
		return err
	}
	previous, err := c.callBefore(v, response)
	if err != nil {
		return err
	}
	view.HasInput = now.GetComplete() || now.GetInferred()
	if previous != "" && view.HasInput {
		before, err := c.readContext(v, previous, -partsPerPage)
		if err != nil {
			return err
		}
		view.Change = now.compare(before)
	}
	if !view.HasInput {
		if view.Inferred, err = c.inferredInput(v, response.GetId()); err != nil {
			return err
		}
	}
	if view.Cache, err = c.cacheDiagnosis(v, response.GetId()); err != nil {
		return err
	}
	b := c.newBuilder(v, previewLimits)
	view.At = timeOf(response)
	view.Crumb = c.crumb(v, now.GetSessionId(), response.GetId())
	view.Response = b.entry(response)
	b.addSpan(view.Response, response)
	view.Retrieved = documentParts(now.GetDocuments())
	view.Parts = now.parts[start:view.Pager.End()]
	view.Output = newContextPart(now.GetOutput(), response.GetId())
	if parameters := now.GetParameters().AsMap(); len(parameters) > 0 {
		view.Settings = b.data(message.JSONText(parameters))
	}
	return v.show("context", "What the model saw", view)
}

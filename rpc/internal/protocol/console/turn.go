package console

import (
	"cmp"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// The limits of a turn.
const (
	maxHistoryNodes = 30
	maxWorkNodes    = 60
	maxTurnTools    = 30
	maxTurnScores   = 20
)

// A turn is a trace as a part of its conversation. The template "turn" shows it with the entries of the session's page.
type turn struct {
	traceRow
	Asked, Answered *entry
	// History precedes the question, and Work lies between it and the answer. Each has the latest entries if it is cut.
	History, Work       []*entry
	HistoryCut, WorkCut bool
	Documents           []documentPart
	Graph               *agentGraph
}

// Previous returns the start of the last text of the history.
func (t *turn) Previous() (text string) {
	for _, e := range t.History {
		text = cmp.Or(e.Summary, text)
	}
	return text
}

// Conversation returns the URL of the turn in its session.
func (t *turn) Conversation() string {
	if t.Answered.ID == "" {
		return link("sessions", t.SessionId)
	}
	return linkInSession(t.Answered.SessionID, t.Answered.ID)
}

// HasShortWork reports whether the work can be unfolded without moving the answer off the screen.
func (t *turn) HasShortWork() bool {
	const maxEntries, maxBodyBytes = 8, 300
	isLong := func(e *entry) bool { return e.Kind != kindTool && len(e.Body) > maxBodyBytes }
	return len(t.Work) <= maxEntries && !slices.ContainsFunc(t.Work, isLong)
}

// Tools returns the tool invocations of the work.
func (t *turn) Tools() (tools []*entry) {
	for _, e := range t.Work {
		if e.Kind == kindTool {
			tools = append(tools, e)
		}
		tools = append(tools, e.Tools...)
	}
	return tools
}

// CallToReplay returns the id of the last response that requested a failed tool call, or else that of the answer.
func (t *turn) CallToReplay() string {
	for _, e := range slices.Backward(append(slices.Clip(t.Work), t.Answered)) {
		if slices.ContainsFunc(e.Tools, func(tool *entry) bool { return tool.Status == "failed" }) {
			return e.ID
		}
	}
	return t.ResponseId
}

// turn reads the turn of a trace. It returns nil if the trace is not listed.
func (b *builder) turn(traceID string) *turn {
	list, err := b.traces.ListTraces(b.v.ctx, &pb.ListTracesRequest{TraceIds: []string{traceID}, WholeTexts: true, WithGraph: true, InferAgents: true})
	b.note(err)
	if len(list.GetTraces()) == 0 {
		return nil
	}
	row, err := b.withScores(b.v, list.Traces[0], maxTurnScores)
	b.note(err)
	t := &turn{
		traceRow: row,
		Graph:    traceGraph(list.Graph, row.TraceId),
		Asked:    &entry{Kind: kindUser, Name: "Input", Anchor: "input"},
		Answered: &entry{Kind: kindAssistant, Name: "Output", Anchor: "output"},
	}
	if !t.Archived {
		b.addWork(t)
		b.addHistory(t)
		b.addToolSpans(t)
	}
	b.setText(t.Asked, t.Question)
	b.setText(t.Answered, t.Answer)
	t.Answered.Scores = t.Scores
	return t
}

// setText gives an entry the text of a trace's question or answer, which may be the root span's and not its node's.
func (b *builder) setText(e *entry, text string) {
	e.Day = ""
	e.Branch = nil
	if text == "" {
		return
	}
	if len(e.Media) == 0 {
		e.Media = appendMedia(nil, "", message.FilesIn(text)...)
	}
	text, clipped := clip(text, previewBytes)
	b.setBody(e, text)
	e.Long = len(text) > 1200 || strings.Count(text, "\n") > 14
	e.Clipped = e.Clipped || clipped
}

// around returns the messages of a node's session from some positions before it to some after it, and its position.
func (b *builder) around(n *pb.Node, before, after int) ([]*pb.Node, int) {
	counted, countErr := b.graph.Query(b.v.ctx, &pb.QueryRequest{SessionId: &n.SessionId, Limit: 1})
	at, positionErr := b.positionOf(b.v, n.SessionId, n.Id)
	nodes, err := b.messages(n.SessionId, int(counted.GetTotalCount()), max(0, at-before), at+after+1)
	b.note(cmp.Or(countErr, positionErr, err))
	return nodes, at
}

func (b *builder) addHistory(t *turn) {
	question := b.node(t.PromptId)
	if question == nil {
		return
	}
	nodes, at := b.around(question, maxHistoryNodes, -1)
	nodes = slices.DeleteFunc(nodes, func(n *pb.Node) bool { return n.Id == t.ResponseId })
	entries := b.conversation(append(nodes, question), t.StartTime.AsTime())
	if last := len(entries) - 1; last >= 0 {
		t.Asked = entries[last]
		t.History = entries[:last]
		t.HistoryCut = at > maxHistoryNodes+1 // one node is the session's own
	}
}

// addWork adds the answer, its documents, and what led to it.
func (b *builder) addWork(t *turn) {
	answer := b.node(t.ResponseId)
	if answer == nil {
		return
	}
	nodes, at := b.around(answer, maxWorkNodes, maxTurnTools)
	question := slices.IndexFunc(nodes, func(n *pb.Node) bool { return n.Id == t.PromptId })
	t.WorkCut = question < 0 && at > maxWorkNodes
	for _, e := range b.conversation(workOf(answer, t.PromptId, nodes[question+1:]), t.StartTime.AsTime()) {
		e.Branch = nil
		if e.ID == answer.Id {
			t.Answered = e
		} else {
			t.Work = append(t.Work, e)
		}
	}
	context, err := b.calls.GetContext(b.v.ctx, &pb.GetContextRequest{ResponseId: answer.Id, PageSize: 1})
	b.note(err)
	t.Documents = documentParts(context.GetDocuments())
	if len(t.Documents) < len(context.GetDocuments()) {
		b.v.noteCut("Only the first %d documents are shown.", len(t.Documents))
	}
}

// workOf keeps the responses up to an answer that share its trace or its question, with their prompts and tool
// invocations. Other traces of the session may have run at the same time.
func workOf(answer *pb.Node, questionID string, nodes []*pb.Node) []*pb.Node {
	own := map[string]bool{}
	for _, n := range nodes[:slices.IndexFunc(nodes, func(n *pb.Node) bool { return n.Id == answer.Id })+1] {
		if r := n.GetResponse(); r != nil && (!stored.InExperiment(n) || stored.InExperiment(answer)) {
			own[n.Id] = r.PromptId == questionID || stored.TraceOrTurnID(n) == stored.TraceOrTurnID(answer)
			own[r.PromptId] = own[r.PromptId] || own[n.Id]
		}
	}
	return slices.DeleteFunc(nodes, func(n *pb.Node) bool { return !own[cmp.Or(n.GetToolInvocation().GetResponseId(), n.Id)] })
}

// addToolSpans adds the tools that the work lacks, such as those that no model requested.
func (b *builder) addToolSpans(t *turn) {
	list, err := b.traces.ListSpans(b.v.ctx, &pb.ListSpansRequest{
		TraceId: t.TraceId, ObservationType: stored.ObservationType("", kindTool), WithContent: true, PageSize: maxTurnTools,
	})
	b.note(err)
	for _, s := range slices.Backward(list.GetSpans()) {
		if slices.ContainsFunc(s.NodeIds, func(id string) bool { return b.nodes[id] != nil }) {
			continue
		}
		input, inputClipped := clip(s.Input, previewBytes)
		output, outputClipped := clip(s.Output, previewBytes)
		t.Work = append(t.Work, &entry{
			Kind: kindTool, Name: s.Name, Anchor: anchor(s.SpanId), Trace: linkToSpan(t.TraceId, s.SpanId), Time: b.v.Exactly(s.StartTime),
			Summary: excerpt(input, 160), Arguments: b.data(input), Body: b.data(output), Error: s.Error, Clipped: inputClipped || outputClipped,
		})
		t.WorkCut = t.WorkCut || list.NextPageToken != ""
	}
}

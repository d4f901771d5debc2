package console

import (
	"cmp"
	"encoding/json"
	"html/template"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Kinds of entries, which are also CSS classes.
const (
	kindUser      = "user"
	kindAssistant = "assistant"
	kindTool      = "tool"
	kindSystem    = "system"
)

// limits bound what a page shows of its nodes: bytes of each text, and bytes of the attachments that it reads.
type limits struct{ textBytes, chunkBytes int }

const previewBytes = 16 << 10

var (
	// A preview reads the files of its messages to name them, and keeps none. Its limit allows for 60 photos of a phone.
	previewLimits = limits{textBytes: previewBytes, chunkBytes: 256 << 20}
	wholeLimits   = limits{textBytes: 32 << 20, chunkBytes: 32 << 20}
)

// An entry is a node as the template "entry" shows it. What the caller did not state is left empty.
type entry struct {
	ID, SessionID, Anchor, Kind string
	// Name is the speaker, agent or tool. Summary is the start of the text, or of a tool's arguments.
	Name, Summary string
	Time          moment
	at            time.Time
	// Body is the text, or a tool's result.
	Body, Arguments template.HTML
	Reasoning       []template.HTML
	Media           []media
	// Clipped is true if the node's own page shows more. Long is true if the text starts folded.
	Clipped, Long bool
	// LacksWhy is true for a node without provenance, such as a run's result.
	LacksWhy bool

	Model, Status, Error string
	Usage                *pb.TokenUsage
	Millis               float64
	Notes                []string
	// IsResponse is true if the entry has a context.
	IsResponse bool
	// Trace is the URL of the entry's span, if that is kept. Warnings are those of the span.
	Trace    string
	Warnings []string

	Scores []scoreRow
	// Rating is nil unless the user may rate the entry.
	Rating     *rating
	Quarantine *quarantineMark

	Tools    []*entry
	Handoffs []reference
	Template *reference
	// Instruction is the system prompt that was imported with a prompt.
	Instruction *entry
	// Day is set on the first entry of each later day.
	Day string
	// Branch says where the entry continues from, if that is not the entry above it.
	Branch *reference
	// Resent is the id of the copy that later calls have in their history, if that is another node.
	Resent string
	// follows is the id of the previous prompt in the history of a prompt.
	follows string
	// Internal is set on an entry that only folds these others.
	Internal []*entry
}

// A reference is a link to another node.
type reference struct{ ID, Label, Detail string }

func anchor(id string) string { return "n-" + id }

// timeOf returns the timestamp of a prompt, response or tool invocation, and nil for other nodes.
func timeOf(n *pb.Node) *timestamppb.Timestamp {
	return cmp.Or(n.GetPrompt().GetTimestamp(), n.GetResponse().GetTimestamp(), n.GetToolInvocation().GetTimestamp())
}

// textOf returns the main text of a node.
func textOf(n *pb.Node) string {
	return cmp.Or(n.GetPrompt().GetContent(), n.GetResponse().GetContent(), n.GetToolInvocation().GetResult(),
		n.GetTemplate().GetTemplateText(), n.GetRecording().GetText(), stored.Memory(n).GetText(),
		stored.Memory(n).GetJson())
}

// documentName returns the source or else the id of a document, and "" for other nodes.
func documentName(n *pb.Node) string {
	d := n.GetRecording().GetDocument()
	return excerpt(cmp.Or(d.GetSource(), d.GetId()), 160)
}

// shorten drops what a preview cannot show, so that a page does not hold megabytes for each node.
func shorten(n *pb.Node) *pb.Node {
	var texts []*string
	switch d := n.GetNodeData().(type) {
	case *pb.Node_Prompt:
		texts = []*string{&d.Prompt.Content}
	case *pb.Node_Response:
		texts = []*string{&d.Response.Content}
	case *pb.Node_ToolInvocation:
		texts = []*string{&d.ToolInvocation.Parameters, d.ToolInvocation.Result, d.ToolInvocation.Error}
	}
	for _, text := range texts {
		if text != nil && len(*text) > maxFormattedBytes {
			*text = strings.Clone((*text)[:maxFormattedBytes])
		}
	}
	return n
}

// A builder makes the entries of one page. A read that fails leaves a detail out, and the first such error is kept.
type builder struct {
	*console
	*formatter
	limits
	v     *visit
	nodes map[string]*pb.Node
	// originals maps each omitted message to the id of the message that it repeats.
	originals map[string]string
	// itemNodeID is the node of the dataset item whose values the page shows, if it shows only one.
	itemNodeID string
	err        error
}

func (c *console) newBuilder(v *visit, l limits) *builder {
	return &builder{console: c, formatter: newFormatter(), limits: l, v: v, nodes: map[string]*pb.Node{}, originals: map[string]string{}}
}

func (b *builder) note(err error) { b.err = cmp.Or(b.err, err) }

// attachment returns the text of a node's attachment, or "" if there is none or it exceeds the limits.
func (b *builder) attachment(e *entry, n *pb.Node, field string) string {
	chunks := len(stored.ChunkIDs(n, field))
	exceedsText := field != stored.PartsField && b.textBytes <= previewBytes
	if chunks > 0 && (b.chunkBytes <= 0 || exceedsText) {
		e.Clipped = true
		return ""
	}
	text, err := stored.Source(func(id string) (*pb.Node, error) {
		return b.graph.GetNode(b.v.ctx, &pb.GetNodeRequest{NodeId: id})
	}).Attachment(n, field)
	b.note(err)
	b.chunkBytes -= len(text)
	return text
}

// text returns a field of a node, completed from its attachment and cut to the limit.
func (b *builder) text(e *entry, n *pb.Node, field, stored string) string {
	whole := cmp.Or(b.attachment(e, n, field), stored)
	e.Media = appendMedia(e.Media, e.ID, message.FilesIn(whole)...)
	text, clipped := clip(whole, b.textBytes)
	e.Clipped = e.Clipped || clipped
	return text
}

// entry converts a node, without its relations.
func (b *builder) entry(n *pb.Node) *entry {
	at := cmp.Or(timeOf(n), n.GetCreatedAt())
	recording := n.GetRecording()
	e := &entry{ID: n.GetId(), SessionID: n.GetSessionId(), Anchor: anchor(n.GetId()), Time: b.v.moment(at, time.TimeOnly), at: at.AsTime()}
	switch d := n.GetNodeData().(type) {
	case *pb.Node_Prompt:
		e.Kind, e.Name = kindUser, cmp.Or(stored.Speaker(n), "User")
	case *pb.Node_Response:
		describeResponse(e, d.Response, recording)
	case *pb.Node_ToolInvocation:
		t := d.ToolInvocation
		e.Kind = kindTool
		e.Name = t.GetToolName()
		e.Status = t.GetStatus()
		e.Millis = float64(t.GetDurationMs())
		e.Status = cmp.Or(recording.GetOutcome(), e.Status)
		e.Summary = excerpt(t.GetParameters(), 160)
		e.Error = b.text(e, n, "error", t.GetError())
		e.Arguments = b.data(b.text(e, n, "parameters", t.GetParameters()))
		if t.GetResult() != "" {
			e.Body = b.data(b.text(e, n, "result", t.GetResult()))
		}
		if t.GetRetryCount() > 0 {
			e.Notes = append(e.Notes, "retried "+plural(t.GetRetryCount(), "time"))
		}
	default:
		e.Kind = kindSystem
		e.Name = cmp.Or(n.GetTemplate().GetName(), n.GetAgent().GetName(), recording.GetRole(), documentName(n),
			enumName(n.GetType()))
	}
	if e.Kind != kindTool {
		b.setBody(e, b.text(e, n, "content", textOf(n)))
		e.Long = e.Long && b.textBytes <= previewBytes
	}
	if len(recording.GetChanged()) > 0 {
		e.Notes = append(e.Notes, "masked or changed after the call")
	}
	var layout struct{ Parts []message.Part }
	if json.Unmarshal([]byte(b.attachment(e, n, "parts")), &layout) == nil {
		b.addParts(e, e.ID, layout.Parts)
	}
	return e
}

// setBody renders the text of an entry by its kind. Only a model writes Markdown.
func (f *formatter) setBody(e *entry, text string) {
	switch e.Kind {
	case kindAssistant:
		e.Body = f.prose(text)
	case kindTool:
		e.Body = f.data(text)
	default:
		e.Body = f.plain(text)
	}
	if e.Resent == "" { // otherwise the summary is that of the copy
		e.Summary = excerpt(text, 160)
	}
	e.Long = len(text) > 3000 || strings.Count(text, "\n") > 45
}

// isCutShort reports whether a finish reason means that the answer is incomplete.
func isCutShort(reason string) bool {
	return slices.Contains([]string{"length", "max_tokens", "content_filter"}, reason)
}

func describeResponse(e *entry, r *pb.ResponseNode, recording *pb.Recording) {
	stated := func(field string) bool { return !slices.Contains(recording.GetUnstated(), field) }
	m := r.GetMetadata()
	e.Kind = kindAssistant
	e.Name = cmp.Or(m.GetCustom()["name"], "Assistant")
	e.IsResponse = true
	if stated("model") && m.GetModel() != "unknown" {
		e.Model = m.GetModel()
	}
	if stated("token_usage") && r.GetTokenUsage().GetTotalTokens() > 0 {
		e.Usage = r.GetTokenUsage()
	}
	if stated("latency_ms") {
		e.Millis = float64(m.GetLatencyMs())
	}
	if reason := m.GetFinishReason(); stated("finish_reason") && isCutShort(reason) {
		e.Notes = append(e.Notes, "stopped: "+strings.ReplaceAll(reason, "_", " "))
	}
	e.Status = recording.GetOutcome()
	if recording.GetCall().GetFailed() {
		e.Status = "failed"
		e.Error = cmp.Or(m.GetCustom()["error"], "The call failed.")
	}
	if recording.GetRefused() {
		e.Notes = append(e.Notes, "refused by a plugin")
	}
	if recording.GetInferred() {
		e.Notes = append(e.Notes, "seen only in history")
	} else if call := recording.GetCall(); call != nil && (call.Partial || len(call.Context) == 0) {
		e.Notes = append(e.Notes, "context incomplete")
	}
}

// addParts adds the reasoning and the media of a message. nodeID names the node that has its files, if any.
func (b *builder) addParts(e *entry, nodeID string, parts []message.Part) {
	var others []message.Part
	for _, p := range parts {
		text, clipped := clip(p.Text, b.textBytes)
		e.Clipped = e.Clipped || clipped
		switch p.Kind {
		case message.Text: // it is in the body
			others = append(others, message.FilesIn(p.Text)...)
			if p.Title != "" { // a document of plain text
				others = append(others, message.Part{Kind: message.File, Title: p.Title})
			}
		case message.Reasoning:
			e.Reasoning = append(e.Reasoning, b.prose(text))
		case message.Refusal:
			e.Error = "The model refused: " + text
		default:
			others = append(others, p)
		}
	}
	e.Media = appendMedia(e.Media, nodeID, others...)
}

package agents

import (
	"encoding/json"
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// PiMono reads session logs of the pi coding agent: a line with the session, then one for each message and each change of
// model or thinking level. The position in the file gives the order; times go backwards now and then.
type PiMono struct{}

// Claims reports whether the head begins an item of this format.
func (PiMono) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	return input.ClaimIf(f.FirstText("type") == "session" && f.FirstText("id") != "" && f.Present("cwd"))
}

// A piLog holds the state of one log's import.
type piLog struct {
	*records.Session
	conversation.OpenCalls
	provider string
	answer   *records.ResponseRef
	// changes are those that no message has followed yet.
	changes []records.Pair
	seen    map[string]int
	// prompts are the prompts that entries with ids belong to.
	prompts map[string]*records.PromptRef
}

// A piLine is an unparsed line of a log.
type piLine struct {
	where, kind string
	raw         json.RawMessage
}

// Read writes the records of the item to the builder.
func (PiMono) Read(it *input.Item, out *records.Builder) error {
	var lines []piLine
	for line, err := range it.Values() {
		if err != nil {
			return err
		}
		lines = append(lines, piLine{where: line.Where, raw: line.Raw, kind: line.Fields.FirstText("type")})
	}
	for len(lines) > 0 {
		end := slices.IndexFunc(lines[1:], func(one piLine) bool { return one.kind == "session" })
		if end < 0 {
			end = len(lines) - 1
		}
		if err := writePi(out, lines[:end+1]); err != nil {
			return err
		}
		lines = lines[end+1:]
	}
	return nil
}

// writePi writes a session, whose header is the first line.
func writePi(out *records.Builder, lines []piLine) error {
	var head jsonvalue.Fields
	if lines[0].kind == "session" {
		first, err := jsonvalue.ParseFields(lines[0].raw)
		if err != nil {
			return err
		}
		head = first
	}
	l := &piLog{seen: make(map[string]int),
		prompts: make(map[string]*records.PromptRef), provider: head.FirstText("provider")}
	l.Session = out.NewSession(records.SessionSpec{Where: lines[0].where,
		ID: conversation.Fresh(out, head.FirstText("id")), Created: out.Time(head, "timestamp"), Model: head.FirstText("modelId"),
		Metadata: records.Flatten(head.Without("type", "timestamp"))})
	if head != nil {
		lines = lines[1:]
	}
	for _, line := range lines {
		it, err := input.NewItem(line.raw, line.where, out.Source)
		if err != nil {
			return err
		}
		l.line(it)
	}
	if len(l.changes) > 0 {
		l.Problem("", "a change of model or thinking level at the end of the session is left out: no message follows it")
	}
	return nil
}

func (l *piLog) line(it *input.Item) {
	f := it.Fields
	kind := f.FirstText("type")
	m := f.Object("message")
	switch {
	case f == nil:
		l.Problem(it.Where, "is no entry of a log: %v", jsonvalue.ErrNoObject)
	case kind == "model_change":
		l.changes = append(l.changes, records.Entry("model_change", f.FirstText("provider")+"/"+f.FirstText("modelId")))
		l.changeProvider(f)
	case kind == "thinking_level_change":
		l.changes = append(l.changes, records.Entry("thinking_level", f.FirstText("thinkingLevel")))
	case kind != "message":
		l.Problem(it.Where, "is an entry of type %q, which tells no message", records.CutLong(kind))
	case m == nil:
		l.Problem(it.Where, "message: %v", jsonvalue.ErrNoObject)
	default:
		l.message(it, m)
		return
	}
	l.link(f, l.before(f))
}

// changeProvider records a handoff to another provider.
func (l *piLog) changeProvider(f jsonvalue.Fields) {
	provider := f.FirstText("provider")
	if provider == "" || provider == l.provider {
		return
	}
	l.provider = provider
	if l.answer != nil {
		l.answer.TransfersTo(provider)
	}
}

// link notes which prompt an entry with an id belongs to. Entries of newer logs make a tree.
func (l *piLog) link(f jsonvalue.Fields, p *records.PromptRef) {
	if id := f.FirstText("id"); id != "" && p != nil {
		l.prompts[id] = p
	}
}

// before returns the prompt that precedes an entry.
func (l *piLog) before(f jsonvalue.Fields) *records.PromptRef {
	if p := l.prompts[f.FirstText("parentId")]; p != nil {
		return p
	}
	return l.Last
}

// pending removes and returns the changes that preceded a message.
func (l *piLog) pending() []records.Pair {
	changes := l.changes
	l.changes = nil
	slices.Reverse(changes) // the last change of a kind is the one that holds
	return changes
}

func (l *piLog) message(it *input.Item, m jsonvalue.Fields) {
	f := it.Fields
	time := l.Time(f, "timestamp")
	if time == nil {
		time = l.Time(m, "timestamp")
	}
	b := conversation.ReadBlocks(m["content"])
	conversation.ReportFaults(l.Session.Builder, it.Where, b)
	before := l.before(f)
	switch m.FirstText("role") {
	case "user":
		spec := records.PromptSpec{Where: it.Where, Text: b.Text(), Time: time, Custom: append(b.Custom(), l.pending()...)}
		spec.Custom = append(spec.Custom, piRest(f, m)...)
		spec.Follows = before
		spec.Message = b.Message(message.User)
		spec.Key = l.key("prompt", it.Raw, before.Identity(), spec.Custom)
		before = l.Prompt(spec)
	case "assistant":
		l.writeAnswer(it, m, b, time)
	case "toolResult":
		r := b.ToolResult(m.FirstText("toolCallId"), m.FirstText("toolName"))
		r.Failed = string(m["isError"]) == "true"
		r.Metadata = append(b.Custom(), records.Flatten(m.Without("role", "content", "toolCallId", "toolName", "isError", "timestamp"))...)
		if len(b.Faults) == 0 {
			l.AddResults(l.Session, it.Where, []conversation.ResultBlock{r}, time)
		}
	default:
		l.Problem(it.Where, "role %q is unknown", records.CutLong(m.FirstText("role")))
	}
	l.link(f, before)
}

// key identifies a record by its line, its other content, and how often the same line occurred before.
func (l *piLog) key(kind string, raw []byte, parent string, custom []records.Pair) []string {
	digest := records.Sum(raw, []byte(parent), fmt.Append(nil, custom))
	l.seen[kind+digest]++
	return []string{digest, fmt.Sprint(l.seen[kind+digest])}
}

// piRest returns the members of a line that map to no record field.
func piRest(f, m jsonvalue.Fields) []records.Pair {
	pairs := records.Flatten(f.Without("type", "timestamp", "message"))
	return append(pairs, records.Flatten(m.Without("role", "content", "model", "provider", "usage", "stopReason",
		"timestamp"))...)
}

func (l *piLog) writeAnswer(it *input.Item, m jsonvalue.Fields, b *conversation.Blocks, time *timestamppb.Timestamp) {
	to := l.before(it.Fields)
	if to == nil {
		to = l.Opening()
	}
	if provider := m.FirstText("provider"); provider != "" {
		l.provider = provider
	}
	spec := records.ResponseSpec{Where: it.Where, Text: b.Text(), Time: time, Model: m.FirstText("model"),
		Provider:     m.FirstText("provider"),
		Usage:        records.ReadUsage(m.Object("usage")),
		FinishReason: m.FirstText("stopReason"), Custom: append(b.Custom(), l.pending()...)}
	spec.Custom = append(spec.Custom, piRest(it.Fields, m)...)
	spec.Key = l.key("response", it.Raw, to.ID, slices.Concat(spec.Custom,
		records.Prefixed("usage.", records.Flatten(spec.Usage.Details))))
	spec.Message = b.Message(message.Assistant)
	l.answer = l.Response(to, spec)
	l.AddCalls(l.Session, l.answer, b.Calls, records.CallSpec{Where: it.Where, Time: time})
}

package importer

import (
	"encoding/json"
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// piMono reads session logs of the pi coding agent: a line with the session, then one for each message and each change of
// model or thinking level. The position in the file gives the order; times go backwards now and then.
type piMono struct{}

func (piMono) claims(h head) claim {
	f := h.first().fields
	return claimIf(f.FirstText("type") == "session" && f.FirstText("id") != "" && f.Present("cwd"))
}

// A piLog is a log that is being written.
type piLog struct {
	*session
	openCalls
	provider string
	answer   *responseRef
	// changes are those that no message has followed yet.
	changes []pair
	// results are the lines with the results of each call, in order, for ids.
	results map[string][]json.RawMessage
	seen    map[string]int
	// prompts are the prompts that entries with ids belong to.
	prompts map[string]*promptRef
}

// A piLine is a line of a log, not taken apart.
type piLine struct {
	where, kind, callID string
	raw                 json.RawMessage
}

func (piMono) read(it *item, out *scribe) error {
	var lines []piLine
	for line, err := range it.values() {
		if err != nil {
			return err
		}
		one := piLine{where: line.where, raw: line.raw, kind: line.fields.FirstText("type")}
		if m := line.fields.Object("message"); m.FirstText("role") == "toolResult" {
			one.callID = m.FirstText("toolCallId")
		}
		lines = append(lines, one)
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
func writePi(out *scribe, lines []piLine) error {
	var head jsonvalue.Fields
	if lines[0].kind == "session" {
		first, err := jsonvalue.ParseFields(lines[0].raw)
		if err != nil {
			return err
		}
		head = first
	}
	l := &piLog{results: make(map[string][]json.RawMessage), seen: make(map[string]int), prompts: make(map[string]*promptRef), provider: head.FirstText("provider")}
	l.session = out.session(sessionSpec{where: lines[0].where, id: fresh(out, head.FirstText("id")), created: out.time(head, "timestamp"), model: head.FirstText("modelId"),
		metadata: flatten(head.Without("type", "timestamp"))})
	if head != nil {
		lines = lines[1:]
	}
	for _, line := range lines {
		if line.callID != "" {
			l.results[line.callID] = append(l.results[line.callID], line.raw)
		}
	}
	for _, line := range lines {
		it, err := newItem(line.raw, line.where, out.source)
		if err != nil {
			return err
		}
		l.line(it)
	}
	if len(l.changes) > 0 {
		l.problem("", "a change of model or thinking level at the end of the session is left out: no message follows it")
	}
	return nil
}

func (l *piLog) line(it *item) {
	f := it.fields
	kind := f.FirstText("type")
	m := f.Object("message")
	switch {
	case f == nil:
		l.problem(it.where, "is no entry of a log: %v", jsonvalue.ErrNoObject)
	case kind == "model_change":
		l.changes = append(l.changes, entry("model_change", f.FirstText("provider")+"/"+f.FirstText("modelId")))
		l.changeProvider(f)
	case kind == "thinking_level_change":
		l.changes = append(l.changes, entry("thinking_level", f.FirstText("thinkingLevel")))
	case kind != "message":
		l.problem(it.where, "is an entry of type %q, which tells no message", cutLong(kind))
	case m == nil:
		l.problem(it.where, "message: %v", jsonvalue.ErrNoObject)
	default:
		l.message(it, m)
		return
	}
	l.link(f, l.before(f))
}

// changeProvider hands over to another provider.
func (l *piLog) changeProvider(f jsonvalue.Fields) {
	provider := f.FirstText("provider")
	if provider == "" || provider == l.provider {
		return
	}
	l.provider = provider
	if l.answer != nil {
		l.transfersTo(l.answer, l.agent(agentSpec{name: provider}), handoff{reason: "model_change", summary: f.FirstText("modelId")})
	}
}

// link notes which prompt an entry with an id belongs to. Entries of newer logs make a tree.
func (l *piLog) link(f jsonvalue.Fields, p *promptRef) {
	if id := f.FirstText("id"); id != "" && p != nil {
		l.prompts[id] = p
	}
}

// before is the prompt that an entry comes after.
func (l *piLog) before(f jsonvalue.Fields) *promptRef {
	if p := l.prompts[f.FirstText("parentId")]; p != nil {
		return p
	}
	return l.last
}

// pending takes the changes that came before a message.
func (l *piLog) pending() []pair {
	changes := l.changes
	l.changes = nil
	slices.Reverse(changes) // the last change of a kind is the one that holds
	return changes
}

func (l *piLog) message(it *item, m jsonvalue.Fields) {
	f := it.fields
	time := l.time(f, "timestamp")
	if time == nil {
		time = l.time(m, "timestamp")
	}
	b := readBlocks(m["content"])
	reportFaults(l.session.scribe, it.where, b)
	before := l.before(f)
	switch m.FirstText("role") {
	case "user":
		spec := promptSpec{where: it.where, text: b.text(), time: time, custom: append(b.custom(), l.pending()...)}
		spec.custom = append(spec.custom, piRest(f, m)...)
		if before != nil {
			spec.follows = []*promptRef{before}
		}
		spec.key = l.key("prompt", it.raw, before.identity(), spec.custom)
		before = l.prompt(spec)
	case "assistant":
		l.writeAnswer(it, m, b, time)
	case "toolResult":
		r := resultBlock{id: m.FirstText("toolCallId"), name: m.FirstText("toolName"), text: b.text(), failed: string(m["isError"]) == "true",
			metadata: append(b.custom(), flatten(m.Without("role", "content", "toolCallId", "toolName", "isError", "timestamp"))...)}
		if len(b.faults) == 0 {
			l.addResults(l.session, it.where, []resultBlock{r}, time)
		}
	default:
		l.problem(it.where, "role %q is unknown", cutLong(m.FirstText("role")))
	}
	l.link(f, before)
}

// key identifies a record by its line, what else is in it, and the number of times that the line was there.
func (l *piLog) key(kind string, raw []byte, parent string, custom []pair) []string {
	digest := sum(raw, []byte(parent), fmt.Append(nil, custom))
	l.seen[kind+digest]++
	return []string{digest, fmt.Sprint(l.seen[kind+digest])}
}

// piRest returns the members of a line that map to no record field.
func piRest(f, m jsonvalue.Fields) []pair {
	pairs := flatten(f.Without("type", "timestamp", "message"))
	return append(pairs, flatten(m.Without("role", "content", "model", "provider", "usage", "stopReason", "timestamp"))...)
}

func (l *piLog) writeAnswer(it *item, m jsonvalue.Fields, b *blocks, time *timestamppb.Timestamp) {
	to := l.before(it.fields)
	if to == nil {
		to = l.opening()
	}
	if provider := m.FirstText("provider"); provider != "" {
		l.provider = provider
	}
	spec := responseSpec{where: it.where, text: b.text(), time: time, model: m.FirstText("model"), provider: m.FirstText("provider"),
		usage:        readUsage(m.Object("usage")),
		finishReason: m.FirstText("stopReason"), custom: append(b.custom(), l.pending()...)}
	spec.custom = append(spec.custom, piRest(it.fields, m)...)
	spec.key = l.key("response", it.raw, to.id, slices.Concat(spec.custom, prefixed("usage.", flatten(spec.usage.details))))
	l.answer = l.response(to, spec)
	for i, c := range b.calls {
		if lines := l.results[c.id]; len(lines) > 0 {
			b.calls[i].result, l.results[c.id] = sum(lines[0]), lines[1:]
		}
	}
	l.tellCalls(l.session, l.answer, b.calls, callSpec{where: it.where, key: []string{l.answer.id}, time: time})
}

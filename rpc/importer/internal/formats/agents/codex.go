package agents

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Codex reads the rollout files of Codex CLI: a line that describes the session, then items of the Responses API. Since
// late 2025 each line is {timestamp, type, payload}, and events for the user interface repeat the messages.
type Codex struct{}

// Claims reports whether the head begins an item of this format.
func (Codex) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	kind := f.FirstText("type")
	hasKnownKind := kind == "session_meta" || kind == "response_item" || kind == "turn_context"
	return input.ClaimIf(hasKnownKind && f.Object("payload") != nil || isOldCodexHeader(f))
}

// isOldCodexHeader recognizes the first line of a rollout from before lines had a type and a payload.
func isOldCodexHeader(f jsonvalue.Fields) bool {
	_, hasInstructions := f["instructions"]
	hasRequired := hasInstructions && f.Present("id") && f.Present("timestamp")
	return hasRequired && len(f.Without("id", "timestamp", "instructions", "git")) == 0
}

// A codexLog is a rollout that is being read.
type codexLog struct {
	*records.Builder
	meta     jsonvalue.Fields
	model    string
	messages []*conversation.Message
	// total is the session's token count at the last event; an event that repeats it reports no new call.
	total string
	// early is a usage that has no answer yet. counted is the number of messages before it.
	early   records.Usage
	counted int
	// isLate is set once counts have followed their items. Counts without items are then those of a compaction.
	isLate bool
	// shown are the messages of events, which must also be among the items.
	shown []*conversation.Message
}

// Read writes the records of the item to the builder.
func (Codex) Read(it *input.Item, out *records.Builder) error {
	log := &codexLog{Builder: out}
	for line, err := range it.Values() {
		if err != nil {
			return err
		}
		log.line(line)
	}
	log.flushEarly()
	id := log.meta.FirstText("id")
	t := conversation.NewTranscript(out.NewSession(records.SessionSpec{ID: id, Created: out.Time(log.meta, "timestamp"),
		Metadata: append([]records.Pair{records.Entry("session_id", id)},
			records.Flatten(log.meta.Without("id", "timestamp", "instructions", "base_instructions"))...)}))
	t.System("", cmp.Or(log.meta.FirstText("instructions"), log.meta.Object("base_instructions").FirstText("text")))
	if log.messages == nil {
		log.messages, log.shown = log.shown, nil
	}
	for _, m := range conversation.MergeItems(log.messages) {
		t.Settings.Model = m.Model
		t.Add(m)
	}
	for _, m := range log.shown {
		// The event of the last line may precede its item. An item may have text around what the user typed.
		if text := m.Parsed[0].Text(); records.CompareTimes(m.Time, t.Now) < 0 && !conversation.HasText(out, text) &&
			!slices.ContainsFunc(t.Graph.Nodes, func(n *pb.Node) bool { return strings.Contains(n.GetPrompt().GetContent(), strings.TrimSpace(text)) }) {
			out.Problem(m.Where, "an event has a message that no item has: %q", records.CutLong(text))
		}
	}
	return nil
}

func (l *codexLog) line(it *input.Item) {
	f, payload := it.Fields, it.Fields.Object("payload")
	switch kind := f.FirstText("type"); {
	case l.meta == nil && kind == "session_meta":
		l.meta = payload
	case l.meta == nil && kind == "" && f.Present("id"):
		l.meta = f
	case kind == "turn_context":
		l.model = cmp.Or(payload.FirstText("model"), l.model)
	case kind == "event_msg":
		l.event(it.Where, payload, l.Time(f, "timestamp"))
	case kind == "compacted":
		l.add(conversation.NewMessage(it.Where, message.System, payload.FirstText("message")))
	case kind == "response_item" && (conversation.IsMessage(payload) || payload.Present("call_id")):
		l.add(conversation.ReadMessage(l.Builder, payload.With("timestamp", f["timestamp"]), it.Where, ""))
	case payload == nil && conversation.IsMessage(f):
		l.add(conversation.ReadMessage(l.Builder, f, it.Where, ""))
	case f == nil:
		l.Problem(it.Where, "is no entry of a log: %v", jsonvalue.ErrNoObject)
	default: // state, snapshots and encrypted summaries
		conversation.ReportUnused(l.Builder, it.Where, f)
	}
}

func (l *codexLog) add(m *conversation.Message) {
	m.Key, m.Model = strconv.Itoa(len(l.messages)), l.model
	if m.Role == message.User && len(m.Parsed) == 1 {
		// Codex sends its own context in the user's role.
		for _, prefix := range []string{"<environment_context>", "<user_instructions>", "# AGENTS.md instructions", "<turn_aborted>"} {
			if strings.HasPrefix(m.Parsed[0].Text(), prefix) {
				m.Role, m.Parsed[0].Role = message.System, message.System
			}
		}
	}
	if m.Role == message.User {
		l.flushEarly()
		if !l.isLate {
			l.counted = len(l.messages)
		}
	}
	l.messages = append(l.messages, m)
}

func (l *codexLog) event(where string, e jsonvalue.Fields, at *timestamppb.Timestamp) {
	switch kind := e.FirstText("type"); kind {
	case "user_message", "agent_message":
		m := conversation.NewMessage(where, message.User, e.FirstText("message"))
		if kind == "agent_message" {
			m = conversation.NewMessage(where, message.Assistant, e.FirstText("message"))
		}
		m.Key = where
		m.Time = at
		m.Model = l.model
		l.shown = append(l.shown, m)
	case "token_count":
		info := e.Object("info")
		total := info.Value("total_token_usage")
		if !records.ReadUsage(info.Object("last_token_usage")).Stated() || total != "" && total == l.total {
			return
		}
		l.total = total
		l.flushEarly()
		l.early = records.ReadUsage(info.Object("last_token_usage"))
		l.assignUsage()
		l.isLate = l.isLate || !l.early.Stated()
	}
}

// assignUsage gives the pending token counts to the last answer that came after the previous counts. Some versions
// write the counts of a call before its items; they then stay pending until those are complete.
func (l *codexLog) assignUsage() {
	for _, m := range slices.Backward(l.messages[l.counted:]) {
		if len(m.Parsed) > 0 && m.Parsed[0].Role == message.Assistant {
			m.Usage, l.early = m.Usage.Or(l.early), records.Usage{}
			break
		}
	}
	l.counted = len(l.messages)
}

// flushEarly ends the call whose counts came before its items.
func (l *codexLog) flushEarly() {
	if l.early.Stated() && !l.isLate {
		l.assignUsage()
		l.early = records.Usage{}
	}
}

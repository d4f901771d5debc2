package importer

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// codex reads the rollout files of Codex CLI: a line that describes the session, then items of the Responses API. Since
// late 2025 each line is {timestamp, type, payload}, and events for the user interface repeat the messages.
type codex struct{}

func (codex) claims(h head) claim {
	f := h.first().fields
	kind := f.FirstText("type")
	_, isOld := f["instructions"]
	return claimIf((kind == "session_meta" || kind == "response_item" || kind == "turn_context") && f.Object("payload") != nil ||
		isOld && f.Present("id") && f.Present("timestamp") && len(f.Without("id", "timestamp", "instructions", "git")) == 0)
}

// A codexLog is a rollout that is being read.
type codexLog struct {
	*scribe
	meta     jsonvalue.Fields
	model    string
	messages []*chatMessage
	// total is the session's token count at the last event; an event that repeats it reports no new call.
	total string
	// early is a usage that has no answer yet, and counted the number of messages before it.
	early   usage
	counted int
	// isLate is set once counts have followed their items. Counts without items are then those of a compaction.
	isLate bool
	// shown are the messages of events, which must also be among the items.
	shown []*chatMessage
}

func (codex) read(it *item, out *scribe) error {
	log := &codexLog{scribe: out}
	for line, err := range it.values() {
		if err != nil {
			return err
		}
		log.line(line)
	}
	log.flushEarly()
	id := log.meta.FirstText("id")
	t := newTranscript(out.session(sessionSpec{id: id, created: out.time(log.meta, "timestamp"),
		metadata: append([]pair{entry("session_id", id)}, flatten(log.meta.Without("id", "timestamp", "instructions", "base_instructions"))...)}))
	t.system("", cmp.Or(log.meta.FirstText("instructions"), log.meta.Object("base_instructions").FirstText("text")))
	if log.messages == nil {
		log.messages, log.shown = log.shown, nil
	}
	for _, m := range mergeItems(log.messages) {
		t.settings.model = m.model
		t.add(m)
	}
	for _, m := range log.shown {
		// The event of the last line may precede its item. An item may have text around what the user typed.
		if text := m.parsed[0].Text(); compareTimes(m.time, t.now) < 0 && !hasText(out, text) &&
			!slices.ContainsFunc(t.graph.Nodes, func(n *pb.Node) bool { return strings.Contains(n.GetPrompt().GetContent(), strings.TrimSpace(text)) }) {
			out.problem(m.where, "an event has a message that no item has: %q", cutLong(text))
		}
	}
	return nil
}

func (l *codexLog) line(it *item) {
	f, payload := it.fields, it.fields.Object("payload")
	switch kind := f.FirstText("type"); {
	case l.meta == nil && kind == "session_meta":
		l.meta = payload
	case l.meta == nil && kind == "" && f.Present("id"):
		l.meta = f
	case kind == "turn_context":
		l.model = cmp.Or(payload.FirstText("model"), l.model)
	case kind == "event_msg":
		l.event(it.where, payload, l.time(f, "timestamp"))
	case kind == "compacted":
		l.add(newMessage(it.where, message.System, payload.FirstText("message")))
	case kind == "response_item" && (isMessage(payload) || payload.Present("call_id")):
		l.add(readMessage(l.scribe, payload.With("timestamp", f["timestamp"]), it.where, ""))
	case payload == nil && isMessage(f):
		l.add(readMessage(l.scribe, f, it.where, ""))
	case f == nil:
		l.problem(it.where, "is no entry of a log: %v", jsonvalue.ErrNoObject)
	default: // state, snapshots and encrypted summaries
		account(l.scribe, it.where, f)
	}
}

func (l *codexLog) add(m *chatMessage) {
	m.key, m.model = strconv.Itoa(len(l.messages)), l.model
	if m.role == message.User && len(m.parsed) == 1 {
		// Codex sends its own context in the user's role.
		for _, prefix := range []string{"<environment_context>", "<user_instructions>", "# AGENTS.md instructions", "<turn_aborted>"} {
			if strings.HasPrefix(m.parsed[0].Text(), prefix) {
				m.role, m.parsed[0].Role = message.System, message.System
			}
		}
	}
	if m.role == message.User {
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
		m := newMessage(where, message.User, e.FirstText("message"))
		if kind == "agent_message" {
			m = newMessage(where, message.Assistant, e.FirstText("message"))
		}
		m.key, m.time, m.model = where, at, l.model
		l.shown = append(l.shown, m)
	case "token_count":
		info := e.Object("info")
		total := info.Value("total_token_usage")
		if !readUsage(info.Object("last_token_usage")).stated() || total != "" && total == l.total {
			return
		}
		l.total = total
		l.flushEarly()
		l.early = readUsage(info.Object("last_token_usage"))
		l.assignUsage()
		l.isLate = l.isLate || !l.early.stated()
	}
}

// assignUsage gives the pending token counts to the last answer that came after the previous counts. Some versions
// write the counts of a call before its items; they then stay pending until those are complete.
func (l *codexLog) assignUsage() {
	for _, m := range slices.Backward(l.messages[l.counted:]) {
		if len(m.parsed) > 0 && m.parsed[0].Role == message.Assistant {
			m.usage, l.early = m.usage.or(l.early), usage{}
			break
		}
	}
	l.counted = len(l.messages)
}

// flushEarly ends the call whose counts came before its items.
func (l *codexLog) flushEarly() {
	if l.early.stated() && !l.isLate {
		l.assignUsage()
		l.early = usage{}
	}
}

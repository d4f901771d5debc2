package conversation

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// This file reads conversations whose messages or calls are the rows of a table or the lines of a log.

// A row is a message, a call, or a chunk of a stream.
type row struct {
	place int
	raw   json.RawMessage
	// fields is the unwrapped message or, for a call, its members other than the messages.
	fields jsonvalue.Fields
	call   *Conversation
	// group is the conversation that a call belongs to, and depth the number of responses before it in its chain.
	group string
	depth int
	// serial is the row's id, if that is an integer.
	serial *int64
}

func rowsOfMessages(messages []jsonvalue.Fields) []row {
	rows := make([]row, len(messages))
	for i, f := range messages {
		rows[i] = row{place: i, fields: f, serial: serialIn(f)}
	}
	return rows
}

// rowsOfValues reads the values of a file as rows. The chunks of a stream become one row. Chunks belong to one stream
// if they have the same request id or, without an id, if they are adjacent.
func rowsOfValues(list []json.RawMessage, columns *input.Columns) (rows []row) {
	streams, open := map[int][]json.RawMessage{}, map[string]int{} // the chunks by row, and the rows by request id
	for i, raw := range list {
		f, _ := jsonvalue.ParseFields(raw)
		f = columns.Rename(f)
		it := &input.Item{Raw: raw, Fields: f}
		c := Of(it)
		chunk, rest := ChunkOf(it)
		if chunk == nil {
			delete(open, "")
			if c != nil {
				if c.hasRequest() {
					delete(open, RequestID(c.rest))
				}
				rows = append(rows, row{place: i, raw: raw, fields: c.rest, call: c, group: c.groupID(), serial: serialIn(f)})
			} else if messages := updateIn(f); messages != nil {
				for _, m := range messages {
					rows = append(rows, row{place: i, fields: m})
				}
			} else {
				rows = append(rows, row{place: i, raw: raw, fields: Unwrapped(f), serial: serialIn(f)})
			}
			continue
		}
		id := RequestID(f)
		event, _ := jsonvalue.ParseFields(chunk)
		at, known := open[id]
		if !known || id == "" && beginsStream(event, streams[at][0]) {
			at = len(rows)
			open[id] = len(rows)
			rows = append(rows, row{place: at, fields: f, call: &Conversation{rest: rest}, group: cmp.Or(IDIn(f), id)})
		}
		streams[at] = append(streams[at], chunk)
		if string(event["done"]) == "true" {
			delete(open, id)
		}
	}
	for at, chunks := range streams {
		answer := streamAnswer(chunks)
		rows[at].raw = answer.raw
		rows[at].call.answers = []member{answer}
	}
	return rows
}

// beginsStream reports whether an event does not belong to the stream that began with first.
func beginsStream(event jsonvalue.Fields, first json.RawMessage) bool {
	before, _ := jsonvalue.ParseFields(first)
	kind, id := event.FirstText("type"), event.FirstText("id")
	isStartEvent := kind == "message_start" || kind == "response.created"
	return isStartEvent || id != "" && id != before.FirstText("id")
}

// readRows reads the values of a file that are parts of conversations.
func readRows(list []json.RawMessage, out *records.Builder) error {
	rows := joinAnswers(rowsOfValues(list, out.Source.Columns))
	joinChains(rows)
	groups, err := conversationsOf(rows, out)
	if err != nil {
		return err
	}
	for i := range groups { // one at a time, because records take several times the memory of their rows
		readGroups(out, groups[i:i+1])
		groups[i] = rowGroup{}
		if err := out.Release(); err != nil {
			return err
		}
	}
	return nil
}

// A step is a row that was read: a message, or else a call.
type step struct {
	row
	message *Message
	call    modelCall
	time    *timestamppb.Timestamp
}

func readGroups(s *records.Builder, groups []rowGroup) {
	for _, g := range groups {
		name := fmt.Sprintf("conversation %d", s.Index+1)
		if g.id != "" {
			name = fmt.Sprintf("conversation %q", records.CutLong(g.id))
		}
		if !slices.ContainsFunc(g.rows, func(r row) bool { return !isNamed(r.fields) }) {
			s.Problem(name, "has only speakers with names, and none is known as the assistant%s", KeysSeen(g.rows[0].fields))
			continue
		}
		steps := readSteps(s, g.rows, name)
		spec := records.SessionSpec{Where: name, Created: steps[0].time, Continues: g.continues}
		spec.Conversation = records.Conversation{ID: g.id, Users: usersOf(s, g.rows), Excerpt: IDIn(g.rows[0].fields) != ""}
		if g.rows[0].call != nil {
			spec.Content = g.rows[0].raw
		}
		if g.id != "" {
			// Ids such as "1" recur in unrelated files, so the first row is part of the key. It stays when the log grows.
			first := steps[0].raw
			if first == nil {
				first = steps[0].fields.Encode()
			}
			spec.Key = []string{g.id, records.Sum([]byte(jsonvalue.Compact(first)))}
			spec.Metadata = []records.Pair{records.Entry("conversation_id", g.id)}
			spec.Metadata = append(spec.Metadata, records.Flatten(steps[0].fields.Only("user_id", "userId", "customer_id"))...)
		}
		c := steps[0].row.call
		isChain := c != nil && c.chainID() == g.id && g.id != ""
		if isChain || c != nil && isCheckpoint(c.rest) {
			spec.Metadata = append(spec.Metadata, records.Flatten(c.metadata(s).Without("user_id", "userId", "customer_id",
				"conversation_id", "tasks"))...)
		}
		t := NewTranscript(s.NewSession(spec))
		t.countsKeys = s.FormatName == dialectGemini
		logCalls(t.Session, name, steps)
		var messages []*Message
		for i, st := range steps {
			if st.message != nil {
				st.message.Key = strconv.Itoa(i)
				s.Credentials.AddStored(st.message.rest, message.InData)
				messages = append(messages, st.message)
				continue
			}
			t.addAll(messages)
			for _, m := range st.call.output[:min(1, len(st.call.output))] {
				m.custom = append(m.custom, records.Flatten(st.row.call.metadata(s).Without("model"))...)
			}
			messages = nil
			st.call.key = strconv.Itoa(i)
			if st.call.previous != "" && t.responses[st.call.previous] == nil {
				notePrevious(s, name, st.call.previous)
				t.adoptsResults = true
			}
			if st.depth > 0 { // its position changes when an earlier response gets another branch
				st.call.key = cmp.Or(st.call.id, st.call.key)
			}
			t.addCall(st.call)
		}
		t.addAll(messages)
		for _, st := range steps {
			if st.row.call != nil {
				ReportUnused(t.Session.Builder, fmt.Sprintf("%s, call %d", name, st.place+1), st.row.call.rest)
			}
		}
		s.Err = s.Release()
		if s.Err != nil {
			return
		}
	}
}

// readSteps reads the rows of a conversation and orders them.
func readSteps(s *records.Builder, rows []row, name string) []step {
	steps := make([]step, len(rows))
	all := make([]jsonvalue.Fields, len(rows))
	for i, r := range rows {
		all[i] = r.fields
	}
	all = withNamedUsers(s, all, name)
	for i, r := range rows {
		st := &steps[i]
		st.row = r
		if r.call != nil {
			st.call = readCall(s, r.call, fmt.Sprintf("%s, call %d", name, r.place+1))
			st.time = st.call.start
		} else {
			st.message = ReadMessage(s, all[i], fmt.Sprintf("%s, message %d", name, r.place+1), "")
			st.time = st.message.Time
		}
	}
	orderRows(s, steps, name)
	return steps
}

// isNamed recognizes a message whose speaker has a name in place of a role.
func isNamed(f jsonvalue.Fields) bool {
	role, key, name := speakerOf(f)
	hasOnlyName := role == "" && key == "" && name != ""
	return hasOnlyName && contentKey(f) != ""
}

// withNamedUsers makes users of the speakers with names, in a conversation that has an assistant and no other user.
func withNamedUsers(s *records.Builder, messages []jsonvalue.Fields, where string) []jsonvalue.Fields {
	messages = withImpliedRoles(s, messages, where)
	has := func(role message.Role) bool {
		return slices.ContainsFunc(messages, func(f jsonvalue.Fields) bool { return HasRole(f, role) })
	}
	if has(message.User) || !has(message.Assistant) {
		return messages
	}
	messages = slices.Clone(messages)
	for i, f := range messages {
		if _, _, name := speakerOf(f); isNamed(f) {
			s.NoteOnce("named", where, "speakers with a name and no role, such as %q, are taken as users", records.CutLong(name))
			messages[i] = f.With("role", jsonvalue.Quote("user")).With("name", jsonvalue.Quote(name))
		}
	}
	return messages
}

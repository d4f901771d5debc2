package importer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/message"
)

// This file reads conversations whose messages or calls are the rows of a table or the lines of a log.

// A row is a message, a call, or a chunk of a stream.
type row struct {
	place int
	raw   json.RawMessage
	// fields is the unwrapped message; of a call, the members beside its messages.
	fields fields
	call   *conversation
}

// A rowGroup is the rows of one conversation. id is empty if they name none.
type rowGroup struct {
	id   string
	rows []row
}

func rowsOfMessages(messages []fields) []row {
	rows := make([]row, len(messages))
	for i, f := range messages {
		rows[i] = row{place: i, fields: f}
	}
	return rows
}

// readRows reads the values of a file that are parts of conversations.
func readRows(list []json.RawMessage, out *scribe) error {
	var rows []row
	var chunks []json.RawMessage
	endStream := func() {
		if len(chunks) > 0 {
			f, _ := parseFields(chunks[0])
			answer := streamAnswer(chunks)
			rows = append(rows, row{place: len(rows), raw: answer.raw, fields: f, call: &conversation{answers: []member{answer}}})
		}
		chunks = nil
	}
	for i, raw := range list {
		f, _ := parseFields(raw)
		it := &item{raw: raw, fields: f}
		c := it.conversation()
		if it.isChunk() {
			if before := firstFields(listOf(chunks[:min(1, len(chunks))])); f.firstText("type") == "message_start" || f.firstText("type") == "response.created" ||
				f.firstText("id") != "" && f.firstText("id") != before.firstText("id") {
				endStream()
			}
			if chunks = append(chunks, raw); string(f["done"]) == "true" {
				endStream()
			}
			continue
		}
		if endStream(); c != nil {
			rows = append(rows, row{place: i, raw: raw, fields: c.rest, call: c})
		} else {
			rows = append(rows, row{place: i, raw: raw, fields: f.unwrapped()})
		}
	}
	endStream()
	groups := groupRows(rows, true)
	for i := range groups { // one at a time, because records take several times the memory of their rows
		out.readGroups(groups[i : i+1])
		groups[i] = rowGroup{}
		if err := out.release(); err != nil {
			return err
		}
	}
	return nil
}

// groupRows splits rows by the conversation that they name; one that names none stays with the row before. In a table,
// rows that name no conversation are split by a column such as user_id if each part then has a question.
func groupRows(rows []row, isTable bool) []rowGroup {
	groups := groupBy(rows, func(r row) string {
		if r.call != nil {
			return cmp.Or(r.call.groupID(), r.fields.conversationID())
		}
		return r.fields.conversationID()
	})
	if !isTable || len(groups) != 1 || groups[0].id != "" {
		return groups
	}
	owners := []string{"channel_id", "channel", "room_id", "case_id", "customer_id", "user_id", "userId"}
	for _, key := range append(owners, rows[0].fields.keys()...) {
		if !slices.Contains(owners, key) && !strings.HasSuffix(plainKey(key), "id") {
			continue
		}
		split := groupBy(rows, func(r row) string { return r.fields.value(key) })
		asked := !slices.ContainsFunc(split, func(g rowGroup) bool {
			return !slices.ContainsFunc(g.rows, func(r row) bool { return r.fields.hasRole(message.User) })
		})
		// Any other id may be that of a turn, unless the rows of its values are interleaved.
		interleaved := slices.ContainsFunc(split, func(g rowGroup) bool { return g.rows[len(g.rows)-1].place-g.rows[0].place >= len(g.rows) })
		if len(split) > 1 && asked && (interleaved || slices.Contains(owners, key)) {
			return split
		}
	}
	return groups
}

func groupBy(rows []row, idOf func(row) string) (groups []rowGroup) {
	index, at := map[string]int{}, 0
	for i, r := range rows {
		id := idOf(r)
		// A stream or a call that names no conversation continues only a message.
		continues := i > 0 && rows[i-1].call == nil
		if known, ok := index[id]; ok && id != "" {
			at = known
		} else if continues && len(groups) == 1 && groups[0].id == "" {
			groups[0].id, index[id] = id, 0
		} else if id != "" || i == 0 || r.call != nil && !continues {
			at, index[id], groups = len(groups), len(groups), append(groups, rowGroup{id: id})
		}
		groups[at].rows = append(groups[at].rows, r)
	}
	return groups
}

// A step is a row that was read: a message, or else a call.
type step struct {
	row
	message *chatMessage
	call    modelCall
	time    *timestamppb.Timestamp
}

func (s *scribe) readGroups(groups []rowGroup) {
	for _, g := range groups {
		name := fmt.Sprintf("conversation %d", s.index+1)
		if g.id != "" {
			name = fmt.Sprintf("conversation %q", cutLong(g.id))
		}
		steps := s.readSteps(g.rows, name)
		spec := sessionSpec{where: name, created: steps[0].time}
		if g.rows[0].call != nil {
			spec.content = g.rows[0].raw
		}
		if g.id != "" {
			// Ids such as "1" recur in unrelated files, so the first row is part of the key. It stays when the log grows.
			first := steps[0].raw
			if first == nil {
				first = steps[0].fields.encode()
			}
			spec.key, spec.metadata = []string{g.id, sum([]byte(compact(first)))}, []pair{entry("conversation_id", g.id)}
			spec.metadata = append(spec.metadata, flatten(steps[0].fields.only("user_id", "userId", "customer_id"))...)
		}
		t := newTranscript(s.session(spec))
		t.countsKeys = s.row.name == FormatGemini
		var messages []*chatMessage
		for i, st := range steps {
			if st.message != nil {
				st.message.key, messages = strconv.Itoa(i), append(messages, st.message)
				continue
			}
			t.addAll(messages)
			for _, m := range st.call.output[:min(1, len(st.call.output))] {
				m.custom = append(m.custom, flatten(st.row.call.metadata().without("model"))...)
			}
			messages, st.call.key = nil, strconv.Itoa(i)
			t.addCall(st.call)
			t.account(fmt.Sprintf("%s, call %d", name, st.place+1), st.row.call.rest)
		}
		t.addAll(messages)
		if s.err = s.release(); s.err != nil {
			return
		}
	}
}

// readSteps reads the rows of a conversation and orders them by their times, or else by a column that numbers them.
func (s *scribe) readSteps(rows []row, name string) []step {
	steps := make([]step, len(rows))
	var messages []*chatMessage
	var times []*timestamppb.Timestamp
	for i, r := range rows {
		st := &steps[i]
		if st.row = r; r.call != nil {
			st.call = s.readCall(r.call, fmt.Sprintf("%s, call %d", name, r.place+1))
			st.time = st.call.start
		} else {
			st.message = s.readMessage(r.fields, fmt.Sprintf("%s, message %d", name, r.place+1), "")
			st.time, messages = st.message.time, append(messages, st.message)
		}
		times = append(times, st.time)
	}
	timed := !slices.Contains(times, nil)
	if len(messages) == len(steps) && isReversed(messages) || len(messages) < len(steps) && timed && isNewestFirst(times) {
		slices.Reverse(steps)
	}
	for _, key := range []string{"turn", "turn_index", "seq", "sequence", "index", "position", "message_index", "order"} {
		if !slices.ContainsFunc(steps, func(st step) bool { return st.fields.number(key) == nil }) {
			slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(*a.fields.number(key), *b.fields.number(key)) })
			break
		}
	}
	if timed {
		slices.SortStableFunc(steps, func(a, b step) int { return compareTimes(a.time, b.time) })
	}
	return steps
}

package importer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/formats/traces"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// This file chooses the format of a value, and finds the items inside lists and wrappers.

// choose finds the format of an item.
func choose(rows []formatRow, it *input.Item) (formatRow, input.Claim) {
	h := input.Head{Values: []*input.Item{it}}
	for _, row := range rows {
		if c := row.format.Claims(h); c != input.ClaimNone {
			return row, c
		}
	}
	return formatRow{}, input.ClaimNone
}

// value takes one value: an item, a part of one, or a list or an object that holds items.
func (r *reader) value(it *input.Item, depth int) error {
	if depth > maxNesting {
		r.problem(it.Where, "lists of conversations are nested more than %d deep", maxNesting)
		return nil
	}
	if r.valueRows == nil {
		r.valueRows = r.rows(unitValue)
	}
	if joined, err := r.joinsRequest(it); joined || err != nil {
		return err
	}
	if conversation.IsEmptyCheckpoint(it.Fields) {
		r.out.NoteOnce("checkpoint", it.Where, "is a checkpoint without messages")
		return nil
	}
	if traces.IsByColumn(it.Fields) {
		r.problem(it.Where, `holds traces column by column; save the data frame with to_json(orient="records")`)
		return nil
	}
	row, c := choose(r.valueRows, it)
	mayBeMemory := c == input.ClaimNone && memoryKey(it.Fields) != "" && r.expectsMemories()
	if mayBeMemory && !holdsItems(it, depth) {
		row = memoryRow()
		c = input.ClaimWhole
	}
	switch _, isChat := row.format.(conversation.Format); {
	case c == input.ClaimPart, isChat && r.parts.hasRows() && conversation.IsAnswer(it):
		return r.part(row, it)
	case isChat && conversation.IsUnanswered(it):
		r.open = &openRequest{row: row, item: it}
		return nil
	case c == input.ClaimWhole:
		return r.read(row, it)
	}
	if other, c := choose(rowsOf(unitValue), it); c != input.ClaimNone {
		r.problem(it.Where, "is %s, not %s", other.name, r.format)
		return nil
	}
	if plain := respelled(it); plain != nil && holdsItems(plain, maxNesting) {
		return r.value(plain, depth)
	}
	switch {
	case r.expectsMemories() && memoryKey(memoryColumns(it.Fields)) != "" && !holdsItems(it, depth):
		return r.read(memoryRow(), it)
	case it.List != nil && holdsItems(it, depth):
		return r.elements(it, depth)
	case it.List != nil:
		r.problem(it.Where, "is no conversation: its list holds no messages%s",
			conversation.KeysSeen(jsonvalue.FirstFields(it.Raw)))
	case it.Fields != nil:
		return r.members(it, depth)
	case len(r.parts.lists) > 0:
		return r.part(r.parts.lists[0].row, it) // its format says what is wrong with it
	default:
		r.problem(it.Where, "is no conversation: %v", jsonvalue.ErrNoObject)
	}
	return nil
}

// expectsMemories reports whether an object with only a text is a memory in this file.
func (r *reader) expectsMemories() bool {
	isNamed := strings.Contains(strings.ToLower(filepath.Base(r.source.Name)), "memories")
	impliedByName := isNamed && cmp.Or(r.format, FormatAuto) == FormatAuto
	return r.format == FormatMemories || r.memories.read > 0 || impliedByName
}

// respelled returns an item without the encoding around it, or with the keys of a spreadsheet ("User Message") in the usual
// spelling. It is nil if that changes nothing.
func respelled(it *input.Item) *input.Item {
	raw := jsonvalue.Embedded(it.Raw)
	if it.Fields != nil {
		plain := jsonvalue.Fields{}
		for _, key := range it.Fields.Keys() {
			plain[strings.ReplaceAll(strings.ToLower(strings.TrimSpace(key)), " ", "_")] = it.Fields[key]
		}
		if slices.Equal(plain.Keys(), it.Fields.Keys()) {
			return nil
		}
		raw = plain.Encode()
	} else if raw[0] == it.Raw[0] {
		return nil
	}
	return it.Child(raw, "")
}

// holdsItems reports whether a value is an item, or has one inside within the limit of nesting.
func holdsItems(it *input.Item, depth int) bool {
	if it.Fields == nil && it.List == nil {
		return false
	}
	if _, c := choose(rowsOf(unitValue), it); c != input.ClaimNone {
		return true
	}
	if depth > maxNesting && it.List != nil && it.Raw[1] == '[' {
		return true
	}
	if depth > maxNesting {
		return false
	}
	const lookAhead = 100
	inner := slices.Concat(it.List[:min(len(it.List), lookAhead)], slices.Collect(maps.Values(it.Fields)))
	return slices.ContainsFunc(inner, func(raw json.RawMessage) bool { return holdsItems(it.Child(raw, ""), depth+1) })
}

func (r *reader) elements(it *input.Item, depth int) error {
	for i, raw := range it.List {
		if err := r.value(it.Child(raw, "element "+strconv.Itoa(i+1)), depth+1); err != nil {
			return err
		}
	}
	return nil
}

// members reads the members of a wrapper that hold items. Its standalone messages are one conversation.
func (r *reader) members(it *input.Item, depth int) error {
	rest := it.Fields.Without()
	before := r.inventory.sessions
	namesAreIDs := isHistoryByID(it.Fields)
	for key, raw := range rawjson.Members(it.Raw) {
		inner := it.Child(raw, records.CutLong(key))
		if namesAreIDs {
			inner.ConversationID = key
		}
		if rest[key] != nil && holdsItems(inner, depth+1) {
			if err := r.value(inner, depth+1); err != nil {
				return err
			}
			delete(rest, key)
		}
	}
	if len(rest) == len(it.Fields) {
		isChatGPT := it.Fields.Present("mapping") && it.Fields.Present("create_time")
		if string(it.Fields["chat_messages"]) == "[]" || isChatGPT && !bytes.Contains(it.Raw, []byte(`"author"`)) {
			r.out.Note(it.Where, "is a conversation without messages") // exports keep those that were opened or deleted
		} else if it.Fields["memory"] != nil && !it.Fields.Filled("memory") {
			r.problem(it.Where, "has an empty memory")
		} else if slices.ContainsFunc(conversation.ListKeys, func(key string) bool { return string(it.Fields[key]) == "[]" }) {
			r.problem(it.Where, "is no conversation: its list holds no messages")
		} else if at := slices.IndexFunc(conversation.ListKeys, func(key string) bool { return jsonvalue.FirstFields(it.Fields[key]) != nil }); at >= 0 {
			r.problem(it.Where, "is of no known format%s: the elements of %q have no known role and text%s",
				conversation.KeysSeen(it.Fields), conversation.ListKeys[at],
				conversation.KeysSeen(jsonvalue.FirstFields(it.Fields[conversation.ListKeys[at]])))
		} else {
			r.problem(it.Where, "is of no known format: it has no messages, and no prompt with an answer%s",
				conversation.KeysSeen(it.Fields))
		}
		return nil
	}
	if n := r.inventory.sessions - before; n > 1 && conversation.IDIn(rest) != "" {
		r.addFinding(finding{kind: "split", where: it.Where, text: fmt.Sprintf(
			"names one conversation, but was read as %d sessions%s", n, conversation.KeysSeen(it.Fields.Without(rest.Keys()...)))})
	}
	conversation.ReportUnused(r.out, it.Where, rest)
	return nil
}

// isHistoryByID recognizes {"chat-1": [messages], "chat-2": [messages]}.
func isHistoryByID(f jsonvalue.Fields) bool {
	for _, raw := range f {
		messages := jsonvalue.Elements(raw)
		if raw[0] != '[' || len(messages) > 0 && conversation.MessagesIn(messages) == nil {
			return false
		}
	}
	return len(f) > 0
}

// joinsRequest adds a value to the open request if it is its answer or a chunk of it. Otherwise it reads the request.
func (r *reader) joinsRequest(it *input.Item) (bool, error) {
	open := r.open
	switch {
	case open == nil:
		return false, nil
	case conversation.IsChunk(it) && open.bytes+len(it.Raw) <= r.limit:
		event, _ := conversation.ChunkOf(it)
		open.chunks = append(open.chunks, event)
		open.bytes += len(it.Raw)
		if string(it.Fields["done"]) != "true" {
			return true, nil
		}
	case conversation.IsAnswer(it) && open.chunks == nil && conversation.GroupIDOf(it) == "":
		conversation.Of(open.item).JoinAnswer(it)
	default:
		return false, r.readRequest()
	}
	return true, r.readRequest()
}

// readRequest reads the open request, if there is one.
func (r *reader) readRequest() error {
	open := r.open
	r.open = nil
	if open == nil {
		return nil
	}
	if open.chunks != nil {
		conversation.Of(open.item).JoinStream(open.chunks)
	}
	return r.read(open.row, open.item)
}

// An openRequest is a request whose answer may follow.
type openRequest struct {
	row    formatRow
	item   *input.Item
	chunks []json.RawMessage
	bytes  int
}

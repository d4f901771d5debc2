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

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// This file chooses the format of a value, and finds the items inside lists and wrappers.

// choose finds the format of an item.
func choose(rows []formatRow, it *item) (formatRow, claim) {
	h := head{values: []*item{it}}
	for _, row := range rows {
		if c := row.format.claims(h); c != claimNone {
			return row, c
		}
	}
	return formatRow{}, claimNone
}

// value takes one value: an item, a part of one, or a list or an object that holds items.
func (r *reader) value(it *item, depth int) error {
	if depth > maxNesting {
		r.problem(it.where, "lists of conversations are nested more than %d deep", maxNesting)
		return nil
	}
	if r.valueRows == nil {
		r.valueRows = r.rows(unitValue)
	}
	if joined, err := r.joinsRequest(it); joined || err != nil {
		return err
	}
	if isEmptyCheckpoint(it.fields) {
		r.out.noteOnce("checkpoint", it.where, "is a checkpoint without messages")
		return nil
	}
	row, c := choose(r.valueRows, it)
	if c == claimNone && memoryKey(it.fields) != "" && r.expectsMemories() && !holdsItems(it, depth) {
		row, c = memoryRow(), claimWhole
	}
	switch _, isChat := row.format.(chatFormat); {
	case c == claimPart, isChat && r.hasChatParts() && isAnswer(it):
		return r.part(row, it)
	case isChat && isUnanswered(it):
		r.open = &openRequest{row: row, item: it}
		return nil
	case c == claimWhole:
		return r.read(row, it)
	}
	if other, c := choose(rowsOf(unitValue), it); c != claimNone {
		r.problem(it.where, "is %s, not %s", other.name, r.format)
		return nil
	}
	if plain := respelled(it); plain != nil && holdsItems(plain, maxNesting) {
		return r.value(plain, depth)
	}
	switch {
	case it.list != nil && holdsItems(it, depth):
		return r.elements(it, depth)
	case it.list != nil:
		r.problem(it.where, "is no conversation: its list holds no messages%s", keysSeen(jsonvalue.FirstFields(it.raw)))
	case it.fields != nil:
		return r.members(it, depth)
	case len(r.parts) > 0:
		return r.part(r.parts[0].row, it) // its format says what is wrong with it
	default:
		r.problem(it.where, "is no conversation: %v", jsonvalue.ErrNoObject)
	}
	return nil
}

// expectsMemories reports whether an object with only a text is a memory in this file.
func (r *reader) expectsMemories() bool {
	isNamed := strings.Contains(strings.ToLower(filepath.Base(r.source.Name)), "memories")
	return r.format == FormatMemories || r.memories.read > 0 || isNamed && cmp.Or(r.format, FormatAuto) == FormatAuto
}

// respelled returns an item without the encoding around it, or with the keys of a spreadsheet ("User Message") in the usual
// spelling. It is nil if that changes nothing.
func respelled(it *item) *item {
	raw := jsonvalue.Embedded(it.raw)
	if it.fields != nil {
		plain := jsonvalue.Fields{}
		for _, key := range it.fields.Keys() {
			plain[strings.ReplaceAll(strings.ToLower(strings.TrimSpace(key)), " ", "_")] = it.fields[key]
		}
		if slices.Equal(plain.Keys(), it.fields.Keys()) {
			return nil
		}
		raw = plain.Encode()
	} else if raw[0] == it.raw[0] {
		return nil
	}
	return it.child(raw, "")
}

// holdsItems reports whether a value is an item, or has one inside within the limit of nesting.
func holdsItems(it *item, depth int) bool {
	if it.fields == nil && it.list == nil {
		return false
	}
	if _, c := choose(rowsOf(unitValue), it); c != claimNone || depth > maxNesting && it.list != nil && it.raw[1] == '[' {
		return true
	}
	if depth > maxNesting {
		return false
	}
	const lookAhead = 100
	inner := slices.Concat(it.list[:min(len(it.list), lookAhead)], slices.Collect(maps.Values(it.fields)))
	return slices.ContainsFunc(inner, func(raw json.RawMessage) bool { return holdsItems(it.child(raw, ""), depth+1) })
}

func (r *reader) elements(it *item, depth int) error {
	for i, raw := range it.list {
		if err := r.value(it.child(raw, "element "+strconv.Itoa(i+1)), depth+1); err != nil {
			return err
		}
	}
	return nil
}

// members reads the members of a wrapper that hold items. Its standalone messages are one conversation.
func (r *reader) members(it *item, depth int) error {
	rest, before := it.fields.Without(), r.inventory.sessions
	for key, raw := range rawjson.Members(it.raw) {
		if inner := it.child(raw, cutLong(key)); rest[key] != nil && holdsItems(inner, depth+1) {
			if err := r.value(inner, depth+1); err != nil {
				return err
			}
			delete(rest, key)
		}
	}
	if len(rest) == len(it.fields) {
		if string(it.fields["chat_messages"]) == "[]" || it.fields.Present("mapping") && it.fields.Present("create_time") && !bytes.Contains(it.raw, []byte(`"author"`)) {
			r.out.note(it.where, "is a conversation without messages") // exports keep those that were opened or deleted
		} else if slices.ContainsFunc(listKeys, func(key string) bool { return string(it.fields[key]) == "[]" }) {
			r.problem(it.where, "is no conversation: its list holds no messages")
		} else if at := slices.IndexFunc(listKeys, func(key string) bool { return jsonvalue.FirstFields(it.fields[key]) != nil }); at >= 0 {
			r.problem(it.where, "is of no known format%s: the elements of %q have no known role and text%s", keysSeen(it.fields), listKeys[at],
				keysSeen(jsonvalue.FirstFields(it.fields[listKeys[at]])))
		} else {
			r.problem(it.where, "is of no known format: it has no messages, and no prompt with an answer%s", keysSeen(it.fields))
		}
		return nil
	}
	if n := r.inventory.sessions - before; n > 1 && conversationID(rest) != "" {
		r.addFinding(finding{kind: "split", where: it.where, text: fmt.Sprintf(
			"names one conversation, but was read as %d sessions%s", n, keysSeen(it.fields.Without(rest.Keys()...)))})
	}
	account(r.out, it.where, rest)
	return nil
}

// maxParts is how many rows are held before they are read, at the next row that begins another conversation.
const maxParts = maxSessionNodes

// A partList is the values of a file that are one item together.
type partList struct {
	row    formatRow
	values []json.RawMessage
}

// part keeps a value that is one item together with others.
func (r *reader) part(row formatRow, it *item) error {
	_, isChat := row.format.(chatFormat)
	held := 0
	for _, p := range r.parts {
		held += len(p.values)
	}
	id := conversationID(it.fields)
	if id == "" {
		id = groupIDOf(it)
	}
	id = cmp.Or(id, requestID(it.fields))
	if isChat && id == "" && held >= maxSessionNodes {
		return fmt.Errorf("%s: the conversation has more than %d messages, which is the limit; %s", it.where, maxSessionNodes, jsonsyntax.SplitAdvice)
	}
	continues := id != "" && id == r.partsEnd && held <= maxParts+maxSessionNodes
	r.partsEnd = id
	if r.partsBytes+len(it.raw) > r.limit || held >= maxParts && !continues {
		if isChat && id == "" {
			r.problem(it.where, "the conversation is larger than %d bytes", r.limit)
			return nil
		}
		r.out.note(it.where, "%d bytes or %d rows precede this one; a conversation that continues past it is read in two parts", r.limit, maxParts)
		if err := r.flush(); err != nil {
			return err
		}
	}
	at := slices.IndexFunc(r.parts, func(p partList) bool { return p.row.name == row.name || isChat && p.isChat() })
	if at < 0 {
		at, r.parts = len(r.parts), append(r.parts, partList{row: row})
	}
	r.parts[at].values = append(r.parts[at].values, bytes.Clone(it.raw))
	r.partsBytes += len(it.raw)
	return nil
}

func (r *reader) hasChatParts() bool { return slices.ContainsFunc(r.parts, partList.isChat) }

func (p partList) isChat() bool {
	_, is := p.row.format.(chatFormat)
	return is
}

// flush reads the values that were kept.
func (r *reader) flush() error {
	if err := r.readRequest(); err != nil {
		return err
	}
	parts := r.parts
	r.parts, r.partsBytes = nil, 0
	for _, p := range parts {
		if err := r.read(p.row, &item{list: p.values, source: r.source.input()}); err != nil {
			return err
		}
	}
	return nil
}

// joinsRequest adds a value to the open request if it is its answer or a chunk of it. Otherwise it reads the request.
func (r *reader) joinsRequest(it *item) (bool, error) {
	open := r.open
	switch {
	case open == nil:
		return false, nil
	case isChunk(it) && open.bytes+len(it.raw) <= r.limit:
		event, _ := chunkOf(it)
		open.chunks, open.bytes = append(open.chunks, event), open.bytes+len(it.raw)
		if string(it.fields["done"]) != "true" {
			return true, nil
		}
	case isAnswer(it) && open.chunks == nil && groupIDOf(it) == "":
		conversationOf(open.item).joinAnswer(it)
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
		conversationOf(open.item).joinStream(open.chunks)
	}
	return r.read(open.row, open.item)
}

// An openRequest is a request whose answer may follow.
type openRequest struct {
	row    formatRow
	item   *item
	chunks []json.RawMessage
	bytes  int
}

package importer

// This file holds the values that are one item only together, such as the rows of a table or the spans of a trace. They are read
// at the end of the file. If they outgrow memory before that, the rows of chats move to disk, and all other values are read early.

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

const (
	// maxParts is how many values are held in memory when another conversation begins.
	maxParts = records.MaxSessionNodes
	// maxPartsWithRest also allows for the rest of the last conversation.
	maxPartsWithRest = maxParts + records.MaxSessionNodes
)

// A load is the number and the size of some values.
type load struct{ values, bytes int }

func (l load) plus(size int) load { return load{l.values + 1, l.bytes + size} }

// heldParts are the values of a file that wait to be read.
type heldParts struct {
	// lists has one list for each format, except that all rows of chats share one.
	lists    []*partList
	inMemory load
	// lastID is the conversation that the last value names. unnamed are the values since one has named any.
	lastID  string
	unnamed load
	// spool, if set, has the rows of chats in place of their list.
	spool *rowSpool
}

// A partList is the values of a file that are one item together.
type partList struct {
	row    formatRow
	values []json.RawMessage
}

func (p *partList) isChat() bool { return p.row.readsChats() }

func (row formatRow) readsChats() bool {
	_, is := row.format.(conversation.Format)
	return is
}

func (h *heldParts) hasRows() bool { return slices.ContainsFunc(h.lists, (*partList).isChat) }

func (h *heldParts) add(row formatRow, it *input.Item) error {
	at := slices.IndexFunc(h.lists, func(p *partList) bool { return p.row.name == row.name || row.readsChats() && p.isChat() })
	if at < 0 {
		at = len(h.lists)
		h.lists = append(h.lists, &partList{row: row})
	}
	if h.spool != nil && row.readsChats() {
		return h.spool.add(it)
	}
	h.lists[at].values = append(h.lists[at].values, bytes.Clone(it.Raw))
	h.inMemory = h.inMemory.plus(len(it.Raw))
	return nil
}

// moveToDisk moves the rows of chats, and all later ones, to the spool.
func (h *heldParts) moveToDisk(rows *partList, source input.File) (err error) {
	if h.spool != nil {
		return nil
	}
	h.spool, err = newRowSpool()
	if err != nil {
		return err
	}
	for _, raw := range rows.values {
		it, _ := input.NewItem(raw, "", source) // it has been parsed before
		if err := h.spool.add(it); err != nil {
			return err
		}
	}
	rows.values = nil
	return nil
}

func (h *heldParts) close() error {
	if h.spool == nil {
		return nil
	}
	return h.spool.file.Close()
}

// part keeps a value that is one item together with others.
func (r *reader) part(row formatRow, it *input.Item) error {
	held := &r.parts
	id := cmp.Or(conversation.IDIn(it.Fields), conversation.GroupIDOf(it), conversation.RequestID(it.Fields))
	switch unnamed := held.unnamed.plus(len(it.Raw)); {
	case id != "" || !row.readsChats():
		held.unnamed = load{}
	case unnamed.values > records.MaxSessionNodes:
		return fmt.Errorf("%s: the conversation has more than %d messages, which is the limit; %s", it.Where,
			records.MaxSessionNodes, jsonsyntax.SplitAdvice)
	case unnamed.bytes > r.limit:
		r.problem(it.Where, "the conversation is larger than %d bytes", r.limit)
		return nil
	default:
		held.unnamed = unnamed
	}
	maxValues := maxParts
	if id != "" && id == held.lastID {
		maxValues = maxPartsWithRest
	}
	held.lastID = id
	if all := held.inMemory.plus(len(it.Raw)); all.bytes > r.limit || all.values > maxValues {
		if err := r.freeMemory(it.Where); err != nil {
			return err
		}
	}
	return held.add(row, it)
}

// freeMemory moves the rows of chats to disk, and reads the other values.
func (r *reader) freeMemory(where string) error {
	if err := r.readRequest(); err != nil {
		return err
	}
	for _, p := range r.parts.lists {
		if p.isChat() {
			if err := r.parts.moveToDisk(p, r.source.input()); err != nil {
				return err
			}
			continue
		}
		r.out.Note(where, "%d bytes or %d rows precede this one; a conversation that continues past it may become two sessions", r.limit, maxParts)
		if err := r.readParts(p.row, p.values); err != nil {
			return err
		}
	}
	r.parts.lists = slices.DeleteFunc(r.parts.lists, func(p *partList) bool { return !p.isChat() })
	r.parts.inMemory = load{}
	return nil
}

// flush reads the values that were kept, at the end of the file.
func (r *reader) flush() error {
	if err := r.readRequest(); err != nil {
		return err
	}
	for _, p := range r.parts.lists {
		var err error
		if p.isChat() && r.parts.spool != nil {
			err = r.readSpool(p.row)
		} else {
			err = r.readParts(p.row, p.values)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) readParts(row formatRow, values []json.RawMessage) error {
	return r.read(row, &input.Item{List: values, Source: r.source.input()})
}

// readSpool reads the rows on disk in batches of whole conversations. It cuts only a conversation that exceeds a batch.
func (r *reader) readSpool(row formatRow) error {
	spool := r.parts.spool
	for batch := range spool.batches(r.limit) {
		if batch.isCut {
			r.out.Note("", "a conversation has more than %d bytes or %d rows, and may become several sessions", r.limit, maxPartsWithRest)
		}
		values, err := spool.read(batch.rows)
		if err != nil {
			return err
		}
		if err := r.readParts(row, values); err != nil {
			return err
		}
	}
	return nil
}

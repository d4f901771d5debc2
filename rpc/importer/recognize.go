package importer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

// choose finds the format of an item.
func choose(rows []formatRow, it *item) (formatRow, claim) {
	for _, row := range rows {
		if c := row.format.claims(head{values: []*item{it}}); c != claimNone {
			return row, c
		}
	}
	return formatRow{}, claimNone
}

// value takes one value: an item, a list of items, or a part of the item that the whole file is.
func (r *reader) value(it *item, depth int) error {
	if depth > maxNesting {
		r.problem(it.where, "lists of conversations are nested more than %d deep", maxNesting)
		return nil
	}
	row, c := choose(r.rows(unitValue), it)
	switch c {
	case claimWhole:
		return r.read(row, it)
	case claimPart:
		return r.part(row, it)
	}
	if other, c := choose(rowsOf(unitValue), it); c != claimNone {
		r.problem(it.where, "is %s, not %s", other.name, r.format)
		return nil
	}
	if it.list != nil {
		return r.list(it.list, it.where, depth)
	}
	inner, why := unwrap(it)
	if why != "" {
		r.problem(it.where, "%s", why)
		return nil
	}
	if inner != nil {
		return r.value(inner, depth+1)
	}
	for _, key := range append(listKeys(), "data") { // data is what lists of APIs stand under
		if list := elements(it.fields[key]); list != nil {
			return r.list(list, it.where, depth)
		}
	}
	if it.fields == nil && len(r.parts) > 0 {
		return r.part(r.partsRow, it) // its format says what is wrong with it
	}
	r.unclaimed(it)
	return nil
}

// unclaimed reports a value that no format reads.
func (r *reader) unclaimed(it *item) {
	if it.fields == nil {
		r.problem(it.where, "is no conversation: %v", errNoObject)
		return
	}
	r.problem(it.where, "is of no known format: it has none of the keys %s with a list of messages", strings.Join(listKeys(), ", "))
}

// list takes a list of items. It is one when the first element that tells anything is an item or a list.
func (r *reader) list(list []json.RawMessage, where string, depth int) error {
	for _, raw := range list {
		it, err := newItem(raw, where, r.source)
		if err != nil {
			continue
		}
		if _, c := choose(rowsOf(unitValue), it); c == claimNone && it.list == nil {
			if inner, why := unwrap(it); inner == nil && why == "" {
				continue
			}
		}
		return r.elements(list, where, depth)
	}
	r.problem(where, "is no conversation: its list holds no messages")
	return nil
}

func (r *reader) elements(list []json.RawMessage, where string, depth int) error {
	for i, raw := range list {
		it, err := newItem(raw, fmt.Sprintf("%s, element %d", where, i+1), r.source)
		if err == nil {
			err = r.value(it, depth+1)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// part keeps a value that is one item together with others.
func (r *reader) part(row formatRow, it *item) error {
	if r.partsBytes+len(it.raw) > r.limit {
		r.problem(it.where, "the conversation is larger than %d bytes", r.limit)
		return nil
	}
	if len(r.parts) == 0 {
		r.partsRow = row
	}
	r.parts = append(r.parts, bytes.Clone(it.raw))
	r.partsBytes += len(it.raw)
	return nil
}

// flush reads the values that stood by themselves as one item.
func (r *reader) flush() error {
	if len(r.parts) == 0 {
		return nil
	}
	parts := r.parts
	r.parts, r.partsBytes = nil, 0
	return r.read(r.partsRow, &item{list: parts, source: r.source})
}

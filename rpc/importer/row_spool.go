package importer

// This file sorts the rows of a large table by conversation. Say Ada asks in row 7, and her answer is in row 900,000. Memory
// cannot hold all rows between them, and reading the table in parts would make two sessions of her chat. So the rows are copied to
// a temporary file. Memory has only the position of each, and which rows share an id.

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"iter"
	"os"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
)

// A rowSpool keeps rows on disk, and groups those that may be one conversation. A group may have several conversations, which
// the reader of the rows separates. Rows are numbered from 0.
type rowSpool struct {
	file *os.File
	out  *bufio.Writer
	// offsets has the start of each row in the file, and then the end of the last.
	offsets []int64
	// earlier has, for each row, an earlier row of its group. The first row of a group has itself.
	earlier []int
	// rowWithID has a row for the hash of each id.
	rowWithID map[uint64]int
	seed      maphash.Seed
}

func newRowSpool() (*rowSpool, error) {
	file, err := os.CreateTemp("", "memory-graph-import-*")
	if err != nil {
		return nil, fmt.Errorf("sorting its rows needs a temporary file; set TMPDIR: %w", err)
	}
	if err := os.Remove(file.Name()); err != nil { // at once, so that a killed import leaves no copy of the chats
		return nil, errors.Join(err, file.Close())
	}
	return &rowSpool{file: file, out: bufio.NewWriter(file), offsets: []int64{0}, rowWithID: map[uint64]int{}, seed: maphash.MakeSeed()}, nil
}

func (s *rowSpool) add(it *input.Item) error {
	row := len(s.earlier)
	s.earlier = append(s.earlier, row)
	s.offsets = append(s.offsets, s.offsets[row]+int64(len(it.Raw)))
	ids := conversation.LinksOf(it)
	if len(ids) == 0 && row > 0 {
		s.join(row, row-1)
	}
	for _, id := range ids {
		hash := maphash.String(s.seed, id)
		if other, isKnown := s.rowWithID[hash]; isKnown {
			s.join(row, other)
		}
		s.rowWithID[hash] = row
	}
	_, err := s.out.Write(it.Raw)
	return err
}

// join merges the groups of two rows.
func (s *rowSpool) join(a, b int) {
	a, b = s.first(a), s.first(b)
	s.earlier[max(a, b)] = min(a, b)
}

// first returns the first row of a row's group, and shortens the path to it.
func (s *rowSpool) first(row int) int {
	for s.earlier[row] != row {
		s.earlier[row] = s.earlier[s.earlier[row]]
		row = s.earlier[row]
	}
	return row
}

func (s *rowSpool) size(row int) int { return int(s.offsets[row+1] - s.offsets[row]) }

// A rowBatch is rows that fit into memory. isCut is set if its last group continues in the next batch.
type rowBatch struct {
	rows  []int
	isCut bool
}

// batches yields all rows, group by group. The groups, and the rows of each, are in the order of the file.
func (s *rowSpool) batches(maxBytes int) iter.Seq[rowBatch] {
	return func(yield func(rowBatch) bool) {
		rows := make([]int, len(s.earlier))
		for row := range rows {
			rows[row] = row
		}
		slices.SortFunc(rows, func(a, b int) int { return cmp.Or(s.first(a)-s.first(b), a-b) })
		for len(rows) > 0 {
			batch := s.firstBatch(rows, maxBytes)
			if !yield(batch) {
				return
			}
			rows = rows[len(batch.rows):]
		}
	}
}

// firstBatch returns as many whole groups of some sorted rows as fit or, if the first does not, a part of that.
func (s *rowSpool) firstBatch(rows []int, maxBytes int) rowBatch {
	groupStart := 0
	size := s.size(rows[0])
	for i := 1; i < len(rows); i++ {
		if s.first(rows[i]) != s.first(rows[i-1]) {
			groupStart = i
		}
		size += s.size(rows[i])
		switch {
		case groupStart > 0 && (size > maxBytes || i >= maxParts):
			return rowBatch{rows: rows[:groupStart]}
		case size > maxBytes || i >= maxPartsWithRest:
			return rowBatch{rows: rows[:i], isCut: true}
		}
	}
	return rowBatch{rows: rows}
}

func (s *rowSpool) read(rows []int) ([]json.RawMessage, error) {
	if err := s.out.Flush(); err != nil {
		return nil, err
	}
	values := make([]json.RawMessage, len(rows))
	for i, row := range rows {
		values[i] = make(json.RawMessage, s.size(row))
		if _, err := s.file.ReadAt(values[i], s.offsets[row]); err != nil {
			return nil, err
		}
	}
	return values, nil
}

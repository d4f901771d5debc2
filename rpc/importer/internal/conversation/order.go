package conversation

import (
	"cmp"
	"slices"
	"strconv"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// This file puts the rows of a conversation in order, oldest first.

// serialIn returns the id of a row if it is an integer, as a database counts them; else nil.
func serialIn(f jsonvalue.Fields) *int64 {
	n, err := strconv.ParseInt(f.FirstValue("id", "Id", "ID", "message_id", "messageId", "rowid", "pk"), 10, 64)
	if err != nil {
		return nil
	}
	return &n
}

func byTime(a, b step) int { return records.CompareTimes(a.time, b.time) }

func (st step) role() message.Role {
	if st.message == nil {
		return ""
	}
	return st.message.Role
}

// misfits counts the messages that do not fit after the one before them, such as an answer to nothing.
func misfits(before message.Role, steps ...step) (n int) {
	for _, st := range steps {
		role := st.role()
		strayAnswer := role == message.Assistant && (before == message.Assistant || before.IsInstruction())
		secondQuestion := role == message.User && before == message.User
		strayResult := role == message.Tool && before != message.Assistant && before != message.Tool
		if strayAnswer || secondQuestion || strayResult {
			n++
		}
		before = role
	}
	return n
}

// orderRows orders steps by their times. A column that numbers them, or else their ids, orders equal or missing times.
func orderRows(s *records.Builder, steps []step, name string) {
	timed := !slices.ContainsFunc(steps, func(st step) bool { return st.time == nil })
	reversed := areReversed(steps)
	if reversed {
		slices.Reverse(steps)
	}
	numbered := sortByColumn(steps) || sortBySerial(s, steps, timed, name)
	if timed {
		slices.SortStableFunc(steps, byTime)
	}
	first, last := steps[0], steps[len(steps)-1]
	switch {
	case numbered: // a column or the ids have given the order
	case timed && byTime(first, last) != 0:
		orderTies(s, steps, reversed, name)
	case !reversed && first.role() == message.Assistant && last.role() == message.User:
		s.NoteOnce("direction", name, "begins with an answer and ends with a question, and no time or id gives its order; it is read from the top, which is wrong if it is newest first")
	}
}

// orderList orders the messages of a list if their times or their ids say that it is newest first.
func orderList(s *records.Builder, list []*Message, of []jsonvalue.Fields, name string) {
	if len(list) < 2 {
		return
	}
	if !isReversed(list) {
		first, last := serialIn(of[0]), serialIn(of[len(of)-1])
		descending := first != nil && last != nil && *first > *last
		if !descending || records.CompareTimes(list[0].Time, list[len(list)-1].Time) != 0 {
			return
		}
	}
	steps := make([]step, len(list))
	for i, m := range list {
		steps[i] = step{row: row{fields: of[i], serial: serialIn(of[i])}, message: m, time: m.Time}
	}
	orderRows(s, steps, name)
	for i, st := range steps {
		list[i] = st.message
	}
}

func areReversed(steps []step) bool {
	var messages []*Message
	var times []*timestamppb.Timestamp
	for _, st := range steps {
		times = append(times, st.time)
		if st.message != nil {
			messages = append(messages, st.message)
		}
	}
	if len(messages) == len(steps) {
		return isReversed(messages)
	}
	return !slices.Contains(times, nil) && isNewestFirst(times)
}

// sortByColumn sorts steps by a column that numbers them, or by their place in a chain of responses, if they have one.
func sortByColumn(steps []step) bool {
	for _, key := range []string{"turn", "turn_index", "seq", "sequence", "index", "position", "message_index", "order"} {
		if !slices.ContainsFunc(steps, func(st step) bool { return st.fields.Number(key) == nil }) {
			slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(*a.fields.Number(key), *b.fields.Number(key)) })
			// A question and its answer may share the number of their turn.
			distinct := slices.CompactFunc(slices.Clone(steps), func(a, b step) bool { return *a.fields.Number(key) == *b.fields.Number(key) })
			noOtherOrder := steps[0].time == nil && steps[0].serial == nil
			return len(distinct) == len(steps) || misfits(message.System, steps...) == 0 || noOtherOrder
		}
	}
	// Only a conversation that is one chain has a single call without a predecessor.
	sorted := slices.SortedStableFunc(slices.Values(steps), func(a, b step) int { return cmp.Compare(a.depth, b.depth) })
	if len(sorted) < 2 || sorted[1].depth == 0 {
		return false
	}
	copy(steps, sorted)
	return true
}

// sortBySerial sorts steps by their integer ids, unless the times or the roles show that those are not a sequence.
func sortBySerial(s *records.Builder, steps []step, timed bool, name string) bool {
	if slices.ContainsFunc(steps, func(st step) bool { return st.serial == nil }) {
		return false
	}
	bySerial := func(a, b step) int { return cmp.Compare(*a.serial, *b.serial) }
	sorted := slices.SortedStableFunc(slices.Values(steps), bySerial)
	last := len(sorted) - 1
	if bySerial(sorted[0], sorted[last]) == 0 || timed && !slices.IsSortedFunc(sorted, byTime) {
		return false
	}
	if (!timed || byTime(sorted[0], sorted[last]) == 0) && !slices.IsSortedFunc(steps, bySerial) {
		if misfits(message.System, sorted...) > misfits(message.System, steps...) {
			s.NoteOnce("not by id", name, "has rows whose ids are not in order and whose times give none; they keep the order of the file, in which questions and answers alternate better")
			return true
		}
		s.NoteOnce("by id", name, "has rows whose times give no order; they are ordered by their ids")
	}
	copy(steps, sorted)
	return true
}

// orderTies reverses each run of equal times whose roles fit only that way: a sort by time leaves ties in either order.
func orderTies(s *records.Builder, steps []step, reversed bool, name string) {
	before := message.System
	for len(steps) > 0 {
		n := 1
		for n < len(steps) && byTime(steps[0], steps[n]) == 0 {
			n++
		}
		run := steps[:n]
		next := steps[n:min(n+1, len(steps))]
		if n+1 < len(steps) && byTime(steps[n], steps[n+1]) == 0 {
			next = nil // the next step is in another tie, so its position is not known yet
		}
		if n > 1 {
			other := slices.Clone(run)
			slices.Reverse(other)
			misfitsAsIs := misfits(before, slices.Concat(run, next)...)
			misfitsReversed := misfits(before, slices.Concat(other, next)...)
			shouldReverse := misfitsReversed < misfitsAsIs && (reversed || misfitsReversed == 0)
			if shouldReverse {
				copy(run, other)
			}
			isUndecided := reversed && misfitsAsIs == misfitsReversed
			if shouldReverse || isUndecided {
				s.NoteOnce("ties", name, "has rows with equal times and no ids to order them; their order is inferred from their roles and may be wrong")
			}
		}
		before = run[n-1].role()
		steps = steps[n:]
	}
}

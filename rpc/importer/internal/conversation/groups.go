package conversation

// This file decides which rows of a table or a log are one conversation. Rows that name none are split by a column such as
// user_id, but a file may show that only after it has grown. While it has Ada's rows alone, it is stored as one session.
// When Bob's rows arrive, hers must continue that session, or they would be stored twice.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A rowGroup is the rows of one conversation. id is empty if they name none.
type rowGroup struct {
	id   string
	rows []row
	// continues is the session that has its first rows, if the file was imported before it could be split.
	continues *records.FileSession
}

func (g rowGroup) start() int { return g.rows[0].place }

func (g rowGroup) has(role message.Role) bool {
	return slices.ContainsFunc(g.rows, func(r row) bool { return HasRole(r.fields, role) })
}

func (g rowGroup) lacksQuestion() bool { return !g.has(message.User) }

// ownerColumns are those whose values never share a conversation.
var ownerColumns = []string{"channel_id", "channel", "room_id", "case_id", "customer_id", "user_id", "userId"}

// conversationsOf returns the conversations in the rows of a file.
func conversationsOf(rows []row, out *records.Builder) ([]rowGroup, error) {
	named := groupByID(rows)
	split := columnSplit{groups: named, unsplit: 1}
	if len(named) == 1 && named[0].id == "" {
		split = splitByColumn(named[0])
	}
	var groups []rowGroup
	for _, g := range split.groups {
		groups = append(groups, splitByUser(g)...)
	}
	beganWithoutID := len(rows) > 0 && rows[0].call == nil && rows[0].conversationID() == ""
	if !beganWithoutID || groups[0].id == "" {
		return groups, nil
	}
	stored, err := out.Identities.StoredFile(out.Mapping)
	if stored == nil {
		return groups, err
	}
	if stored.IsOfEarlierRelease && split.awaitsQuestion { // those releases did not split such a file
		return named, nil
	}
	for i := range groups[:split.unsplit] {
		groups[i].id = ""
		groups[i].continues = stored
	}
	return groups, nil
}

func (r row) conversationID() string { return cmp.Or(r.group, IDIn(r.fields)) }

// groupByID splits rows by the conversation that they name. A row that names none stays with the row before.
func groupByID(rows []row) []rowGroup { return groupBy(rows, row.conversationID) }

// A columnSplit is the conversations in rows that name none.
type columnSplit struct {
	groups []rowGroup
	// unsplit counts the first groups, which were one conversation in some shorter state of the file.
	unsplit int
	// awaitsQuestion is set if a group has no question yet.
	awaitsQuestion bool
}

// splitByColumn splits rows by an owner's column, or by any id whose rows are interleaved. An id whose rows are adjacent may be
// that of a turn.
func splitByColumn(all rowGroup) columnSplit {
	for _, key := range slices.Concat(ownerColumns, all.rows[0].fields.Keys()) {
		isOwner := slices.Contains(ownerColumns, key)
		if !isOwner && !strings.HasSuffix(jsonvalue.PlainKey(key), "id") {
			continue
		}
		groups := groupBy(all.rows, func(r row) string { return r.fields.Value(key) })
		if len(groups) == 1 {
			continue
		}
		awaitsQuestion := slices.ContainsFunc(groups, rowGroup.lacksQuestion)
		switch {
		case isOwner && (!awaitsQuestion || beginsWithExchange(groups)):
			return columnSplit{groups: groups, unsplit: 1, awaitsQuestion: awaitsQuestion}
		case !isOwner && !awaitsQuestion:
			if n := countBeforeInterleaving(groups); n > 0 {
				return columnSplit{groups: groups, unsplit: n}
			}
		}
	}
	return columnSplit{groups: []rowGroup{all}, unsplit: 1}
}

// beginsWithExchange reports whether a group has a question and an answer, and those before it have a question. The column then
// does not name the speaker, and a later group without a question has only just begun.
func beginsWithExchange(groups []rowGroup) bool {
	for _, g := range groups {
		if g.lacksQuestion() {
			return false
		}
		if g.has(message.Assistant) {
			return true
		}
	}
	return false
}

// countBeforeInterleaving returns how many groups begin before any group is resumed after another, or 0 if none is resumed.
func countBeforeInterleaving(groups []rowGroup) int {
	var resumptions []int
	for _, g := range groups {
		for i, r := range g.rows {
			if r.place-g.start() > i {
				resumptions = append(resumptions, r.place)
				break
			}
		}
	}
	if resumptions == nil {
		return 0
	}
	count, _ := slices.BinarySearchFunc(groups, slices.Min(resumptions), func(g rowGroup, place int) int { return g.start() - place })
	return count
}

// groupBy splits rows by an id. Leading rows without one join the first id, and later ones stay with the row before.
func groupBy(rows []row, idOf func(row) string) (groups []rowGroup) {
	index, at := map[string]int{}, 0
	for i, r := range rows {
		id := idOf(r)
		// A stream or a call that names no conversation continues only a message.
		continues := i > 0 && rows[i-1].call == nil
		isNewCall := r.call != nil && !continues
		if known, ok := index[id]; ok && id != "" {
			at = known
		} else if continues && len(groups) == 1 && groups[0].id == "" {
			groups[0].id, index[id] = id, 0
		} else if id != "" || i == 0 || isNewCall {
			at = len(groups)
			index[id] = len(groups)
			groups = append(groups, rowGroup{id: id})
		}
		groups[at].rows = append(groups[at].rows, r)
	}
	return groups
}

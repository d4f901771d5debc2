package importer

// This file has the meanings that a column can be given, and the notes about columns that an import missed.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/split"
)

// meanings returns, for each meaning, the name under which the readers find such a column.
func meanings() map[string]string {
	names := map[string]string{
		"user": "user_id", "time": "timestamp", "created_at": "timestamp", "text": "content",
		"conversation": "conversation_id", "session": "conversation_id", "session_id": "conversation_id",
		"input": "prompt", "question": "prompt", "output": "response", "answer": "response",
		"latency_s": input.SecondsColumn, "cost": input.CostColumn,
	}
	for name := range strings.FieldsSeq(`user_id timestamp content conversation_id prompt response role messages system model agent
		prompt_tokens completion_tokens input_tokens output_tokens latency_ms error memory key namespace said_at expires_at pinned title`) {
		names[name] = name
	}
	return names
}

// CheckMeanings validates [Options.Meanings].
func CheckMeanings(list []string) error {
	_, err := input.ParseColumns(list, meanings())
	return err
}

// fileDates says whether the messages and memories of a file have times.
type fileDates struct {
	dated   bool
	undated int
	// column is a member that looks like a time, or "".
	column string
}

func (d *fileDates) add(at *timestamppb.Timestamp, metadata ...map[string]string) {
	const searchedRecords = 4
	if at != nil {
		d.dated = true
		return
	}
	d.undated++
	if d.undated > searchedRecords {
		return
	}
	for _, entries := range metadata {
		for _, key := range slices.Sorted(maps.Keys(entries)) {
			if key != records.SourceKey && records.TimeIn(jsonvalue.Fields{key: jsonvalue.Quote(entries[key])}, key) != nil {
				d.column = cmp.Or(d.column, key)
			}
		}
	}
}

func (d *fileDates) addGraph(g Graph) {
	for _, n := range g.Nodes {
		session := g.Nodes[0].GetSession().GetMetadata()
		if p := n.GetPrompt(); p != nil {
			d.add(cmp.Or(p.Timestamp, n.CreatedAt), p.Metadata.GetCustom(), session)
		} else if r := n.GetResponse(); r != nil {
			d.add(cmp.Or(r.Timestamp, n.CreatedAt), r.Metadata.GetCustom())
		}
	}
}

// undatedFiles counts the files in which no time was read, and describes the first.
type undatedFiles struct {
	count        int
	name, column string
}

func (u *undatedFiles) add(name string, d fileDates) {
	if d.dated || d.undated == 0 {
		return
	}
	u.count++
	if u.count == 1 {
		u.name = name
		u.column = d.column
	}
}

func (r *importRun) noteColumns() {
	for _, name := range r.columns.Unused() {
		r.note(Note{Source: "--column", Reason: fmt.Sprintf("no row has a value under %q", name)})
	}
	for _, text := range r.columns.Unreadable() {
		r.warn(Problem{Source: "--column", Reason: text})
	}
	if r.undated.count == 0 {
		return
	}
	others := ""
	if r.undated.count > 1 {
		others = fmt.Sprintf(" in this file and %d more", r.undated.count-1)
	}
	r.note(Note{Source: r.undated.name, Reason: fmt.Sprintf("no time was read%s, so new records are dated by the import; "+
		"--column %q names a column of times", others, cmp.Or(r.undated.column, "NAME")+"=time")})
}

const unknownColumns = `needs the columns "prompt" and "response", or "role" and "content"; name yours with --column NAME=MEANING`

// noteMissingColumn names the column that a table lacks, when none of its rows gave a text.
func (r *reader) noteMissingColumn() {
	has := func(names []string) bool {
		return slices.ContainsFunc(r.columns, func(column string) bool { return split.InColumns(column, names) })
	}
	var missing string
	switch {
	case len(r.columns) == 0, r.items > r.emptyItems:
		return
	case r.expectsMemories():
		missing = "memory"
	case cmp.Or(r.format, FormatAuto) != FormatAuto:
		return
	case has(conversation.AnswerKeys):
		missing = "prompt"
	case has(conversation.ContentKeys):
		missing = "role"
	case has(conversation.PromptKeys):
		missing = "response"
	case has(conversation.RoleKeys):
		missing = "content"
	default:
		r.noteOfKind(KindColumns, "the table "+unknownColumns)
		return
	}
	if !has([]string{missing}) {
		r.noteOfKind(KindColumns, fmt.Sprintf("the table needs a column %q; name yours with --column NAME=%s", missing, missing))
	}
}

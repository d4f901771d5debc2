// Package verification holds the report of `backup verify`, so that package render does not depend on the store.
package verification

import (
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
)

// Report is the result of `backup verify` for one file. The leader parses it from its child process.
type Report struct {
	render.BackupFile
	Good    bool   `json:"good"`
	Problem string `json:"problem,omitempty"`
	// Damaged is true if the file is corrupt, and false if the problem was in reading it.
	Damaged  bool            `json:"damaged,omitempty"`
	Rows     *store.Checked  `json:"rows,omitempty"`
	Total    int             `json:"total_findings"`
	Findings []store.Finding `json:"findings,omitempty"`
}

// Text formats the result of a verification: the findings, then a summary line.
func Text(v Report) string {
	if v.Problem != "" && !v.Damaged {
		return fmt.Sprintf("%s: could not verify: %s", render.Sanitize(v.File), render.Sanitize(v.Problem))
	}
	if v.Problem != "" {
		return fmt.Sprintf("%s: NOT GOOD: %s", render.Sanitize(v.File), render.Sanitize(v.Problem))
	}
	text := ""
	for _, found := range v.Findings {
		text += render.Sanitize(fmt.Sprintf("%s: %s: %s: %s", found.Fault, found.Space, found.Key, found.Problem)) + "\n"
	}
	word := "good"
	if !v.Good {
		word = fmt.Sprintf("NOT GOOD: %s", plural.Count(v.Total, "finding"))
	}
	if v.Kind == "increment" {
		return text + fmt.Sprintf("%s: %s: increment, revisions %d to %d, up to %s, %s", render.Sanitize(v.File), word,
			v.After+1, v.Revision, v.Instant, plural.Count(v.Commands, "command"))
	}
	return text + fmt.Sprintf("%s: %s: full backup of revision %d, at %s: %s, %s, %s, %s", render.Sanitize(v.File),
		word, v.Revision, v.Instant, plural.Count(v.Rows.Nodes, "node"), plural.Count(v.Rows.Edges, "edge"),
		plural.Count(v.Rows.Events, "event"), plural.Count(v.Rows.Outcomes, "idempotency record"))
}

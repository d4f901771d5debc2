package render

import (
	"fmt"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Extracted draws the facts of an extraction, and a line that counts them.
func Extracted(r *pb.ExtractMemoriesResponse, dryRun bool) string {
	outcome := "stored"
	if dryRun {
		outcome = "accepted"
	}
	var rows [][]string
	for _, m := range r.GetMemories() {
		rows = append(rows, []string{outcome, m.GetText(), m.GetMetadata()["quote"], m.GetId()})
	}
	for _, id := range r.GetForgottenIds() {
		rows = append(rows, []string{"forgotten", "", "", id})
	}
	for _, f := range r.GetRejected() {
		rows = append(rows, []string{f.GetReason(), f.GetText(), f.GetQuote(), ""})
	}
	text := fmt.Sprintf("%d %s for %s, %d rejected", len(r.GetMemories()), outcome, Sanitize(MemoryPath(r.GetNamespace(), "")), len(r.GetRejected()))
	if dryRun {
		text += "; dry run, no memory has changed"
	}
	if r.GetMore() {
		text += "; the session has more messages"
	}
	if len(rows) == 0 {
		return text
	}
	return Table([]string{"outcome", "fact", "quote", "id"}, rows) + "\n" + text
}

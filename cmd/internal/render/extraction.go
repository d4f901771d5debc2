package render

import (
	"fmt"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Extracted draws the facts of an extraction, and a line that counts them. forgotten has the reply's forgotten memories.
func Extracted(r *pb.ExtractMemoriesResponse, forgotten map[string]*pb.Memory, dryRun bool) string {
	outcome := "stored"
	forgetting := "forgotten"
	if dryRun {
		outcome = "accepted"
		forgetting = "to forget"
	}
	var rows [][]string
	for _, m := range r.GetMemories() {
		rows = append(rows, []string{outcome, m.GetText(), m.GetMetadata()["quote"], m.GetId()})
	}
	for _, id := range r.GetForgottenIds() {
		rows = append(rows, []string{forgetting, forgotten[id].GetText(), forgotten[id].GetMetadata()["quote"], id})
	}
	var reasons string
	for _, f := range r.GetRejected() {
		rows = append(rows, []string{f.GetReason(), f.GetText(), f.GetQuote(), ""})
		if f.GetMessage() != "" {
			reasons += Sanitize(oneLine(fmt.Sprintf("%s %q: %s", f.GetReason(), Truncate(f.GetText(), MaxCellWidth), f.GetMessage()))) + "\n"
		}
	}
	text := fmt.Sprintf("%d %s for %s, %d rejected", len(r.GetMemories()), outcome, Sanitize(MemoryPath(r.GetNamespace(), "")), len(r.GetRejected()))
	if count := len(r.GetForgottenIds()); count > 0 {
		text += fmt.Sprintf(", %d %s", count, forgetting)
	}
	if dryRun {
		text += "; dry run, no memory has changed"
	}
	if r.GetMore() {
		text += "; the session has more messages"
	}
	if len(rows) == 0 {
		return text
	}
	return Table([]string{"outcome", "fact", "quote", "id"}, rows) + "\n" + reasons + text
}

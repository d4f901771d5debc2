package render

import (
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Alerts shows each alert with its finding.
func Alerts(r *pb.ListAlertsResponse) string {
	if len(r.Alerts) == 0 && r.CheckFailure != "" {
		return "unknown: the last check failed"
	}
	if len(r.Alerts) == 0 {
		return "no alerts"
	}
	var blocks []string
	for _, a := range r.Alerts {
		fields := []string{
			"alert", a.Id, "status", a.Status, "measure", a.Measure,
			"finding", Sanitize(a.Finding.GetTitle()), "detail", Sanitize(a.Finding.GetDetail()),
			"since", Timestamp(a.Since), "checked", Timestamp(a.CheckedAt),
		}
		if a.EndedAt != nil {
			fields = append(fields, "ended", Timestamp(a.EndedAt))
		}
		if a.Unsent {
			fields = append(fields, "message", "not yet accepted by the webhook; see `memory-graph cluster jobs`")
		}
		blocks = append(blocks, Fields(fields...))
	}
	return strings.Join(blocks, "\n")
}

package render

import (
	"cmp"
	"fmt"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const notCounted = "not counted: imports, and requests with a missing or unknown key, which an operator finds in `memory-graph audit list`"

// Senders formats a table of senders, the period that it covers, and the findings of each.
func Senders(reply *pb.ListSendersResponse) string {
	if len(reply.Senders) == 0 {
		return "nothing received since " + Timestamp(reply.Since) + "; point OTEL_EXPORTER_OTLP_ENDPOINT at the API port, or use RecordCall\n" +
			notCounted
	}
	var rows [][]string
	var starts, findings []string
	for _, s := range reply.Senders {
		service := cmp.Or(s.Service, "(unnamed)")
		instrumentation := cmp.Or(s.Instrumentation, "(unnamed)")
		rows = append(rows, []string{
			service, instrumentation, Timestamp(s.LastSeen), integer(s.Received), integer(s.Recorded), integer(s.Merged),
			integer(s.NotUnderstood), integer(s.Dropped), integer(s.WithoutUser), integer(s.WithoutTokens), integer(s.WithoutPrice),
		})
		if len(s.Findings) > 0 {
			findings = append(findings, "", oneLine(service+", "+instrumentation))
		}
		for _, f := range s.Findings {
			findings = append(findings, findingLines(f, s.Checked)...)
		}
	}
	for _, m := range reply.Members {
		if m.Since != nil {
			starts = append(starts, Timestamp(m.Since)+" on "+oneLine(m.NodeId))
		}
	}
	table := Table([]string{
		"service", "instrumentation", "last seen", "received", "recorded", "merged", "not understood", "dropped", "no user",
		"no tokens", "no price",
	}, rows)
	return strings.Join(append([]string{table, "counted since " + strings.Join(starts, ", "), notCounted}, findings...), "\n")
}

func findingLines(f *pb.SenderFinding, checked int64) []string {
	count := integer(f.Count)
	if strings.HasPrefix(f.Reason, "without_") {
		count += " of the latest " + integer(checked)
	}
	lines := []string{fmt.Sprintf("  %s: %s, last at %s", oneLine(strings.ReplaceAll(f.Reason, "_", " ")), count, Timestamp(f.LastSeen))}
	add := func(label, text string) { lines = append(lines, fmt.Sprintf("    %-8s %s", label, oneLine(text))) }
	switch e := f.Example; {
	case e == nil:
	case e.NodeId == "":
		add("example", "span "+e.SpanId+" of trace "+e.TraceId+", not stored")
	case e.TraceId == "" || e.SpanId == "":
		add("example", "memory-graph context "+e.NodeId)
	default:
		add("example", "span "+e.SpanId+" in memory-graph trace "+ShellQuote(e.TraceId))
	}
	if detail := f.Example.GetDetail(); detail != "" {
		add("", detail)
	}
	add("remedy", f.Remedy)
	return lines
}

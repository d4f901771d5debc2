package cell

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/ledger"
)

// Hunt runs cells against a server with a seeded bug until one detects it. The caller fills in the bug's description.
func (s *Series) Hunt(ctx context.Context, cells iter.Seq[Config]) (ledger.Seeded, error) {
	var found ledger.Seeded
	began := time.Now()
	for config := range cells {
		report, err := s.Run(ctx, config)
		if err != nil {
			return found, fmt.Errorf("under %s, seed %d: %w", config.Fault.Name, config.Seed, err)
		}
		switch {
		case report.Verdict == ledger.NotTested:
			continue
		case report.Verdict == ledger.Anomaly && report.Nodes == 0:
			return found, fmt.Errorf("under %s, seed %d: no cluster came to be, so nothing can be noticed: %s", config.Fault.Name, config.Seed, report.Why)
		}
		found.Seeds++
		found.Seconds = time.Since(began).Round(time.Second).Seconds()
		report.Folder = "" // the directory is removed with the server
		if _, err := fmt.Fprintf(s.Out, "  %-26s %s\n", config.Fault.Name, report); err != nil {
			return found, fmt.Errorf("tell of a cell: %w", err)
		}
		if report.Verdict == ledger.Anomaly {
			found.Caught = true
			found.Fault = config.Fault.Name
			found.By = report.rules()
			break
		}
	}
	return found, nil
}

// rules returns the checker rules that found an anomaly or, if none did, the run's own error.
func (r Report) rules() []string {
	var all []string
	for _, v := range r.Verdicts {
		for _, rule := range slices.Sorted(maps.Keys(v.Found)) {
			all = append(all, v.Checker+"/"+rule)
		}
	}
	if all == nil {
		all = []string{r.Why}
	}
	return all
}

package cell

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/ledger"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/timeline"
)

// progressChecker is the checker that counts the faults.
const progressChecker = "progress"

// judge runs all checkers and stores their results in the cell. clusterErr is the error of the run itself, if any.
func judge(c *ledger.Cell, ops []history.Op, config Config, clusterErr error) []check.Verdict {
	limits := config.limits()
	verdicts := check.All(ops, limits)
	if !slices.ContainsFunc(verdicts, func(v check.Verdict) bool { return v.Checker == progressChecker }) {
		verdicts = append(verdicts, check.Progress(ops, limits))
	}
	c.Operations = check.Judged(history.Calls(ops))
	c.Judged = map[string]int{}
	for _, checker := range config.Checkers {
		c.Judged[checker] = 0
	}
	for _, v := range verdicts {
		if v.Checker != progressChecker {
			c.Judged[v.Checker] = v.Judged
		}
		if v.Checker == progressChecker {
			c.Faults = v.Counts["in-force"]
			c.Meanwhile = v.Counts["meanwhile"]
			c.NoMajority = v.Counts["no-majority"] > 0
			c.Windows = v.Counts["windows"]
			c.Written = v.Counts["written"]
			c.AllWindows = v.Counts["all-windows"]
			c.AllWritten = v.Counts["all-written"]
		}
	}
	c.Verdict, c.Why = worstVerdict(verdicts, clusterErr)
	if c.Verdict == ledger.Passed {
		if lacks := c.Lacks(); lacks != "" {
			c.Verdict, c.Why = ledger.TooLittle, lacks
		}
	}
	return verdicts
}

// worstVerdict returns the most severe result and its reason. An anomaly outranks a fault that did not take effect.
func worstVerdict(verdicts []check.Verdict, clusterErr error) (ledger.Verdict, string) {
	var broken, unknown []string
	for _, v := range verdicts {
		for _, rule := range slices.Sorted(maps.Keys(v.Found)) {
			broken = append(broken, v.Checker+"/"+rule)
		}
		if v.Unknown != "" {
			unknown = append(unknown, v.Checker+": "+v.Unknown)
		}
	}
	switch {
	case clusterErr != nil && !errors.Is(clusterErr, faults.ErrNotInForce):
		broken = append(broken, clusterErr.Error())
	case clusterErr != nil:
		unknown = append(unknown, clusterErr.Error())
	}
	if len(broken) > 0 {
		return ledger.Anomaly, short(strings.Join(broken, ", "))
	}
	if len(unknown) > 0 {
		return ledger.Unknown, short(strings.Join(unknown, ", "))
	}
	return ledger.Passed, ""
}

// maxWhy is the maximum length of a reason in the ledger, in bytes.
const maxWhy = 400

// short formats a reason for the ledger: one line, without local paths.
func short(text string) string {
	words := strings.Fields(text)
	for i, word := range words {
		if strings.HasPrefix(word, os.TempDir()) || strings.Count(word, "/") > 2 {
			words[i] = "…"
		}
	}
	text = strings.Join(words, " ")
	if len(text) > maxWhy {
		text = strings.ToValidUTF8(text[:maxWhy], "") + "…"
	}
	return text
}

// keep writes the timeline and the checkers' results next to the history, the data and the logs.
func keep(folder string, r Report, ops []history.Op, clusterErr error) error {
	page, err := os.Create(filepath.Join(folder, "timeline.html"))
	if err != nil {
		return fmt.Errorf("keep a cell: %w", err)
	}
	facts := []timeline.Fact{
		{Name: "verdict", Value: string(r.Verdict)}, {Name: "seed", Value: fmt.Sprint(r.Seed)},
		{Name: "operations", Value: fmt.Sprint(r.Operations)}, {Name: "faults", Value: fmt.Sprint(r.Faults)},
	}
	if clusterErr != nil {
		facts = append(facts, timeline.Fact{Name: "the run", Value: clusterErr.Error()})
	}
	err = timeline.Write(page, timeline.Run{Title: "Under " + r.Fault, Facts: facts, Ops: ops, Verdicts: r.Verdicts})
	errs := []error{err, page.Close()}
	verdicts, err := json.MarshalIndent(r.Verdicts, "", " ")
	errs = append(errs, err, os.WriteFile(filepath.Join(folder, "verdicts.json"), verdicts, 0o600))
	for _, v := range r.Verdicts {
		for _, p := range v.Pictures {
			errs = append(errs, os.WriteFile(filepath.Join(folder, p.Name+".html"), p.HTML, 0o600))
		}
	}
	return errors.Join(errs...)
}

package operate

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/inspect"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
)

// SalvageResult is what check --salvage prints.
type SalvageResult struct {
	cluster.Salvaged
	// Copy is the check of the new directory, and Findings counts its findings.
	Copy     inspect.Report `json:"copy"`
	Findings int            `json:"total_findings"`
}

func salvage(p *cli.Program, cmd *cobra.Command, f checkFlags, out *render.Printer) error {
	process.RestrictUmask()
	into := cluster.Restore{
		Folder: f.salvage, Name: "node", Version: p.Version, Random: rand.Reader, Clock: p.Now, Store: loadOptions(f.keys),
	}
	done, err := into.Salvage(cmd.Context(), f.dataDir)
	if errors.Is(err, cluster.ErrNotSalvaged) {
		return cli.UsageError{Err: err}
	}
	if err != nil {
		return err
	}
	result := SalvageResult{Salvaged: done}
	result.Records = append([]store.Loss{}, done.Records...) // JSON has empty lists instead of null
	result.Warnings = append([]string{}, done.Warnings...)
	if err := copyOperatorKey(f.dataDir, f.salvage); err != nil {
		result.Warnings = append(result.Warnings, "the generated operator key is not copied: "+err.Error())
	}
	progress, finish := checkProgress(p, cmd)
	result.Copy, err = inspect.Folder(f.salvage, inspect.Options{
		Keys: f.keys, Progress: progress, Report: func(store.Finding) { result.Findings++ },
	})
	finish()
	if err := errors.Join(err, out.ShowValue(result, func() string { return salvageText(result, f) })); err != nil {
		return err
	}
	return result.failure(f.salvage)
}

// failure returns nil only if the copy in dir is consistent and whole.
func (r SalvageResult) failure(dir string) error {
	switch {
	case r.Findings > 0:
		return fmt.Errorf("the copy has %s; list them with: memory-graph check --data-dir %s",
			plural.Count(r.Findings, "finding"), render.QuoteValue(dir))
	case r.Incomplete || len(r.Records) > 0 || r.Events > 0:
		return errors.New("data was lost; the copy is consistent, and a server can start on it")
	default:
		return nil
	}
}

// copyOperatorKey gives a data directory the generated key of another, unless it has one.
func copyOperatorKey(from, to string) error {
	if !config.HasOperatorKey(from) || config.HasOperatorKey(to) {
		return nil
	}
	key, err := os.ReadFile(config.OperatorKeyFile(from))
	if err != nil {
		return err
	}
	return os.WriteFile(config.OperatorKeyFile(to), key, 0o600) // #nosec G703 -- the operator names both directories
}

func salvageText(r SalvageResult, f checkFlags) string {
	var text strings.Builder
	for _, loss := range r.Records {
		id := cmp.Or(loss.ID, "(unknown id)")
		fmt.Fprintln(&text, render.Sanitize(fmt.Sprintf("%s: %s %s of tenant %s", loss.State, loss.Type, id, loss.Tenant)))
	}
	for _, warning := range r.Warnings {
		fmt.Fprintln(&text, "warning:", render.Sanitize(warning))
	}
	next := "start the server as before, with --data-dir " + render.QuoteValue(f.salvage)
	rows := r.Copy.Rows
	events := fmt.Sprintf("%d kept, %d trimmed", rows.Events, r.Events)
	if r.Incomplete { // the store's count of events, or log entries, may be among the losses
		events += "; more may be lost that cannot be counted"
	}
	return text.String() + render.Fields(
		"directory", f.salvage,
		"copied", fmt.Sprintf("%s, %s, %s", plural.Count(rows.Sessions, "session"), plural.Count(rows.Nodes, "node"),
			plural.Count(rows.Edges, "edge")),
		"log", fmt.Sprintf("%s applied", plural.Count(r.Entries, "entry")),
		"events", events,
		"paused jobs", strings.Join(r.Paused, ", ")+"; resume each with `memory-graph cluster jobs resume NAME`",
		"findings", fmt.Sprint(r.Findings),
		"next", next,
	)
}

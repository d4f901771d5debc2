package operate

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/inspect"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
)

// checkFlags holds the flags of `check`.
type checkFlags struct {
	dataDir, scratch string
	salvage          string
	keys             *keyring.Keyring
	replay           bool
	most             int
}

// defaultFindings is how many findings are printed; all are counted.
const defaultFindings = 100

func newCheckCommand(p *cli.Program) *cobra.Command {
	var f checkFlags
	var keys keyFlag
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Verify the data directory of a stopped server",
		Long: `check reads and cross-checks everything in a data directory: meta.json, every page and entry of the Raft log,
every block of the store's files, and every record, index entry, edge, counter and event. It changes nothing.
The server must be stopped.

With --replay it also applies the log to an empty store, compares the resulting digest with the stored one,
and checks the state that the server would start with. This requires a log that has not been compacted yet.

With --salvage it copies all that is readable of a corrupt single node into a new directory, applies the rest of
the log, names the sessions that are lost or partial, and checks the copy instead. The original stays unchanged.
If holds, policies, keys or tombstones may be lost, it warns and pauses retention.

Exit codes: 0 no findings, 1 findings or a salvage that lost data, 2 nothing was checked (the directory is in
use, is not a data directory, or needs an encryption key that was not given).`,
		Example: `  memory-graph check --data-dir ./data
  memory-graph check --data-dir ./data --replay -o json
  memory-graph check --data-dir ./data --salvage ./salvaged`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return fmt.Errorf("check takes no arguments; to check a data directory, run: memory-graph check --data-dir %s", render.QuoteValue(args[0]))
		},
	}
	cmd.Flags().StringVar(&f.dataDir, "data-dir", config.DefaultDataDir, "data directory to check (DB_PATH)")
	cmd.Flags().BoolVar(&f.replay, "replay", false, "also apply the log to an empty store, and compare the result")
	cmd.Flags().StringVar(&f.scratch, "scratch", "", "directory for the --replay store, which is about as large as the data (default: the temporary directory)")
	cmd.Flags().IntVar(&f.most, "max-findings", defaultFindings, "maximum number of findings to print; all are counted")
	cmd.Flags().StringVar(&f.salvage, "salvage", "", "copy what is readable into this new data directory; needs twice the data's size")
	keys.add(cmd, "to decrypt the data directory, and to encrypt that of --salvage")
	_ = cmd.MarkFlagDirname("salvage")
	_ = cmd.MarkFlagDirname("data-dir")
	_ = cmd.MarkFlagDirname("scratch")
	return p.Printing(cmd, func(_ []string, out *render.Printer) (err error) {
		if err := dataDirFromEnvironment(p, cmd, &f.dataDir); err != nil {
			return err
		}
		if f.most < 0 {
			return cli.Usagef("--max-findings is %d, must be at least 0", f.most)
		}
		if f.keys, err = keys.read(p.Getenv); err != nil {
			return err
		}
		if cmd.Flags().Changed("salvage") && f.salvage == "" {
			return cli.Usagef("--salvage needs the path of a new data directory")
		}
		if f.salvage != "" && f.replay {
			return cli.Usagef("--salvage cannot be combined with --replay")
		}
		p.Started = true
		if f.salvage != "" {
			return salvage(p, cmd, f, out)
		}
		return check(p, cmd, f, out)
	})
}

// dataDirFromEnvironment completes --data-dir, whose value is dir, and prints any warning about the choice.
func dataDirFromEnvironment(p *cli.Program, cmd *cobra.Command, dir *string) error {
	warnings, err := config.LoadDataDir(cmd, dir, p.Getenv)
	for _, warning := range warnings {
		fmt.Fprintln(p.Stderr, "warning:", render.Sanitize(warning))
	}
	return err
}

// CheckResult is what the command prints.
type CheckResult struct {
	inspect.Report
	// Total counts all findings. Findings holds the first of them.
	Total    int             `json:"total_findings"`
	Findings []store.Finding `json:"findings"`
}

func check(p *cli.Program, cmd *cobra.Command, f checkFlags, out *render.Printer) error {
	result := CheckResult{Findings: []store.Finding{}}
	var printing error
	progress, finish := checkProgress(p, cmd)
	report, err := inspect.Folder(f.dataDir, inspect.Options{
		Replay: f.replay, Scratch: f.scratch, Progress: progress, Keys: f.keys,
		Report: func(found store.Finding) {
			result.Total++
			if result.Total > f.most {
				return
			}
			if out.Format != render.FormatTable {
				result.Findings = append(result.Findings, found)
				return
			}
			line := fmt.Sprintf("%s: %s: %s: %s", found.Fault, found.Space, found.Key, found.Problem)
			printing = errors.Join(printing, out.Text(render.Sanitize(line)))
		},
	})
	finish()
	result.Report = report
	switch {
	case errors.Is(err, inspect.ErrNotChecked):
		return cli.UsageError{Err: err}
	case err != nil:
		return err
	}
	if err := errors.Join(printing, out.ShowValue(result, func() string { return checkText(result, f.most) })); err != nil {
		return err
	}
	if result.Total > 0 || result.Rows.Unnamed > 0 {
		return fmt.Errorf("%s: %s: the data directory is corrupt or inconsistent; docs/operate/disk.md explains each finding and what to do",
			f.dataDir, plural.Count(result.Total, "finding"))
	}
	return nil
}

// checkProgress returns a callback that draws a progress bar for each stage on a terminal, and a function that ends the
// bar. An interrupt ends the check.
func checkProgress(p *cli.Program, cmd *cobra.Command) (report func(stage string, done, total uint64) error, finish func()) {
	ctx := cmd.Context()
	if !p.ProgressOnTerminal() {
		return func(string, uint64, uint64) error { return ctx.Err() }, func() {}
	}
	var bar *progressbar.ProgressBar
	at := ""
	finish = func() {
		if bar != nil {
			_ = bar.Finish() // a failure to draw must not stop the check
		}
	}
	return func(stage string, done, total uint64) error {
		if stage != at {
			finish()
			at = stage
			limit := int64(total)
			if total == 0 {
				limit = -1
			}
			bar = progressbar.NewOptions64(limit, progressbar.OptionSetWriter(p.Stderr), progressbar.OptionSetDescription("checking "+stage),
				progressbar.OptionShowBytes(stage == inspect.StageFiles), progressbar.OptionShowCount(),
				progressbar.OptionClearOnFinish(), progressbar.OptionSetWidth(cli.BarWidth))
		}
		_ = bar.Set64(int64(done))
		return ctx.Err()
	}, finish
}

func checkText(r CheckResult, most int) string {
	findings := strconv.Itoa(r.Total)
	if r.Total > most {
		findings += fmt.Sprintf(" (%d printed)", most)
	}
	if r.Rows.Unnamed > 0 {
		findings += fmt.Sprintf(", and %s of mismatched rows that %s not examined",
			plural.Count(r.Rows.Unnamed, "more group"), plural.Choose(r.Rows.Unnamed, "was", "were"))
	}
	if !r.Rows.Whole {
		findings += "; derived rows were not cross-checked, because some rows are unreadable"
	}
	log := "empty"
	if r.Log.First > 0 {
		log = fmt.Sprintf("entries %d to %d, %d bytes", r.Log.First, r.Log.Last, r.Log.Bytes)
	}
	applied := "entry " + cli.FormatUint(r.Applied)
	if r.Log.Last > r.Applied {
		applied += fmt.Sprintf(", %d more will be applied at startup", r.Log.Last-r.Applied)
	}
	replay := string(r.Replay)
	if r.Replayed > 0 {
		replay += fmt.Sprintf("; at entry %d the digest is %s", r.Replayed, r.ReplayedDigest)
	}
	text := render.Fields("directory", r.Folder, "node", r.NodeID, "cluster", r.ClusterID, "log", log, "last applied", applied,
		"files", fmt.Sprintf("%d, %d bytes", r.Files, r.Bytes),
		"rows", fmt.Sprintf("%d: %s, %s, %s, %s, %s", r.Rows.Rows, plural.Count(r.Rows.Nodes, "node"),
			plural.Count(r.Rows.Edges, "edge"), plural.Count(r.Rows.Sessions, "session"),
			plural.Count(r.Rows.Events, "event"), plural.Count(r.Rows.Outcomes, "idempotency record")),
		"digest", r.Digest, "replay", replay, "findings", findings)
	for _, l := range r.Leftovers {
		text += render.Fields("leftover", l)
	}
	return text
}

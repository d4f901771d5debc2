package operate

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/doctor"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
)

func newDoctorCommand(p *cli.Program) *cobra.Command {
	cfg := &config.Config{Version: p.Version}
	cmd := &cobra.Command{
		Use: "doctor", Args: cobra.NoArgs,
		Short: "Check a node's machine and settings, and say what to change",
		Long: `doctor checks the settings, ports, limit on open files, memory, clock, disk space, fsync latency, certificates,
peers, vault, backup age and model endpoints of a node. Run it on the node's machine as the server's user, with
the flags, environment and --config file of the server. It changes nothing.

It works before the first start. If the node is running, doctor also asks it for its limits, the cluster's health
and the members' clocks, with the key in ` + cli.APIKeyVariable + ` or else the node's first static key.

The exit code is 1 if a check fails. Warnings do not change it.`,
		Example: `  memory-graph doctor --config /etc/memory-graph/config.yaml
  memory-graph doctor --data-dir /var/lib/memory-graph/data -o json`,
	}
	cfg.AddFlags(cmd)
	cfg.Peers.AddFlags(cmd)
	printConfig := config.AddFileFlags(cmd)
	output := cmd.Flags().StringP("output", "o", string(render.FormatTable), "table, json or yaml")
	p.APIKey.AddFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		format, err := cli.ParseOutput(*output)
		if err = errors.Join(err, p.APIKey.Load(cmd, p.Getenv)); err != nil {
			return err
		}
		from, invalid := config.Load(cmd, cfg, p.Getenv)
		if *printConfig {
			return errors.Join(cfg.Print(p.Stdout, cmd, from), invalid, cfg.Validate())
		}
		p.Started = true
		findings := doctor.Run(cmd.Context(), doctor.Options{
			Config: cfg, Invalid: errors.Join(invalid, cfg.Validate()), APIKey: p.APIKey.Key, Now: time.Now,
		})
		return showFindings(&render.Printer{W: p.Stdout, Format: format}, findings)
	}
	return cmd
}

// showFindings prints the findings, and returns an error if a check has failed.
func showFindings(out *render.Printer, findings []doctor.Finding) error {
	var pairs []string
	count := map[doctor.Status]int{}
	for _, f := range findings {
		count[f.Status]++
		pairs = append(pairs, fmt.Sprintf("%-7s  %s", f.Status, f.Check), f.Detail)
		if f.Fix != "" {
			pairs = append(pairs, "", "fix: "+f.Fix)
		}
	}
	report := struct {
		Findings []doctor.Finding `json:"findings"`
	}{findings}
	err := out.ShowValue(report, func() string { return strings.TrimRight(render.Fields(pairs...), "\n") })
	if err == nil && count[doctor.Fail] > 0 {
		err = fmt.Errorf("failures: %d, warnings: %d", count[doctor.Fail], count[doctor.Warn])
	}
	return err
}

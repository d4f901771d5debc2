package other

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/deploy/npm"
)

func newNPMRepairCommand(p *cli.Program) *cobra.Command {
	var show bool
	cmd := &cobra.Command{
		Use:   "npm-repair [PROJECT]",
		Short: "Install the proto file that the published npm client lacks",
		Long: `npm-repair installs the proto file that ` + npm.Client + ` ` + npm.Version + ` loads but does not ship:
node_modules/@llm-dev-ops/proto/memory_graph.proto in PROJECT (default: the current directory). The file is
wire-compatible with this server and uses the field names that the client expects. It is deleted along with
node_modules, so run this command as the project's postinstall script. See docs/record/typescript.md.`,
		Example: `  npm install ` + npm.Client + `@` + npm.Version + ` && memory-graph npm-repair
  memory-graph npm-repair services/web
  memory-graph npm-repair --print > memory_graph.proto`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			p.Started = true
			if show {
				_, err := fmt.Fprint(p.Stdout, npm.Contract())
				return err
			}
			return repairNPM(p, append(args, ".")[0])
		},
	}
	cmd.Flags().BoolVar(&show, "print", false, "print the file instead of installing it")
	return cmd
}

func repairNPM(p *cli.Program, project string) error {
	done, err := npm.Repair(project)
	if err != nil {
		return err
	}
	if !done.Known {
		fmt.Fprintf(p.Stderr, "%s is version %s; the file was made for %s and may not match\n", npm.Client, render.Sanitize(done.Version), npm.Version)
	}
	what := "repaired"
	if !done.Changed {
		what = "already repaired"
	}
	_, err = fmt.Fprintf(p.Stdout, "%s: %s\n", what, render.Sanitize(done.Path))
	return err
}

package operate

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
)

func newSecretsCommand(p *cli.Program) *cobra.Command {
	const example = "  memory-graph secrets create secrets/cluster.secret secrets/operator.key secrets/data.key"
	return p.Group("secrets", "Create the secret files of a deployment", example, &cobra.Command{
		Use: "create FILE...", Short: "Write a random secret to each file that does not exist", Args: cobra.MinimumNArgs(1),
		Long: `create writes 256 random bits, as 64 hexadecimal digits, to each FILE that does not exist. That is a valid
cluster secret, API key, encryption key, archive key or password. Files and missing directories are accessible
to their owner only.

It never changes an existing file and never prints a secret, so it can run before every start of a server.`,
		Example: example,
		RunE: func(_ *cobra.Command, paths []string) error {
			p.Started = true
			for _, path := range paths {
				if err := ensureSecret(p, path); err != nil {
					return fmt.Errorf("secret %q: %w", path, err)
				}
			}
			return nil
		},
	})
}

// ensureSecret creates the file unless it exists, and prints which of the two happened.
func ensureSecret(p *cli.Program, path string) error {
	if path == "" || os.IsPathSeparator(path[len(path)-1]) {
		return errors.New("not a file name")
	}
	path, err := p.ExpandPath(path)
	if err != nil {
		return err
	}
	created, err := setting.EnsureSecretFile(path)
	if err != nil {
		return err
	}
	outcome := "kept"
	if created {
		outcome = "created"
	}
	_, err = fmt.Fprintln(p.Stdout, outcome, render.QuoteValue(path))
	return err
}

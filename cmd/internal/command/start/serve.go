package start

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/server"
)

// SettingsHelp is the part of every server's help that explains its settings.
const SettingsHelp = `Each setting comes from its flag, then the environment variable shown with the flag, then the --config file,
then its default. The file is YAML, with flag names as keys. --print-config prints the effective settings and
their sources, and exits. In the container image, the defaults are /data and the host 0.0.0.0.

If the API listens beyond loopback without credential settings, a single server generates the file operator.key
in its data directory, and requires that key; memory-graph key show prints it. An in-memory server or a cluster
node refuses to start so. API_KEY_REQUIRED=false makes every caller an operator instead. While the file
exists and no static key is set, a single server also requires a credential on loopback, and accepts that key
beside single sign-on.`

// RunAsServer makes a command run a server, with the configuration from its flags.
func RunAsServer(p *cli.Program, cmd *cobra.Command, cfg *config.Config) {
	show := config.AddFileFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		from, err := config.Load(cmd, cfg, p.Getenv)
		if *show {
			if err := cfg.Print(p.Stdout, cmd, from); err != nil {
				return err
			}
		}
		if err := errors.Join(err, cfg.Validate()); err != nil || *show {
			return err
		}
		p.Started = true
		if err := cfg.GenerateOwnKey(); err != nil {
			return err
		}
		settings, err := cfg.Shareable(cmd, from)
		if err != nil {
			return err
		}
		logger := cfg.NewLogger(p.Stderr)
		return server.Run(cmd.Context(), *cfg, server.Options{
			Logger: logger, Plugins: p.CompiledIn, Settings: settings, Program: p.Self,
			OnReady: func(ctx context.Context, at server.Endpoints) error {
				return Welcome(ctx, p, *cfg, logger, at.API, at.Metrics, at.PeerFields)
			},
		})
	}
}

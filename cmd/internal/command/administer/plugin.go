package administer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newPluginCommand(p *cli.Program) *cobra.Command {
	cmd := p.Group("plugin", "Manage, develop and test plugins",
		`  memory-graph plugin list
  memory-graph plugin enable secret_guard
  memory-graph plugin new my_guard && memory-graph plugin test my_guard && memory-graph plugin install my_guard`,
		newPluginListCommand(p), newPluginShowCommand(p), newPluginEnableCommand(p), newPluginConfigureCommand(p),
		newPluginDisableCommand(p),
		newPluginInstallCommand(p), newPluginRemoveCommand(p), newPluginReloadCommand(p),
		newPluginNewCommand(p), newPluginBuildCommand(p), newPluginKeyCommand(p), newPluginSignCommand(p),
		newPluginValidateCommand(p), newPluginTestCommand(p), newPluginBenchCommand(p))
	cmd.Long = `plugin manages plugins, which validate, modify and observe what is written to the graph. All members of a
cluster run the same plugins with the same settings. Any member accepts a change, and it takes effect on all
of them.

new, build, key, sign, validate, test and bench need no server: they work on a plugin's directory or file.`
	return cmd
}

func newPluginListCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "list", Short: "List the plugins, in the order in which they run", Args: cobra.NoArgs, Kind: cli.Plain,
		Example: "  memory-graph plugin list\n  memory-graph plugin list -o json",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return cli.ShowReply(ctx, c, c.Plugins.List, &pb.ListPluginsRequest{}, func(r *pb.ListPluginsResponse) string {
				var rows [][]string
				for _, one := range r.GetPlugins() {
					rows = append(rows, []string{
						one.GetName(), one.GetVersion(), enabledWord(one), strconv.Itoa(int(one.GetPriority())),
						one.GetOnError(), membersText(one), one.GetDescription(),
					})
				}
				return render.Table([]string{"plugin", "version", "state", "priority", "on error", "members", "description"}, rows)
			})
		},
	})
}

func enabledWord(one *pb.Plugin) string {
	if one.GetEnabled() {
		return "enabled"
	}
	return "disabled"
}

// membersText counts the members on which a plugin has its intended state, and lists the states of the others.
func membersText(one *pb.Plugin) string {
	well := 0
	others := map[string][]string{}
	for _, m := range one.GetMembers() {
		isUsable := m.GetProblem() == "" && m.GetState() != "missing"
		runsIfEnabled := !one.GetEnabled() || m.GetState() == "enabled"
		if isUsable && runsIfEnabled {
			well++
			continue
		}
		others[m.GetState()] = append(others[m.GetState()], m.GetNodeId())
	}
	text := fmt.Sprintf("%d of %d", well, len(one.GetMembers()))
	for _, state := range slices.Sorted(maps.Keys(others)) {
		text += fmt.Sprintf(", %s: %s", state, strings.Join(others[state], " "))
	}
	return text
}

func newPluginShowCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "show PLUGIN", Short: "Show the details of a plugin", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Example: "  memory-graph plugin show secret_guard",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			reply, err := c.Plugins.Show(ctx, &pb.ShowPluginRequest{Name: args[0]})
			return showPlugin(c, reply, err)
		},
	})
}

// showPlugin prints the plugin that a call returned.
func showPlugin(c *cli.Call, one *pb.Plugin, err error) error {
	if err != nil {
		return err
	}
	return c.Out.Show(one, func() string {
		origin := "compiled in, or from each member's plugin directory"
		if one.GetInstalled() {
			origin = "installed"
		}
		var rows [][]string
		for _, m := range one.GetMembers() {
			rows = append(rows, []string{m.GetNodeId(), m.GetState(), m.GetDigest(), m.GetProblem()})
		}
		return render.Fields(
			"plugin", one.GetName(),
			"version", one.GetVersion(),
			"author", one.GetAuthor(),
			"description", one.GetDescription(),
			"state", enabledWord(one),
			"priority", strconv.Itoa(int(one.GetPriority())),
			"on error", one.GetOnError(),
			"config", one.GetConfig(),
			"config schema", one.GetConfigSchema(),
			"capabilities", strings.Join(one.GetCapabilities(), " "), "hooks", strings.Join(one.GetHooks(), " "), "digest", one.GetDigest(), "origin", origin) +
			"\n" + render.TableWithCellWidth([]string{"member", "state", "digest", "problem"}, rows, maxProblem)
	})
}

// maxProblem is the maximum width of a member's problem, in columns.
const maxProblem = 200

// pluginSettings holds the flags of a plugin's changeable settings.
type pluginSettings struct {
	cmd      *cobra.Command
	priority int32
	onError  string
	config   string
}

func (s *pluginSettings) flags(cmd *cobra.Command) {
	s.cmd = cmd
	f := cmd.Flags()
	f.Int32Var(&s.priority, "priority", 0, "execution order among plugins, lowest first")
	f.StringVar(&s.onError, "on-error", "", "what happens to a call when the plugin fails: refuse or allow")
	f.StringVar(&s.config, "config", "", configUsage)
	_ = cmd.MarkFlagFilename("config", "json")
	setting.SetChoices(cmd, "on-error", "refuse", "allow")
}

const configUsage = "configuration, as a JSON object or the name of a file; - is standard input"

// ReadConfig reads a configuration. A value that begins like a JSON object is never opened as a file name, because it
// may hold a secret.
func ReadConfig(p *cli.Program, given string) ([]byte, error) {
	if strings.HasPrefix(strings.TrimSpace(given), "{") {
		return []byte(given), nil
	}
	return p.ReadText(given)
}

// given returns the settings whose flags are set.
func (s *pluginSettings) given(p *cli.Program) (*pb.PluginSettings, error) {
	r, set := &pb.PluginSettings{}, s.cmd.Flags().Changed
	if set("priority") {
		r.Priority = &s.priority
	}
	if set("on-error") {
		r.OnError = &s.onError
	}
	if set("config") {
		raw, err := ReadConfig(p, s.config)
		if err != nil {
			return nil, err
		}
		config := string(raw)
		r.Config = &config
	}
	return r, nil
}

func newPluginEnableCommand(p *cli.Program) *cobra.Command {
	var settings pluginSettings
	var force bool
	return p.Client(cli.Verb{
		Use: "enable PLUGIN", Short: "Enable a plugin on all members", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long: `enable turns a plugin on for all members. It uses the installed plugin of that name if there is one, and
otherwise the one that is compiled in or in the members' plugin directories. Each member first checks that the
plugin starts. Settings that you omit keep their current values, initially the plugin's defaults.`,
		Example: `  memory-graph plugin enable secret_guard
  echo '{"preset": "strict"}' | memory-graph plugin enable content_validator --config - --priority -5`,
		Flags: func(cmd *cobra.Command) {
			settings.flags(cmd)
			cmd.Flags().BoolVar(&force, "force", false, "enable it even if a member lacks it or cannot start it; that member then refuses calls that need it")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			given, err := settings.given(p)
			if err != nil {
				return err
			}
			reply, err := c.Plugins.Enable(ctx, &pb.EnablePluginRequest{Name: args[0], Settings: given, Force: force})
			return showPlugin(c, reply, err)
		},
	})
}

func newPluginConfigureCommand(p *cli.Program) *cobra.Command {
	var settings pluginSettings
	return p.Client(cli.Verb{
		Use: "configure PLUGIN", Short: "Change the settings of a plugin", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long:    `configure changes a plugin's settings. An enabled plugin uses them immediately, and no call is dropped.`,
		Example: "  memory-graph plugin configure secret_guard --config guard.json\n  memory-graph plugin configure usage_tagger --on-error allow",
		Flags:   settings.flags,
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			given, err := settings.given(p)
			if err != nil {
				return err
			}
			reply, err := c.Plugins.Configure(ctx, &pb.ConfigurePluginRequest{Name: args[0], Settings: given})
			return showPlugin(c, reply, err)
		},
	})
}

func newPluginDisableCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "disable PLUGIN", Short: "Disable a plugin on all members", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Example: "  memory-graph plugin disable secret_guard",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			reply, err := c.Plugins.Disable(ctx, &pb.DisablePluginRequest{Name: args[0]})
			return showPlugin(c, reply, err)
		},
	})
}

func newPluginRemoveCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "remove PLUGIN", Short: "Remove a plugin's settings, and its module if it was installed", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long: `remove deletes the settings of a disabled plugin. If the plugin was installed with plugin install, the members
also delete its module. Compiled-in plugins and files in plugin directories are not touched.`,
		Example: "  memory-graph plugin disable my_guard && memory-graph plugin remove my_guard",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req := &pb.RemovePluginRequest{Name: args[0]}
			return cli.ShowReply(ctx, c, c.Plugins.Remove, req, func(r *pb.RemovePluginResponse) string {
				return render.Fields("plugin", args[0], "now", "removed")
			})
		},
	})
}

func newPluginReloadCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "reload", Short: "Rescan the plugin directories on all members", Args: cobra.NoArgs, Kind: cli.Plain,
		Long: `reload makes all members rescan their --plugin-dirs. An enabled plugin keeps running the module that was
enabled. To switch to a new module, put it on all members and enable the plugin again.`,
		Example: "  memory-graph plugin reload && memory-graph plugin enable my_guard",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			r, err := c.Plugins.Reload(ctx, &pb.ReloadPluginsRequest{})
			if err != nil {
				return err
			}
			bad := false
			err = c.Out.Show(r, func() string {
				var rows [][]string
				for _, m := range r.GetMembers() {
					rows = append(rows, []string{m.GetNodeId(), strconv.Itoa(int(m.GetPlugins())), strings.Join(m.GetProblems(), "; ")})
				}
				return render.TableWithCellWidth([]string{"member", "plugins", "problems"}, rows, maxProblem)
			})
			for _, m := range r.GetMembers() {
				bad = bad || len(m.GetProblems()) > 0
			}
			if err == nil && bad {
				err = errors.New("not every plugin could be read")
			}
			return err
		},
	})
}

// modulePart is the number of a module's bytes in one upload message.
const modulePart = 1 << 20

func newPluginInstallCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "install PATH", Short: "Install a plugin on all members", Args: cobra.ExactArgs(1), Kind: cli.Upload,
		Long: `install sends a plugin to all members. PATH is a plugin file, or a directory as created by plugin new. The
installation is complete when every voter has the module. If a plugin of that name is enabled, it is replaced
without dropping a call; a new plugin starts out disabled.`,
		Example: "  memory-graph plugin install my_guard && memory-graph plugin enable my_guard",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			m, err := readPlugin(p, args[0])
			if err != nil {
				return err
			}
			stream, err := c.Plugins.Install(ctx)
			if err != nil {
				return err
			}
			for part := range slices.Chunk(m.Packed(), modulePart) {
				if err := stream.Send(&pb.InstallPluginRequest{Part: part}); errors.Is(err, io.EOF) {
					break // the reply says why
				} else if err != nil {
					return err
				}
			}
			reply, err := stream.CloseAndRecv()
			return showPlugin(c, reply, err)
		},
	})
}

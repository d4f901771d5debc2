package administer

import (
	"embed"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
)

// starter is the template of a new plugin. Its files end in .txt so that Go does not build them here, and NAME stands
// for the plugin's name.
//
//go:embed starter
var starter embed.FS

const (
	starterSuffix = ".txt"
	starterName   = "NAME"
	// sdkModule is the module from which a plugin imports the SDK.
	sdkModule = "github.com/globalbusinessadvisors/llm-memory-graph"
	sdkDir    = "rpc/plugin"
)

// pluginNames matches the valid names of a plugin.
var pluginNames = regexp.MustCompile(`^[a-z0-9_-]{1,64}$`)

func newPluginNewCommand(p *cli.Program) *cobra.Command {
	return &cobra.Command{
		Use: "new NAME", Short: "Create a plugin project", Args: cobra.ExactArgs(1),
		Long: `new creates the directory NAME with a plugin in Go, its plugin.json, test cases and a vendored SDK. Building
it needs only Go 1.27 or later, and no network access.`,
		Example: "  memory-graph plugin new my_guard && memory-graph plugin test my_guard",
		RunE: func(_ *cobra.Command, args []string) error {
			if !pluginNames.MatchString(args[0]) {
				return cli.Usagef("%q is not a valid plugin name: want 1 to 64 of a-z, 0-9, - and _", args[0])
			}
			p.Started = true
			if err := WriteStarter(args[0], args[0]); err != nil {
				return err
			}
			_, err := fmt.Fprintf(p.Stdout, "created %s. Edit %s/main.go, then run:\n  memory-graph plugin test %s\n  memory-graph plugin install %s && memory-graph plugin enable %s\n",
				args[0], args[0], args[0], args[0], args[0])
			return err
		},
	}
}

// WriteStarter creates the directory of a new plugin, with a vendored copy of the SDK.
func WriteStarter(dir, name string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	files, err := fs.Sub(starter, "starter")
	if err != nil {
		return err
	}
	err = writeFiles(files, dir, func(file, text string) (string, string) {
		file = strings.Replace(file, "vendored/", "vendor/", 1) // the template avoids the name vendor, which Go treats specially
		return strings.TrimSuffix(file, starterSuffix), strings.ReplaceAll(text, starterName, name)
	})
	if err != nil {
		return err
	}
	return writeFiles(plugin.SDK, filepath.Join(dir, "vendor", filepath.FromSlash(path.Join(sdkModule, sdkDir))), func(file, text string) (string, string) {
		if strings.HasSuffix(file, "_test.go") {
			return "", ""
		}
		return file, text
	})
}

// writeFiles copies files into dir. transform returns each file's new name and content, or an empty name to skip it.
func writeFiles(from fs.FS, dir string, transform func(file, text string) (string, string)) error {
	return fs.WalkDir(from, ".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := fs.ReadFile(from, file)
		if err != nil {
			return err
		}
		to, content := transform(file, string(text))
		if to == "" {
			return nil
		}
		to = filepath.Join(dir, filepath.FromSlash(to))
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		return os.WriteFile(to, []byte(content), 0o644)
	})
}

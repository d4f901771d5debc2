package root

import (
	"cmp"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
)

// versionInfo is what the version command prints.
type versionInfo struct {
	Version string `json:"version"`
	Commit  string `json:"commit"`
	Go      string `json:"go"`
	OS      string `json:"os"`
	Arch    string `json:"arch"`
}

func newVersionCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use: "version", Short: "Print the program's version", Args: cobra.NoArgs, Example: "  memory-graph version -o json",
	}
	return p.Printing(cmd, func(_ []string, out *render.Printer) error {
		p.Started = true
		v := versionInfo{Version: p.Version, Commit: cmp.Or(p.Commit, "unknown"), Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH}
		return out.ShowValue(v, func() string {
			return render.Fields("memory-graph", v.Version, "commit", v.Commit, "go", v.Go, "platform", v.OS+"/"+v.Arch)
		})
	})
}

package program

import (
	"cmp"
	"regexp"
	"runtime"
	"runtime/debug"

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

// commit is the source revision. `make build` sets it through the linker; other builds leave it empty.
var commit string

// pseudoVersion matches the module version that the go command derives from an untagged commit, and captures the commit.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})(\+.*)?$`)

func currentVersion() versionInfo {
	v := versionInfo{Version: version, Commit: commit, Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH}
	if info, ok := debug.ReadBuildInfo(); ok && v.Commit == "" {
		v.Commit = commitOf(info)
	}
	v.Commit = cmp.Or(v.Commit, "unknown")
	return v
}

// commitOf returns the revision that the go command recorded, or "". A build in a checkout has it as a setting; `go install` of a
// commit has it only in the module version.
func commitOf(info *debug.BuildInfo) string {
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return s.Value
		}
	}
	if m := pseudoVersion.FindStringSubmatch(info.Main.Version); m != nil {
		return m[1]
	}
	return ""
}

func newVersionCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use: "version", Short: "Print the program's version", Args: cobra.NoArgs, Example: "  memory-graph version -o json",
	}
	return p.Printing(cmd, func(_ []string, out *render.Printer) error {
		p.Started = true
		v := currentVersion()
		return out.ShowValue(v, func() string {
			return render.Fields("memory-graph", v.Version, "commit", v.Commit, "go", v.Go, "platform", v.OS+"/"+v.Arch)
		})
	})
}

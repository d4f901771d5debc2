package program

import (
	"regexp"
	"runtime/debug"
)

// commit is the source revision. `make build` sets it through the linker; other builds leave it empty.
var commit string

// pseudoVersion matches the module version that the go command derives from an untagged commit, and captures the commit.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})(\+.*)?$`)

func currentCommit() string {
	if info, ok := debug.ReadBuildInfo(); ok && commit == "" {
		return commitOf(info)
	}
	return commit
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

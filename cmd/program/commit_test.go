package program

import (
	"runtime/debug"
	"testing"
)

func TestCommitFromBuildInfo(t *testing.T) {
	for _, c := range []struct{ module, revision, want string }{
		{"v0.0.0-20261226132221-0123456789ab", "", "0123456789ab"},
		{"v1.2.1-0.20261226132221-0123456789ab", "", "0123456789ab"},
		{"v1.2.1-0.20261226132221-0123456789ab+dirty", "", "0123456789ab"},
		{"(devel)", "0123abcd", "0123abcd"},
		{"(devel)", "", ""},
		{"v1.2.0", "", ""},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: c.module}}
		if c.revision != "" {
			info.Settings = []debug.BuildSetting{{Key: "vcs.revision", Value: c.revision}}
		}
		if got := commitOf(info); got != c.want {
			t.Errorf("module %s, revision %q: got %q, want %q", c.module, c.revision, got, c.want)
		}
	}
}

package config

import (
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
)

func TestSettingsOfPlugins(t *testing.T) {
	good := Plugins{
		Dirs: []string{t.TempDir()}, Pins: []string{"guard=" + strings.Repeat("a", 64)}, grants: []string{"guard=clock"}, Timeout: time.Second, Memory: 32 * mebibyte,
	}
	if err := good.Validate(); err != nil {
		t.Error(err)
	}
	if good.pinned()["guard"] != strings.Repeat("a", 64) || !good.Allows("guard", module.GrantClock) || good.Allows("guard", module.GrantRandom) || good.Allows("other", module.GrantClock) {
		t.Errorf("pins %v, grants %v", good.pinned(), good.grants)
	}
	bad := Plugins{Dirs: []string{"/nowhere/at/all"}, Pins: []string{"guard=xyz"}, grants: []string{"clock"}, Memory: 1}
	err := bad.Validate()
	for _, flag := range []string{"--plugin-dirs", "--plugin-sha256", "--plugin-allow", "--plugin-timeout", "--plugin-memory"} {
		if err == nil || !strings.Contains(err.Error(), flag) {
			t.Errorf("%s is not named in %v", flag, err)
		}
	}
}

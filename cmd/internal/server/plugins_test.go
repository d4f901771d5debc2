package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

func TestThePluginCheckNamesWhatStopsCalls(t *testing.T) {
	passing := []plugin.Status{
		{Setting: plugin.Setting{Name: "running"}, State: plugin.Enabled},
		{Setting: plugin.Setting{Name: "optional", OnError: sdk.OnErrorAllow}, State: plugin.Failed, Err: plugin.ErrAbsent},
	}
	if err := checkPlugins(passing); err != nil {
		t.Errorf("got %v, although no call is refused", err)
	}
	got := fmt.Sprint(checkPlugins(append(passing,
		plugin.Status{Setting: plugin.Setting{Name: "guard", Digest: "abc"}, State: plugin.Failed, Err: plugin.ErrAbsent},
		plugin.Status{Setting: plugin.Setting{Name: "mask"}, State: plugin.Failed, Err: fmt.Errorf("%w: a secret", plugin.ErrInit)},
	)))
	for text, want := range map[string]bool{"guard lacks its module abc": true, "mask did not start": true, "secret": false, "optional": false} {
		if strings.Contains(got, text) != want {
			t.Errorf("want %q: %t, in %q", text, want, got)
		}
	}
}

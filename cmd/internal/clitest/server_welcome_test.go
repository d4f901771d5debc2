package clitest

import (
	"bytes"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/start"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

func address(t *testing.T, s string) net.Addr {
	t.Helper()
	a, err := net.ResolveTCPAddr("tcp", s)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func TestReachable(t *testing.T) {
	for in, want := range map[string]string{
		"0.0.0.0:7": "127.0.0.1:7", "[::]:7": "[::1]:7", "127.0.0.1:7": "127.0.0.1:7", "192.0.2.1:7": "192.0.2.1:7", "[::1]:7": "[::1]:7",
	} {
		if got := start.Reachable(address(t, in)); got != want {
			t.Errorf("%s: got %s, want %s", in, got, want)
		}
	}
	if got := start.Reachable(&net.UnixAddr{Name: "/tmp/x", Net: "unix"}); got != "/tmp/x" {
		t.Errorf("got %s", got)
	}
}

func TestNextSteps(t *testing.T) {
	onDisk, inMemory := config.Config{DataDir: "./data"}, config.Config{DataDir: "./data", InMemory: true}
	tests := []struct {
		cfg             config.Config
		self, env, api  string
		want, wantNever string
	}{
		{onDisk, "memory-graph", "", cli.DefaultAddress, "\n  memory-graph session list\n", "--address"},
		{onDisk, "memory-graph", "", "127.0.0.1:7", "\n  memory-graph session list --address 127.0.0.1:7\n", "gone"},
		// The commands that follow would go to where the variable points.
		{onDisk, "memory-graph", "elsewhere:1", cli.DefaultAddress, "session list --address " + cli.DefaultAddress + "\n", "elsewhere"},
		{onDisk, "my tools/mg", "", cli.DefaultAddress, "\n  'my tools/mg' session list\n", "memory-graph"},
		{onDisk, "mg", "", cli.DefaultAddress, "the data is kept in ./data.\n", "is then lost"},
		{inMemory, "mg", "", cli.DefaultAddress, "the in-memory data is then lost.\n", "is kept"},
	}
	for _, tt := range tests {
		p := surroundings(map[string]string{cli.AddressVariable: tt.env}, nil, nil)
		p.Self = tt.self
		if got := start.NextSteps(p, tt.cfg, tt.api, "127.0.0.1:9"); !strings.Contains(got, tt.want) || strings.Contains(got, tt.wantNever) {
			t.Errorf("%+v: want %q and not %q in\n%s", tt, tt.want, tt.wantNever, got)
		}
	}
}

func TestWelcomeWarnsOfOpenAddresses(t *testing.T) {
	for _, tt := range []struct {
		api, metrics string
		want         int
	}{
		{"127.0.0.1:1", "127.0.0.1:2", 0}, {"[::1]:1", "127.0.0.2:2", 0}, {"0.0.0.0:1", "127.0.0.1:2", 1}, {"[::]:1", "192.0.2.1:2", 2},
	} {
		var out, log bytes.Buffer
		p := surroundings(nil, &out, nil)
		err := start.Welcome(t.Context(), p, config.Config{DataDir: "my data"}, hclog.New(&hclog.LoggerOptions{Output: &log}), address(t, tt.api), address(t, tt.metrics), "")
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Count(log.String(), "without authentication or encryption"); got != tt.want {
			t.Errorf("%+v: %d warnings\n%s", tt, got, &log)
		}
		if want := "ready grpc=" + tt.api + " metrics=" + tt.metrics + " data=\"my data\"\n"; out.String() != want {
			t.Errorf("got %q, want %q", out.String(), want)
		}
	}
}

// TestSampleThatCannotBeLoaded: the server does not claim to be ready with it, and says what it tried.
func TestSampleThatCannotBeLoaded(t *testing.T) {
	cfg := config.Config{Sample: true}
	for method, want := range map[string]string{
		"GetMetrics": "check whether the graph is empty: broken (Internal)", "Import": "load the sample: import: broken (Internal)", "GetSession": "show the sample: broken (Internal)",
	} {
		f := startFake(t)
		f.refusing(method, status.Error(codes.Internal, "broken"))
		var out bytes.Buffer
		err := start.Welcome(t.Context(), surroundings(nil, &out, nil), cfg, hclog.NewNullLogger(), address(t, f.address), address(t, f.address), "")
		if err == nil || !strings.HasPrefix(cli.Explain(err), want) || strings.Contains(out.String(), "ready") {
			t.Errorf("%s: got %v, want %s; output:\n%s", method, err, want, &out)
		}
	}
}

package config

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

func TestDifferentHostsMayUseTheSamePort(t *testing.T) {
	c := &Config{
		Version: "test", DataDir: "d", GRPCHost: "127.0.0.1", MetricsHost: "127.0.0.2", GRPCPort: 7, MetricsPort: 7, logLevel: "off",
		snapshotThreshold: 1, snapshotInterval: time.Second, trailingLogs: 1024, limits: defaultLimits(), Plugins: defaultPlugins(), Peers: Peers{NodeID: "dev"},
		Archive: Archive{Interval: defaultArchiveInterval}, Observatory: Observatory{format: "otlp"},
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
}

func TestWANTiming(t *testing.T) {
	if got := raftTiming(timingWAN).timing(); got != cluster.WAN() {
		t.Errorf("wan is %+v", got)
	}
}

func TestOnlyACorruptStoreSuggestsASalvage(t *testing.T) {
	for cause, want := range map[error]bool{store.ErrDamaged: true, errors.New("the disk is gone"): false} {
		if err := nodeFailure(cause); !errors.Is(err, cause) || strings.Contains(err.Error(), "--salvage") != want {
			t.Errorf("got %v", err)
		}
	}
}

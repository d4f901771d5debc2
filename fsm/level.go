//go:build !nextlevel

package fsm

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// FeatureLevel is the highest level of replicated state that this program can apply (docs/internals/decisions.md, D1).
// Levels 1 to 8 are released and frozen (testdata/levels). An addition needs level 9.
const FeatureLevel = 9

// isProbe and probe belong to the simulated next release of the upgrade tests (level_next.go). This one has no probe.
func isProbe(*logpb.Command) bool { return false }

func probe(store.System) *logpb.Command { return nil }

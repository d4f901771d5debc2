//go:build nextlevel

package fsm

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// FeatureLevel is one above that of this release. A binary built with the tag nextlevel simulates the next release,
// which adds one command, the probe. It is used only in upgrade tests and is never shipped.
const FeatureLevel = 10

const (
	// probeLevel is the feature level from which the command is proposed.
	probeLevel = FeatureLevel
	// probeField is a field number that Command does not use. probeEvery is the probe interval, in commands.
	probeField protowire.Number = 100_000
	probeEvery                  = 16
)

// isProbe reports whether c is the probe command, whose only effect is to count as a command. A binary without the tag
// finds no operation in it and stops.
func isProbe(c *logpb.Command) bool {
	if c.Operation != nil {
		return false
	}
	number, _, n := protowire.ConsumeTag(c.ProtoReflect().GetUnknown())
	return n > 0 && number == probeField
}

// probe returns the probe command for GC if one is due, or nil. None is due before the cluster reaches probeLevel.
func probe(s store.System) *logpb.Command {
	if s.FeatureLevel < probeLevel || s.Commands%probeEvery != 0 {
		return nil
	}
	c := &logpb.Command{}
	c.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, probeField, protowire.VarintType), 1))
	return c
}

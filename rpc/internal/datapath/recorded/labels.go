package recorded

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// MaxTags bounds the tags of a call.
const MaxTags = 50

// Labels say where a call ran. Each value is at most graph.MaxNameBytes long.
type Labels struct {
	Environment string   `json:"environment,omitempty"`
	Release     string   `json:"release,omitempty"`
	Tags        []string `json:"tags,omitempty"`
}

// LabelsOf returns stored labels, which may be nil.
func LabelsOf(l *pb.Labels) Labels { return Labels{l.GetEnvironment(), l.GetRelease(), l.GetTags()} }

// Stored returns the labels as they are stored, or nil if there are none.
func (l Labels) Stored() *pb.Labels {
	if l.Equal(Labels{}) {
		return nil
	}
	return &pb.Labels{Environment: l.Environment, Release: l.Release, Tags: slices.Clone(l.Tags)}
}

// Or returns the labels with the values that only the other has, and the first MaxTags of the sorted tags of both.
func (l Labels) Or(other Labels) Labels {
	tags := slices.Concat(l.Tags, other.Tags)
	slices.Sort(tags)
	tags = slices.Compact(tags)
	return Labels{cmp.Or(l.Environment, other.Environment), cmp.Or(l.Release, other.Release), tags[:min(len(tags), MaxTags)]}
}

// Equal reports whether two labels are the same.
func (l Labels) Equal(other Labels) bool {
	return l.Environment == other.Environment && l.Release == other.Release && slices.Equal(l.Tags, other.Tags)
}

package record

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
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

func (v *validator) labels(l Labels) {
	v.name("environment", l.Environment)
	v.name("release", l.Release)
	v.count("tags", len(l.Tags), MaxTags)
	for _, tag := range l.Tags {
		v.name("tags", tag)
		if tag == "" {
			v.fail("tags", "has an empty tag")
		}
	}
}

// describeCall adds the fields of feature levels 3 and 4 that no earlier report of a call had, except its texts.
func (p *planner) describeCall(recorded *pb.ModelCall, c *call) {
	if !p.keepsTraces() {
		return
	}
	if start := timestamp(c.Start); start != nil && (recorded.StartTime == nil || c.Start.Before(recorded.StartTime.AsTime())) {
		recorded.StartTime = start
	}
	if len(recorded.Documents) == 0 {
		recorded.Documents = p.storeDocuments(c.Documents, firstTime(c.Start, c.End, p.snap.Now))
	}
	if c.choice > 0 {
		return
	}
	if recorded.TimeToFirstTokenMs == nil && c.FirstToken > 0 {
		recorded.TimeToFirstTokenMs = new(c.FirstToken.Milliseconds())
	}
	recorded.Cost, recorded.ServiceTier = cmp.Or(recorded.Cost, c.Cost), cmp.Or(recorded.ServiceTier, c.ServiceTier)
	if p.keepsReports() {
		recorded.Host = message.Host(recorded.Host, c.Host)
		recorded.HourCacheTokens = max(recorded.HourCacheTokens, c.HourWrites)
	}
}

// labelCall adds the labels and the managed prompt of a report, and reports whether plugins must see the response again.
func (p *planner) labelCall(recorded *pb.ModelCall, c *call) bool {
	if !p.keepsTraces() {
		return false
	}
	name, version := p.promptOf(c)
	before, named := recorded.Labels, recorded.PromptName == "" && name != ""
	recorded.Labels = LabelsOf(before).Or(c.Labels).Stored()
	if named {
		recorded.PromptName, recorded.PromptVersion = name, version
	}
	return named || !proto.Equal(before, recorded.Labels)
}

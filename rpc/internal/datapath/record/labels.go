package record

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func (v *validator) labels(l recorded.Labels) {
	v.name("environment", l.Environment)
	v.name("release", l.Release)
	v.count("tags", len(l.Tags), recorded.MaxTags)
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
	if start := stored.Timestamp(c.Start); start != nil && (recorded.StartTime == nil || c.Start.Before(recorded.StartTime.AsTime())) {
		recorded.StartTime = start
	}
	if len(recorded.Documents) == 0 {
		recorded.Documents = p.storeDocuments(c.Documents, stored.FirstTime(c.Start, c.End, p.snap.Now))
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
func (p *planner) labelCall(modelCall *pb.ModelCall, c *call) bool {
	if !p.keepsTraces() {
		return false
	}
	name, version := p.promptOf(c)
	before, named := modelCall.Labels, modelCall.PromptName == "" && name != ""
	modelCall.Labels = recorded.LabelsOf(before).Or(c.Labels).Stored()
	if named {
		modelCall.PromptName, modelCall.PromptVersion = name, version
	}
	return named || !proto.Equal(before, modelCall.Labels)
}

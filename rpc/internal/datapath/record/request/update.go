package request

import (
	"cmp"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// An Update marks a call or a span that sets only some fields.
type Update struct {
	// Times has the time of each field that it sets, in Unix nanoseconds. An attribute is the field of its name.
	Times map[string]int64
	// RootID is the span that stands for the trace.
	RootID string
	// FirstToken is the time of the first token in RFC 3339, or empty.
	FirstToken string
	// InputTokens is the call's input token count, for a span that an earlier update showed to be an embedding.
	InputTokens int64
}

// The fields of an [Update] that are not attributes.
const (
	UpdatedName   = "name"
	UpdatedParent = "parent"
	UpdatedStart  = "start"
	UpdatedEnd    = "end"
)

// FieldID returns the key under which a span stores the time of a field.
func FieldID(name string) uint32 { return crc32.ChecksumIEEE([]byte(name)) }

// Wins reports whether the update sets a field that no later update has set in a span, which may be nil.
func (u *Update) Wins(kept *pb.StoredSpan, field string) bool {
	at, sets := u.Times[field]
	last, isSet := kept.GetFieldTimes()[FieldID(field)]
	return sets && (!isSet || at >= last)
}

// Stamp records the times of the fields that the update has set.
func (u *Update) Stamp(kept *pb.StoredSpan) {
	if kept.FieldTimes == nil {
		kept.FieldTimes = map[uint32]int64{}
	}
	for field, at := range u.Times {
		// The checksum of a metadata key that a plugin masked could reveal it.
		if _, has := kept.Attributes[field]; u.Wins(kept, field) && (has || !strings.Contains(field, ".metadata.")) {
			kept.FieldTimes[FieldID(field)] = at
		}
	}
}

// Merge sets the fields of a kept span in which the update wins. sent is the update as plugins left it.
func (u *Update) Merge(kept, sent *pb.StoredSpan) {
	labels := recorded.LabelsOf(kept.Labels).Or(recorded.LabelsOf(sent.Labels))
	for field, set := range map[string]func(){
		UpdatedName: func() {
			kept.Name = sent.Name
			kept.Agent = sent.Agent
		},
		UpdatedParent: func() { kept.ParentSpanId = sent.ParentSpanId },
		UpdatedStart:  func() { kept.StartTime = sent.StartTime },
		UpdatedEnd:    func() { kept.EndTime = sent.EndTime },
		recorded.ObservationPrefix + "input": func() {
			kept.Input = sent.Input
			kept.InputForm = sent.InputForm
		},
		recorded.ObservationPrefix + "output": func() {
			kept.Output = sent.Output
			kept.OutputForm = sent.OutputForm
			kept.Documents = sent.Documents
		},
		recorded.ObservationPrefix + "level": func() {
			kept.Failed = sent.Failed
			kept.Error = sent.Error
			kept.Outcome = sent.Outcome
			kept.SentStatus = sent.SentStatus
			kept.TimedOut = sent.TimedOut
		},
		recorded.ObservationPrefix + "model.name": func() { kept.Model = sent.Model },
		"langfuse.environment":                    func() { labels.Environment = sent.Labels.GetEnvironment() },
		"langfuse.release":                        func() { labels.Release = sent.Labels.GetRelease() },
	} {
		if u.Wins(kept, field) {
			set()
		}
	}
	if kept.Kind == "other" {
		kept.Kind = sent.Kind
	}
	if kept.TokenUsage != nil && u.Wins(kept, recorded.ObservationPrefix+"usage_details") {
		kept.TokenUsage = cmp.Or(sent.TokenUsage, &pb.TokenUsage{PromptTokens: u.InputTokens, TotalTokens: u.InputTokens})
	}
	if sent.StatedUsage != nil && (kept.StatedUsage == nil || u.Wins(kept, recorded.ObservationPrefix+"usage_details")) {
		kept.StatedUsage = sent.StatedUsage
	}
	kept.Labels = labels.Stored()
	kept.ScopeSpanId = cmp.Or(kept.ScopeSpanId, sent.ScopeSpanId)
	attributes := map[string]string{}
	maps.Copy(attributes, kept.Attributes)
	for key, value := range sent.Attributes {
		if _, unmasked := u.Times[key]; !unmasked || u.Wins(kept, key) {
			attributes[key] = value
		}
	}
	kept.Attributes = attributes
	for _, w := range sent.Warnings {
		if !slices.ContainsFunc(kept.Warnings, func(other *pb.Warning) bool { return proto.Equal(w, other) }) {
			kept.Warnings = append(kept.Warnings, w)
		}
	}
	u.Stamp(kept)
}

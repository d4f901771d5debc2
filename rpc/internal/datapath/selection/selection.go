// Package selection defines which records a read is about: sessions, user, time, labels and metadata.
//
// Every list and total parses its request here, so a selection means the same records wherever it is asked. The package
// also resolves the ids, keys and names by which callers refer to records. It knows no protocol, and keeps no index.
package selection

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// Limits of a selection.
const (
	MaxTags     = 16
	MaxMetadata = 16
	// MaxNameBytes bounds a user and a reference. It is the size of the longest session key.
	MaxNameBytes = 4096
)

// A Selection is a conjunction of conditions on records.
type Selection struct {
	// SessionID is in lower case, or empty for any session.
	SessionID string
	// Metadata has the conditions on a session's metadata, including its key and, under [subject.User], its user.
	Metadata Metadata
	Time     Range
	Labels   Labels
	// Arrival bounds when the server stored a record. It is nil for any time.
	Arrival *Range
}

// Of validates the selection in a request. It reads those of the fields session_id, session_key, user, metadata (or
// session_metadata), after, before, arrived_after, arrived_before, environment, exclude_environment, release, tags
// and service that the request has.
func Of(req proto.Message) (*Selection, error) {
	var fields pb.UsageRequest
	Copy(&fields, req)
	s := &Selection{Labels: Labels{Environment: fields.Environment, Release: fields.Release, Tags: fields.Tags}}
	s.Labels.ExcludedEnvironment = fields.ExcludeEnvironment
	s.Labels.Service = fields.Service
	err := cmp.Or(CheckMetadata("metadata", fields.Metadata), checkName("exclude_environment", fields.ExcludeEnvironment),
		checkName("service", fields.GetService()))
	if err != nil {
		return nil, err
	}
	if len(fields.Tags) > MaxTags {
		return nil, graph.Invalidf("tags", "has %d entries, at most %d", len(fields.Tags), MaxTags)
	}
	if search, ok := req.(*pb.SearchRequest); ok {
		fields.Metadata = search.GetSessionMetadata()
	}
	s.Metadata, err = NewMetadata(fields.Metadata, fields.SessionKey, fields.User)
	if err != nil {
		return nil, err
	}
	s.Time, err = NewRange("", fields.After, fields.Before)
	if err != nil {
		return nil, err
	}
	s.Arrival, err = ArrivalOf(req)
	if err != nil {
		return nil, err
	}
	if fields.SessionId != "" {
		s.SessionID, err = graph.CheckSessionID("session_id", fields.SessionId)
	}
	return s, err
}

// ArrivalOf validates the fields arrived_after and arrived_before of a request. It returns nil if neither is set.
func ArrivalOf(req proto.Message) (*Range, error) {
	bounds, ok := req.(interface {
		GetArrivedAfter() *timestamppb.Timestamp
		GetArrivedBefore() *timestamppb.Timestamp
	})
	if !ok || cmp.Or(bounds.GetArrivedAfter(), bounds.GetArrivedBefore()) == nil {
		return nil, nil
	}
	r, err := NewRange("arrived_", bounds.GetArrivedAfter(), bounds.GetArrivedBefore())
	return &r, err
}

// HasArrival reports whether the selection includes the records that arrived at an instant.
func (s *Selection) HasArrival(t int64) bool { return s.Arrival == nil || s.Arrival.Contains(t) }

// Copy copies to a request each set field of from that has the same name and type in both, and returns to. The two
// requests then share maps and lists.
func Copy[M proto.Message](to M, from proto.Message) M {
	target := to.ProtoReflect()
	for field, value := range from.ProtoReflect().Range {
		same := target.Descriptor().Fields().ByName(field.Name())
		if same != nil && same.Kind() == field.Kind() && same.Cardinality() == field.Cardinality() {
			target.Set(same, value)
		}
	}
	return to
}

// Metadata has the entries that a record must have. An empty value also matches a record without the key.
type Metadata map[string]string

// NewMetadata returns the conditions for metadata entries, a session key and a user. Each may be empty.
func NewMetadata(entries map[string]string, sessionKey, user string) (Metadata, error) {
	m := Metadata{}
	maps.Copy(m, entries)
	if sessionKey != "" {
		if other := m[stored.SessionKeyMetadata]; other != "" && other != sessionKey {
			return nil, graph.Invalidf("session_key", "differs from metadata[session_key]")
		}
		m[stored.SessionKeyMetadata] = sessionKey
	}
	if user != "" {
		m[subject.User] = user
	}
	return m, checkName("user", user)
}

func checkName(field, name string) error {
	if len(name) > MaxNameBytes {
		return graph.Invalidf(field, "is %d bytes, at most %d", len(name), MaxNameBytes)
	}
	return nil
}

// CheckMetadata validates a filter on metadata.
func CheckMetadata(field string, entries map[string]string) error {
	if len(entries) > MaxMetadata {
		return graph.Invalidf(field, "has %d entries, at most %d", len(entries), MaxMetadata)
	}
	if _, ok := entries[""]; ok {
		return graph.Invalidf(field, "has an empty key")
	}
	return nil
}

// Match reports whether a record's metadata meets the conditions. The lookup collects what it could not compare.
func (m Metadata) Match(lookup *subject.Lookup, metadata subject.Resolved) bool {
	wanted := m
	for key, value := range m {
		if _, has := metadata[key]; value == "" && !has {
			wanted = maps.Clone(wanted)
			delete(wanted, key)
		}
	}
	return lookup.Has(metadata, wanted)
}

// A SubjectRequest names the subject of an export or an erasure.
type SubjectRequest interface {
	GetUser() string
	GetMetadataKey() string
	GetMetadataValue() string
}

// SubjectOf returns the metadata entry that a request names. The key is [subject.User] for a user, and empty for none.
func SubjectOf(req SubjectRequest) (key, value string, err error) {
	if req.GetUser() == "" {
		return req.GetMetadataKey(), req.GetMetadataValue(), nil
	}
	if req.GetMetadataKey()+req.GetMetadataValue() != "" {
		return "", "", graph.Invalidf("user", "must be empty with a metadata_key or a metadata_value")
	}
	return subject.User, req.GetUser(), checkName("user", req.GetUser())
}

// A Range has the instants from From up to, but not including, To, in Unix nanoseconds.
type Range struct{ From, To int64 }

// NewRange validates the fields prefix+"after" and prefix+"before", each of which may be nil.
func NewRange(prefix string, after, before *timestamppb.Timestamp) (Range, error) {
	r := Range{From: math.MinInt64, To: math.MaxInt64}
	if after != nil {
		r.From = after.AsTime().UnixNano()
	}
	if before != nil {
		r.To = before.AsTime().UnixNano()
	}
	return r, cmp.Or(graph.CheckTime(prefix+"after", after), graph.CheckTime(prefix+"before", before))
}

// Contains reports whether an instant is in the range.
func (r Range) Contains(t int64) bool { return r.From <= t && t < r.To }

// Labels are the conditions on the labels of a call. Nil matches any call, and an empty value matches the calls without
// that label.
type Labels struct {
	Environment, Release, Service *string
	Tags                          []string
	// ExcludedEnvironment is left out, unless it is empty.
	ExcludedEnvironment string
}

// IsZero reports whether there is no condition.
func (l Labels) IsZero() bool { return !l.NeedsCall() && l.ExcludedEnvironment == "" }

// NeedsCall reports whether there is a condition that only a call can meet. A record without a call is never excluded.
func (l Labels) NeedsCall() bool {
	return cmp.Or(l.Environment, l.Release, l.Service) != nil || len(l.Tags) > 0
}

// MatchService reports whether the service of a call meets its condition.
func (l Labels) MatchService(service string) bool { return l.Service == nil || *l.Service == service }

// Match reports whether a call's labels meet the conditions other than Service.
func (l Labels) Match(environment, release string, tags []string) bool {
	if environment != "" && stored.InEnvironment(environment, l.ExcludedEnvironment) {
		return false
	}
	for _, tag := range l.Tags {
		if !slices.Contains(tags, tag) && (tag != "" || len(tags) > 0) {
			return false
		}
	}
	inEnvironment := l.Environment == nil || stored.InEnvironment(environment, *l.Environment)
	inRelease := l.Release == nil || *l.Release == release
	return inEnvironment && inRelease
}

// MatchResponse applies all conditions to the call of a response. Any other node matches unless a condition needs a call.
func (l Labels) MatchResponse(n *pb.Node) bool {
	if !l.MatchService(stored.Call(n).GetService()) {
		return false
	}
	labels := stored.Call(n).GetLabels()
	return (n.GetResponse() != nil || !l.NeedsCall()) && l.Match(labels.GetEnvironment(), labels.GetRelease(), labels.GetTags())
}

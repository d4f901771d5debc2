package ingest

// This file has the stored form of what waits. The next release reads its JSON: add members, and rename none.

import (
	"encoding/json"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// A Link is a span without its content. Its JSON is stored while it waits.
type Link struct {
	Span   string `json:"span"`
	Parent string `json:"parent,omitempty"`
	Scope
	Name    string    `json:"name,omitempty"`
	Kind    string    `json:"kind,omitempty"`
	Start   time.Time `json:"start,omitzero"`
	End     time.Time `json:"end,omitzero"`
	Failed  bool      `json:"failed,omitempty"`
	Error   string    `json:"error,omitempty"`
	Service string    `json:"service,omitempty"`
	// These are as in StoredSpan.
	Outcome    string `json:"outcome,omitempty"`
	SentStatus string `json:"sent_status,omitempty"`
	TimedOut   bool   `json:"timed_out,omitempty"`
	// The rest is set for a model span.
	Call      bool   `json:"call,omitempty"`
	Model     string `json:"model,omitempty"`
	NoContent bool   `json:"no_content,omitempty"`
	// Transient is true if no other part needs the link to find its scope.
	Transient bool `json:"-"`
	// unanswered is true if the span has the input of a call that succeeded, but not its output.
	unanswered bool
	// mayHaveFailed is true if the call is unanswered, and nothing shows that the provider replied.
	mayHaveFailed bool
	// Answer returns the model's reply in the span. It is set only for a span of this batch that may repeat the reply of
	// a call below it.
	Answer func() []message.Message `json:"-"`
}

// endedEarly reports whether the span failed, paused or was abandoned.
func (l *Link) endedEarly() bool { return l.Failed || l.Outcome != "" }

// Bare returns the span without content: the fields that are kept for every span.
func (l *Link) Bare(traceID string) *request.Span {
	return &request.Span{Sender: tally.Sender{Service: l.Service}, StoredSpan: &pb.StoredSpan{
		TraceId: traceID, SpanId: l.Span, ParentSpanId: l.Parent, Name: l.Name, Kind: l.Kind, Failed: l.Failed, Error: l.Error,
		StartTime: timestampOf(l.Start), EndTime: timestampOf(l.End), Agent: l.Agent, Model: l.Model, NoContent: l.NoContent,
		Outcome: l.Outcome, SentStatus: l.SentStatus, TimedOut: l.TimedOut,
	}}
}

func timestampOf(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// parts is the stored form of what waits: the links, the scopes or the fragments of one request, or one execution.
type parts struct {
	// Links are spans that are not kept, because their trace has no AI span yet.
	Links []*Link `json:"links,omitempty"`
	// Scopes are the links of the kept spans that first had a session key or a user.
	Scopes    []*Link            `json:"scopes,omitempty"`
	Fragments []*Fragment        `json:"fragments,omitempty"`
	Execution *request.Execution `json:"execution,omitempty"`
}

// date returns the time of the oldest fragment, or the zero time.
func (p parts) date() (oldest time.Time) {
	for _, f := range p.Fragments {
		if oldest.IsZero() || f.Time.Before(oldest) {
			oldest = f.Time
		}
	}
	return oldest
}

// entry returns the record in which parts of a trace wait.
func (p parts) entry(traceID string) *pending.Entry {
	data, _ := json.Marshal(p) // it holds only strings, numbers and times in range
	entry := &pending.Entry{TraceID: traceID, Data: data, Date: p.date()}
	if p.Execution != nil {
		entry.SessionKeys = []string{p.Execution.SessionKey}
	}
	for _, l := range slices.Concat(p.Links, p.Scopes) {
		entry.Scope = entry.Scope || l.Session+l.User != ""
		if l.Session != "" && len(entry.SessionKeys) < graph.MaxLookupKeys && !slices.Contains(entry.SessionKeys, l.Session) {
			entry.SessionKeys = append(entry.SessionKeys, l.Session)
		}
	}
	return entry
}

// partsOf decodes an entry. An entry that is not part of a trace, such as a receipt, has no parts.
func partsOf(entry *pending.Entry) (p parts) {
	if json.Unmarshal(entry.Data, &p) != nil {
		return parts{}
	}
	return p
}

// waitingIn returns what waits in a trace.
func waitingIn(snap *txn.Snapshot, traceID string) (all []parts, _ error) {
	entries, err := pending.Load(snap, []string{traceID})
	for _, entry := range entries {
		all = append(all, partsOf(entry))
	}
	return all, err
}

// ScopesOf returns the scopes of the spans that wait in an entry. It decodes nothing else.
func ScopesOf(entry *pending.Entry) []Scope {
	var p struct {
		Links  []Scope `json:"links"`
		Scopes []Scope `json:"scopes"`
	}
	if json.Unmarshal(entry.Data, &p) != nil {
		return nil
	}
	return append(p.Links, p.Scopes...)
}

package record

// This file keeps apart the users who share a trace.

import (
	"maps"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// SeparateUsers moves the calls of some amendments out of the sessions of other users or keys. It then gives each span
// of some traces to the user whose calls are below or beside it. A span with calls of several users goes to a shared
// session. It returns the calls that name no user and remain in a user's session.
func SeparateUsers(t *txn.Txn, amendments []*request.Call, traceIDs []string) (unattributed []recorded.Member, _ error) {
	for _, c := range amendments {
		if !c.SeveralUsers && c.ProvisionalKey == "" {
			continue
		}
		moved, err := reassign(t, c)
		if err != nil {
			return nil, err
		}
		if moved && c.SeveralUsers && !slices.Contains(traceIDs, c.TraceID) {
			traceIDs = append(traceIDs, c.TraceID)
		}
	}
	for _, id := range traceIDs {
		var calls []recorded.Member
		for more := true; more; {
			_, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
				d := txn.NewDraft(t, snap)
				members, err := recorded.Trace{View: snap.Graph, ID: id}.Members()
				d.OK(err)
				calls = unattributedCalls(d, members)
				more = separateSpans(d, id, members)
				return d.Plan(), d.Err
			})
			if err != nil {
				return nil, err
			}
		}
		unattributed = append(unattributed, calls...)
	}
	return unattributed, nil
}

// unattributedCalls returns the calls in a user's session that have neither a user nor a key on any span up to the root.
func unattributedCalls(d *txn.Draft, members []recorded.Member) (calls []recorded.Member) {
	unscopedParents := map[string]string{}
	for _, m := range members {
		if m.Type == stored.SpanType && !m.Scoped {
			unscopedParents[m.SpanID] = m.ParentSpanID
		}
	}
	mayHaveScope := func(spanID string) bool {
		for id := range recorded.Ancestry(unscopedParents, spanID) {
			if _, isUnscoped := unscopedParents[id]; !isUnscoped {
				return id != ""
			}
		}
		return true
	}
	for _, m := range members {
		if m.Type != stored.ResponseType || m.SpanID == "" {
			continue
		}
		if mayHaveScope(m.SpanID) || !d.HasNamedUser(m.SessionID) {
			continue
		}
		if !slices.ContainsFunc(stored.Call(d.Node(m.ID)).GetReports(), func(r *pb.CallReport) bool { return r.User != nil }) {
			calls = append(calls, m)
		}
	}
	return calls
}

// reassign moves a misplaced call to a new session, amends it, and merges that session into the session of the call's
// user.
func reassign(t *txn.Txn, amendment *request.Call) (moved bool, err error) {
	var m routing.Merge
	err = txn.RunDraft(t, func(d *txn.Draft) {
		m = routing.Merge{}
		c := request.Prepare(d, amendment)
		if !routing.IsMisplaced(d, c) {
			return
		}
		into := routing.OfKey(d, c)
		if c.Keyless() {
			into = routing.OfTrace(d, c)
		}
		into, refusal := routing.RollOver(d, into, c, d.Session(d.Newest(c.ChoiceKey(c.SpanID)).GetSessionId()))
		if into != nil && refusal == nil {
			m.Into = into.ID
		}
		m.From = moveCall(d, c)
		if span := d.Newest(recorded.SpanKey(c.TraceID, c.SpanID)); span != nil && m.From != "" && !c.SeveralUsers {
			transferSpan(d, d.Session(m.From), span, span)
			d.KeepTogether()
		}
	})
	if err != nil || m.From == "" {
		return false, err
	}
	results, err := Run(t, Batch{Calls: []*request.Call{amendment}})
	if err != nil {
		return true, err
	}
	if err := EraseLate(t, results); err != nil {
		return true, err
	}
	return true, MergeSessions(t, m)
}

// separateSpans plans the moves of a trace's spans, and reports whether the plan filled up before the last.
func separateSpans(d *txn.Draft, traceID string, members []recorded.Member) (more bool) {
	parties := map[string]string{}
	all := subject.Users{}
	for _, m := range members {
		if _, known := parties[m.SessionID]; !known && !recorded.HoldsSharedSpans(d.Node(m.SessionID)) {
			users := d.UsersOf(m.SessionID)
			parties[m.SessionID] = strings.Join(slices.Sorted(maps.Keys(users)), "")
			addStatedUsers(d, all, m.SessionID)
		}
	}
	owners := recorded.SpanOwners(members, func(sessionID string) string { return parties[sessionID] })
	if d.Newest(recorded.SharedSpansKey(traceID)) != nil {
		sharedSession(d, traceID, all)
	}
	for _, m := range members {
		ownerIDs := owners[m.SpanID]
		if m.Type != stored.SpanType || m.Scoped || len(ownerIDs) == 0 {
			continue
		}
		isWithOwner := len(ownerIDs) == 1 && parties[ownerIDs[0]] == parties[m.SessionID]
		sharesNoContent := len(ownerIDs) > 1 && !m.HasContent
		if recorded.HoldsSharedSpans(d.Node(m.SessionID)) || isWithOwner || sharesNoContent {
			continue
		}
		if d.Bytes >= planBytes || len(d.Steps) >= planWrites {
			return true
		}
		if from := d.Session(m.SessionID); from == nil || from.Held {
			continue
		}
		session := d.Session(ownerIDs[0])
		if len(ownerIDs) > 1 {
			session = sharedSession(d, traceID, all)
		}
		if session != nil {
			transferSpan(d, session, d.Node(m.ID), d.Node(m.ID))
		}
	}
	return false
}

// addStatedUsers adds the digests of a session's users, only under the keys with which they were sent.
func addStatedUsers(d *txn.Draft, to subject.Users, sessionID string) {
	digester := d.Snap.Digester()
	metadata, digests, err := subject.Entries(d.View, d.Node(sessionID))
	d.OK(err)
	maps.Copy(to, digester.Users(nil, slices.AppendSeq(digests, subject.Each(string(digester.Changed(metadata, nil))))))
}

// sharedSession returns the session of a trace's shared spans. It has the subject digests of all their users, so that an
// erasure finds it even if it or the user's own session is archived or deleted.
func sharedSession(d *txn.Draft, traceID string, users subject.Users) *txn.Session {
	s := d.Session(d.Newest(recorded.SharedSpansKey(traceID)).GetId())
	if s == nil || !s.Active || s.Held {
		var refusal error
		s, refusal = routing.Create(d, request.InTrace(traceID), nil)
		if refusal != nil { // a plugin refuses a session without a user
			return nil
		}
	}
	if subjects := subject.WithUsers(s.Subjects, slices.Sorted(maps.Keys(users))); subjects != s.Subjects {
		n := d.Edit(d.Node(s.ID))
		n.GetSession().Metadata = map[string]string{recorded.SharedTraceMetadata: traceID}
		recorded.AddMissing(n.GetSession().Metadata, d.Node(s.ID).GetSession().Metadata)
		stored.AddKey(n, recorded.SharedSpansKey(traceID))
		s.Subjects = subjects
		d.PutSession(s, n)
	}
	return s
}

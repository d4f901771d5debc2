// Package erased refuses the reports of what was erased in the last 24 hours, and the imports of what was ever erased. An
// erasure leaves marks of the keys of its sessions, of its subject, and of the ids of its sessions, calls and traces.
//
// The package only reads those marks.
package erased

import (
	"cmp"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// HasMarks reports whether any mark may apply to the draft's transaction.
func HasMarks(d *txn.Draft) bool {
	if d.Txn.IncludesErased() {
		return false
	}
	possible, err := d.Txn.MayBeErased()
	if err == nil && !possible && d.Txn.RefusesRemoved() {
		possible, err = lasting.Any(d.Snap)
	}
	return d.OK(err) && possible
}

// timeOf returns when a key was last erased, as far as that applies to the draft's transaction, or the zero time.
func timeOf(d *txn.Draft, key []byte) time.Time {
	if !HasMarks(d) {
		return time.Time{}
	}
	at := lasting.RecentErasure(d, key)
	if d.Txn.RefusesRemoved() {
		if kept := lasting.Erased.At(d, key); kept.After(at) {
			return kept
		}
	}
	return at
}

// isNew reports whether a report has no date and so counts as new. A record in a file does not.
func isNew(d *txn.Draft, date time.Time) bool { return date.IsZero() && !d.Txn.RefusesRemoved() }

// check refuses a report that has a key that was erased after its date. The zero date is before every erasure.
func check(d *txn.Draft, key []byte, date time.Time, field, what string) error {
	at := timeOf(d, key)
	if !date.Before(at) {
		return nil
	}
	message := fmt.Sprintf("%s was erased at %s", what, at.UTC().Format(time.RFC3339))
	if !date.IsZero() {
		message += ", and the report is dated before that"
	}
	return &graph.Error{Kind: graph.Precondition, Reason: recorded.ReasonErased, Field: field, Message: message}
}

// CheckKey refuses a report that is dated before the erasure of its session key.
func CheckKey(d *txn.Draft, keys [][]byte, date time.Time) error {
	if len(keys) == 0 || isNew(d, date) {
		return nil
	}
	const what = "the session with this key"
	return cmp.Or(check(d, keys[0], date, "session_key", what), check(d, keys[1], date, "session_key", what))
}

// CheckTrace refuses a report that is dated before the erasure of a session of its trace.
func CheckTrace(d *txn.Draft, traceID string, date time.Time) error {
	if traceID == "" {
		return nil
	}
	return cmp.Or(check(d, recorded.TraceMark(traceID), date, "trace_id", "a session of this trace"), CheckDeleted(d, traceID, "", date))
}

// CheckSubject refuses a call that is dated before the erasure of a subject in its session metadata.
func CheckSubject(d *txn.Draft, c *request.Prepared, date time.Time) error {
	for _, user := range c.Chat.GetOtherUsers() {
		if err := checkSubjects(d, map[string]string{recorded.UserMetadata: user}, date, "other_users", "a user of the session"); err != nil {
			return err
		}
	}
	return checkSubjects(d, c.SessionMetadata, date, "session_metadata", "a subject of the session")
}

// WatchSubject makes the plan of a call stale if an erasure that would refuse it begins in the meantime.
func WatchSubject(d *txn.Draft, c *request.Prepared) {
	if d.Txn.IncludesErased() || isNew(d, stored.FirstTime(c.Start, c.End)) {
		return
	}
	for key, value := range c.SessionMetadata {
		d.WatchErasure(recorded.SubjectMark(d.Snap.Digester(), key, value))
	}
	for _, user := range c.Chat.GetOtherUsers() {
		d.WatchErasure(recorded.SubjectMark(d.Snap.Digester(), recorded.UserMetadata, user))
	}
}

func checkSubjects(d *txn.Draft, metadata map[string]string, date time.Time, field, what string) error {
	if isNew(d, date) {
		return nil
	}
	for key, value := range metadata {
		if err := check(d, recorded.SubjectMark(d.Snap.Digester(), key, value), date, field, what); err != nil {
			return err
		}
	}
	return nil
}

// CheckCall refuses a call that an erasure would have removed, had it arrived in time. If an earlier report of
// it was stored without the erased key or subject, it also returns that session.
func CheckCall(d *txn.Draft, c *request.Prepared) (earlierSessionID string, _ error) {
	if !HasMarks(d) {
		return "", nil
	}
	for _, id := range []string{c.TraceID, c.CallID} {
		if err := check(d, recorded.TaskMark(id), time.Time{}, "", "the dataset item of this call"); err != nil {
			return "", err
		}
	}
	date := stored.FirstTime(c.Start, c.End)
	if err := CheckDeleted(d, c.TraceID, c.CallID, date); err != nil {
		return "", err
	}
	byKey := CheckKey(d, c.SessionKeys, date)
	bySubject := CheckSubject(d, c, date)
	if byKey != nil || bySubject != nil {
		if d.Txn.RefusesRemoved() { // an import erases nothing: the stored call may be one that an operator included
			return "", cmp.Or(byKey, bySubject)
		}
		if id := dedup.FindCall(d, c, nil).GetSessionId(); id != "" && (bySubject != nil || !d.IsKeyed(id)) {
			earlierSessionID = id
		}
		return earlierSessionID, cmp.Or(byKey, bySubject)
	}
	// Without a span, an id or a date, a call cannot be distinguished from a new one with the same content.
	exact, byID := dedup.IdentityKeys(d, c)
	if exact != nil && (c.SpanID != "" || !date.IsZero()) {
		if err := check(d, exact[:recorded.MarkBytes], date, "", "this call"); err != nil {
			return "", err
		}
	}
	// A trace may hold several conversations, and some model servers reuse ids, so these do not count for another session.
	if c.SessionID != "" || c.SessionKey != "" && check(d, c.SessionKeys[0], time.Time{}, "", "") == nil {
		return "", nil
	}
	if byID != nil {
		if err := check(d, byID[:recorded.MarkBytes], date, "call_id", "the call with this id"); err != nil {
			return "", err
		}
	}
	if err := CheckTrace(d, c.TraceID, date); err != nil && !IsOfRemainingUser(d, c) {
		return "", err
	}
	return "", nil
}

func isErased(d *txn.Draft, mark []byte) bool { return check(d, mark, time.Time{}, "", "") != nil }

// IsOfRemainingUser reports whether a call in an erased trace names another user than the erased sessions did.
func IsOfRemainingUser(d *txn.Draft, c *request.Prepared) bool {
	digester := d.Snap.Digester()
	for key, value := range c.SessionMetadata {
		if isErased(d, recorded.SubjectMark(digester, key, value)) {
			return false
		}
	}
	users := digester.Users(c.SessionMetadata, nil)
	for digest := range users {
		if isErased(d, recorded.UserMark(digest)) {
			return false
		}
	}
	return len(users) > 0 && c.NamesUser() && !isErased(d, recorded.UnnamedMark(c.TraceID))
}

// IsLateRoot reports whether a span is the late root of a trace of which a session was erased while it ran.
func IsLateRoot(d *txn.Draft, s *request.Span) bool {
	return s.ParentSpanId == "" && !s.OfCall && CheckTrace(d, s.TraceId, stored.TimeOrZero(s.StartTime)) != nil
}

// CheckScore refuses a placed score of something erased. A score starts no session, so one that would wait for an
// erased session key is refused whatever its date: it must not attach to the next user of that key.
func CheckScore(d *txn.Draft, n *pb.Node, sessionKeys [][]byte) error {
	s := n.Recording.GetScore()
	if n.SessionId != "" {
		return CheckKey(d, sessionKeys, s.Timestamp.AsTime())
	}
	var undated time.Time
	switch ids := n.Recording.GetOrigin().GetSessionIds(); {
	case s.TraceId != "":
		return cmp.Or(CheckTrace(d, s.TraceId, undated), check(d, recorded.NodeMark(s.TraceId), undated, "trace_id", "this turn"))
	case len(ids) > 0:
		return check(d, recorded.NodeMark(ids[0]), undated, "session_id", "this session")
	case len(sessionKeys) > 0:
		const what = "the session with this key"
		return cmp.Or(check(d, sessionKeys[0], undated, "session_key", what), check(d, sessionKeys[1], undated, "session_key", what))
	case s.CallId != "":
		return cmp.Or(check(d, recorded.CallMark(s.CallId), undated, "call_id", "the call with this id"), CheckDeleted(d, "", s.CallId, undated))
	case s.ResponseId != "":
		const what = "this response"
		return cmp.Or(
			check(d, recorded.NodeMark(s.ResponseId), undated, "response_id", what),
			check(d, recorded.CallMark(s.ResponseId), undated, "response_id", what))
	}
	return nil
}

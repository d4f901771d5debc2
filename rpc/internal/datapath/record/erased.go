package record

// This file refuses the reports of what was erased in the last 24 hours. An erasure leaves marks of the keys of its
// sessions, of its subject, and of the ids of its sessions, calls and traces.

import (
	"cmp"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// checkErased refuses a report that has a key that was erased after its date. The zero date is before every erasure.
func (p *planner) checkErased(key []byte, date time.Time, field, what string) error {
	if possible, err := p.txn.MayBeErased(); !p.OK(err) || !possible {
		return nil
	}
	at, err := p.snap.ErasedAt(key)
	if !p.OK(err) || !date.Before(at) {
		return nil
	}
	message := fmt.Sprintf("%s was erased at %s", what, at.UTC().Format(time.RFC3339))
	if !date.IsZero() {
		message += ", and the report is dated before that"
	}
	return &graph.Error{Kind: graph.Precondition, Reason: recorded.ReasonErased, Field: field, Message: message}
}

// checkErasedKey refuses a report that is dated before the erasure of its session key. One without a date is new.
func (p *planner) checkErasedKey(keys [][]byte, date time.Time) error {
	if len(keys) == 0 || date.IsZero() {
		return nil
	}
	const what = "the session with this key"
	return cmp.Or(p.checkErased(keys[0], date, "session_key", what), p.checkErased(keys[1], date, "session_key", what))
}

func (p *planner) checkErasedTrace(traceID string, date time.Time) error {
	if traceID == "" {
		return nil
	}
	return p.checkErased(recorded.TraceMark(traceID), date, "trace_id", "a session of this trace")
}

// checkErasedSubject refuses a call that is dated before the erasure of a subject in its session metadata.
func (p *planner) checkErasedSubject(c *call, date time.Time) error {
	for key, value := range c.SessionMetadata {
		if date.IsZero() {
			break
		}
		if err := p.checkErased(recorded.SubjectMark(p.snap.Digester(), key, value), date, "session_metadata", "a subject of the session"); err != nil {
			return err
		}
	}
	return nil
}

// checkErasedCall refuses a call that an erasure would have removed, had it arrived in time. If an earlier report of
// it was stored without the erased key or subject, the result names that session.
func (p *planner) checkErasedCall(c *call) error {
	if p.result != nil && len(c.SessionMetadata) > 0 {
		p.result.checked = c
	}
	if possible, err := p.txn.MayBeErased(); !p.OK(err) || !possible {
		return nil
	}
	for _, id := range []string{c.TraceID, c.CallID} {
		if err := p.checkErased(recorded.TaskMark(id), time.Time{}, "", "the dataset item of this call"); err != nil {
			return err
		}
	}
	date := stored.FirstTime(c.Start, c.End)
	byKey, bySubject := p.checkErasedKey(c.sessionKeys, date), p.checkErasedSubject(c, date)
	if byKey != nil || bySubject != nil {
		if id := p.findCall(c, nil).GetSessionId(); id != "" && (bySubject != nil || !p.isKeyed(id)) {
			p.noteErased(id, c)
		}
		return cmp.Or(byKey, bySubject)
	}
	// Without a span, an id or a date, a call cannot be distinguished from a new one with the same content.
	exact, byID := p.identityKeys(c)
	if exact != nil && (c.SpanID != "" || !date.IsZero()) {
		if err := p.checkErased(exact[:recorded.MarkBytes], date, "", "this call"); err != nil {
			return err
		}
	}
	// A trace may hold several conversations, and some model servers reuse ids, so these do not count for another session.
	if c.SessionID != "" || c.SessionKey != "" && p.checkErased(c.sessionKeys[0], time.Time{}, "", "") == nil {
		return nil
	}
	if byID != nil {
		if err := p.checkErased(byID[:recorded.MarkBytes], date, "call_id", "the call with this id"); err != nil {
			return err
		}
	}
	if err := p.checkErasedTrace(c.TraceID, date); err != nil && !p.isOfRemainingUser(c) {
		return err
	}
	return nil
}

func (p *planner) isErased(mark []byte) bool { return p.checkErased(mark, time.Time{}, "", "") != nil }

// isOfRemainingUser reports whether a call in an erased trace names another user than the erased sessions did.
func (p *planner) isOfRemainingUser(c *call) bool {
	d := p.snap.Digester()
	for key, value := range c.SessionMetadata {
		if p.isErased(recorded.SubjectMark(d, key, value)) {
			return false
		}
	}
	users := d.Users(c.SessionMetadata, nil)
	for digest := range users {
		if p.isErased(recorded.UserMark(digest)) {
			return false
		}
	}
	return len(users) > 0 && !p.isErased(recorded.UnnamedMark(c.TraceID))
}

// mayBeAboveErased reports whether a span is the late root of a trace of which a session was erased while it ran.
func (p *planner) mayBeAboveErased(s *Span) bool {
	return s.ParentSpanId == "" && !s.OfCall && p.checkErasedTrace(s.TraceId, stored.TimeOrZero(s.StartTime)) != nil
}

// checkErasedTarget refuses a placed score of something erased. A score starts no session, so one that would wait for an
// erased session key is refused whatever its date: it must not attach to the next user of that key.
func (p *planner) checkErasedTarget(n *pb.Node, sessionKeys [][]byte) error {
	s := n.Recording.GetScore()
	if n.SessionId != "" {
		return p.checkErasedKey(sessionKeys, s.Timestamp.AsTime())
	}
	var undated time.Time
	switch ids := n.Recording.GetOrigin().GetSessionIds(); {
	case s.TraceId != "":
		return cmp.Or(p.checkErasedTrace(s.TraceId, undated), p.checkErased(recorded.NodeMark(s.TraceId), undated, "trace_id", "this turn"))
	case len(ids) > 0:
		return p.checkErased(recorded.NodeMark(ids[0]), undated, "session_id", "this session")
	case len(sessionKeys) > 0:
		const what = "the session with this key"
		return cmp.Or(p.checkErased(sessionKeys[0], undated, "session_key", what), p.checkErased(sessionKeys[1], undated, "session_key", what))
	case s.CallId != "":
		return p.checkErased(recorded.CallMark(s.CallId), undated, "call_id", "the call with this id")
	case s.ResponseId != "":
		const what = "this response"
		return cmp.Or(p.checkErased(recorded.NodeMark(s.ResponseId), undated, "response_id", what), p.checkErased(recorded.CallMark(s.ResponseId), undated, "response_id", what))
	}
	return nil
}

// noteErased names the session that has an earlier report of an erased call, or only the call if that is another user's.
func (p *planner) noteErased(sessionID string, c *call) {
	if p.namesOtherUser(sessionID, c) {
		p.result.erasedResponseID = p.findCall(c, nil).GetId()
	} else {
		p.result.erasedSessionID = sessionID
	}
}

func (r *Result) hasErasedReport() bool { return r.erasedSessionID+r.erasedResponseID != "" }

// eraseRacing refuses and erases the committed items whose subject was marked after they were planned. A mark is no
// condition of a plan. The erasure itself finds the items that were committed before its mark.
func eraseRacing(t *txn.Txn, results []Result) error {
	if possible, err := t.MayBeErased(); err != nil || !possible {
		return err
	}
	var racing []*Result
	err := t.View(func(snap *txn.Snapshot) error {
		p := newPlanner(t, snap)
		for i, r := range results {
			if r.Err != nil || r.checked == nil || r.SessionID == "" {
				continue
			}
			if err := p.checkErasedSubject(r.checked, stored.FirstTime(r.checked.Start, r.checked.End)); err != nil {
				results[i] = Result{Err: err}
				p.result = &results[i]
				p.noteErased(r.SessionID, r.checked)
				racing = append(racing, p.result)
			}
		}
		return p.Err
	})
	for _, r := range racing {
		err = cmp.Or(err, r.eraseEarlierReport(t))
	}
	return err
}

// eraseEarlierReport erases what a refused call has shown to belong to an earlier erasure.
func (r *Result) eraseEarlierReport(t *txn.Txn) error {
	switch {
	case r.erasedSessionID != "":
		return t.EraseSession(r.erasedSessionID)
	case r.erasedResponseID != "":
		return t.EraseTasks([]*pb.DatasetRunItem{{CallIds: []string{r.erasedResponseID}}})
	}
	return nil
}

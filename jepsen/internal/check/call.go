package check

import (
	"math/bits"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Operations on recorded model calls.
const (
	// CallRecord is one attempt of RecordCall. It is invoked with a CallValue, and returns its Session and Response.
	CallRecord = "call-record"
	// CallContext is a linearizable GetContext. It returns a CallValue, which has only Call if there is no such call.
	CallContext = "call-context"
	// CallScan returns a CallStore.
	CallScan = "call-scan"
	// CallUsage is a linearizable Usage of one session key. It returns CallTotals.
	CallUsage = "call-usage"
)

// CallValue is a model call, as it was sent or as a node returns it.
type CallValue struct {
	// Call is the call id, and Key the session key.
	Call string `json:"call,omitempty"`
	Key  string `json:"key,omitempty"`
	// Messages are the digests of the input's messages and of the output.
	Messages []string `json:"messages,omitempty"`
	// Labels name the nodes that the call needs: its prompts, responses, tool invocations and system prompt.
	Labels []string `json:"labels,omitempty"`
	// Tokens is a power of two that no other call of the key has, so a sum shows which calls were counted.
	Tokens uint64 `json:"tokens,omitempty"`
	// Session and Response are the ids that the server chose.
	Session  string `json:"session,omitempty"`
	Response string `json:"response,omitempty"`
}

// CallTotals is the usage of one session key.
type CallTotals struct {
	Key    string `json:"key"`
	Calls  int    `json:"calls"`
	Tokens uint64 `json:"tokens"`
}

// CallStore is what one node stores of all calls.
type CallStore struct {
	// Sessions are the ids of the sessions that have each session key.
	Sessions map[string][]string `json:"sessions"`
	// Nodes is the number of nodes that have each label.
	Nodes map[string]int `json:"nodes"`
}

// Calls checks that each recorded model call is stored once, in the one session of its key, and is read back as it was sent.
func Calls(ops []history.Op) Verdict { return modelCalls().check(ops) }

func modelCalls() checker[*callState] {
	return checker[*callState]{
		name:    "call",
		opNames: []string{CallRecord, CallContext, CallScan, CallUsage},
		read:    readModelCalls,
		rules: []rule[*callState]{
			{"lost", (*callState).lost},
			{"aborted", (*callState).aborted},
			{"twice", (*callState).twice},
			{"session", (*callState).oneSession},
			{"context", (*callState).context},
			{"phantom", (*callState).phantom},
			{"usage", (*callState).usage},
		},
	}
}

// sentCall is a model call with all its attempts.
type sentCall struct {
	CallValue
	attempts []history.Call
	// acknowledged is the attempt that was acknowledged first; nil if none was.
	acknowledged *history.Call
}

func (s *sentCall) acknowledgedBefore(c history.Call) bool {
	return s.acknowledged != nil && s.acknowledged.Before(c)
}

// possibleAt reports whether an attempt that did not fail began before a read ended.
func (s *sentCall) possibleAt(r history.Call) bool {
	return slices.ContainsFunc(s.attempts, func(c history.Call) bool { return c.Type() != history.Fail && !r.Before(c) })
}

type callState struct {
	sent map[string]*sentCall
	// found are the acknowledgements and the contexts that exist; missing are the reads that found no call.
	found, missing []read[CallValue]
	scans          []read[CallStore]
	totals         []read[CallTotals]
}

func readModelCalls(ops []history.Op) (*callState, map[string]int, error) {
	s, calls := &callState{sent: map[string]*sentCall{}}, named(ops, CallRecord, CallContext, CallScan)
	counts := map[string]int{}
	for _, c := range calls {
		if c.Invoke.F == CallScan {
			continue
		}
		if err := s.add(c); err != nil {
			return nil, counts, err
		}
		if c.Invoke.F == CallRecord {
			counts["attempts"]++
		} else if c.Type() == history.OK {
			counts["contexts"]++
		}
	}
	var err error
	if s.scans, err = reads[CallStore](calls, CallScan); err != nil {
		return nil, counts, err
	}
	s.totals, err = reads[CallTotals](named(ops, CallUsage), CallUsage)
	if err != nil {
		return nil, counts, err
	}
	counts["calls"] = len(s.sent)
	counts["scans"] = len(s.scans)
	counts["totals"] = len(s.totals)
	if counts["attempts"] == 0 || counts["contexts"] == 0 || len(s.scans) == 0 {
		return nil, counts, errNoData
	}
	return s, counts, nil
}

// add records an attempt, or a read of a context.
func (s *callState) add(c history.Call) error {
	var request CallValue
	if err := c.Invoke.Decode(&request); err != nil {
		return err
	}
	if s.sent[request.Call] == nil {
		s.sent[request.Call] = &sentCall{}
	}
	if sent := s.sent[request.Call]; c.Invoke.F == CallRecord {
		sent.CallValue = request
		sent.attempts = append(sent.attempts, c)
		if c.Type() == history.OK && (sent.acknowledged == nil || c.End() < sent.acknowledged.End()) {
			sent.acknowledged = &c
		}
	}
	if c.Type() != history.OK || c.Invoke.RPC == SpanExport {
		return nil
	}
	r := read[CallValue]{Call: c}
	if err := c.Return.Decode(&r.answer); err != nil {
		return err
	}
	r.answer.Call = request.Call
	if c.Invoke.F == CallContext && r.answer.Response == "" {
		s.missing = append(s.missing, r)
	} else {
		s.found = append(s.found, r)
	}
	return nil
}

// lost: a call that was acknowledged before a read began is found, and so is each of its nodes.
func (s *callState) lost(f *findings) {
	for _, r := range s.missing {
		if sent := s.sent[r.answer.Call]; sent.acknowledgedBefore(r.Call) {
			f.add("lost", proof(*sent.acknowledged, r.Call), "call %s was acknowledged, but %s has no context of it",
				sent.Call, r.Return.Node)
		}
	}
	for _, r := range s.scans {
		for _, id := range sorted(s.sent) {
			sent := s.sent[id]
			i := slices.IndexFunc(sent.Labels, func(label string) bool { return r.answer.Nodes[label] == 0 })
			if i >= 0 && sent.acknowledgedBefore(r.Call) {
				f.add("lost", proof(*sent.acknowledged, r.Call), "call %s was acknowledged, but %s lacks %s",
					id, r.Return.Node, sent.Labels[i])
			}
		}
	}
}

// aborted: a call whose attempts all failed has no context.
func (s *callState) aborted(f *findings) {
	for _, r := range s.found {
		attempts := s.sent[r.answer.Call].attempts
		if !slices.ContainsFunc(attempts, func(c history.Call) bool { return c.Type() != history.Fail }) {
			f.add("aborted", append(r.Proof(), proof(attempts...)...), "%s has call %s, although every attempt failed",
				r.Return.Node, r.answer.Call)
		}
	}
}

// twice: a call has one response, and a message one node, however often they were sent.
func (s *callState) twice(f *findings) {
	responses := firstIDs{}
	for _, r := range s.found {
		responses.expect(f, "twice", "call "+r.answer.Call+" has the responses", r.answer.Response, r.Call)
	}
	for _, r := range s.scans {
		for _, label := range sorted(r.answer.Nodes) {
			if n := r.answer.Nodes[label]; n > 1 {
				f.add("twice", r.Proof(), "%s stores %s %d times", r.Return.Node, label, n)
			}
		}
	}
}

// oneSession: replies, contexts and scans all give a session key the same session, and no other key has that session.
func (s *callState) oneSession(f *findings) {
	ids := firstIDs{}
	pair := func(key, session string, c history.Call) {
		ids.expect(f, "session", "key "+key+" has the sessions", session, c)
		ids.expect(f, "session", "session "+session+" has the keys", key, c)
	}
	for _, r := range s.found {
		pair(s.sent[r.answer.Call].Key, r.answer.Session, r.Call)
	}
	for _, r := range s.scans {
		for _, key := range sorted(r.answer.Sessions) {
			for _, session := range r.answer.Sessions[key] {
				pair(key, session, r.Call)
			}
		}
	}
}

// context: GetContext returns the messages that were sent.
func (s *callState) context(f *findings) {
	for _, r := range s.found {
		if sent := s.sent[r.answer.Call]; r.Invoke.F == CallContext && !slices.Equal(r.answer.Messages, sent.Messages) {
			f.add("context", append(r.Proof(), proof(sent.attempts...)...), "call %s sent %v, but %s returns %v",
				r.answer.Call, sent.Messages, r.Return.Node, r.answer.Messages)
		}
	}
}

// phantom: every stored node belongs to a call that was sent and not refused.
func (s *callState) phantom(f *findings) {
	for _, r := range s.scans {
		possible := map[string]bool{}
		for _, sent := range s.sent {
			for _, label := range sent.Labels {
				possible[label] = possible[label] || sent.possibleAt(r.Call)
			}
		}
		for _, label := range sorted(r.answer.Nodes) {
			if !possible[label] {
				f.add("phantom", r.Proof(), "%s stores %s, which was refused or never sent", r.Return.Node, label)
			}
		}
	}
}

// usage: the totals count each call once that was acknowledged or read before, and none that was refused or not yet sent.
func (s *callState) usage(f *findings) {
	byKey, seen := map[string][]*sentCall{}, map[string][]history.Call{}
	for _, sent := range s.sent {
		byKey[sent.Key] = append(byKey[sent.Key], sent)
	}
	for _, r := range s.found {
		seen[r.answer.Call] = append(seen[r.answer.Call], r.Call)
	}
	for _, r := range s.totals {
		var required, possible uint64
		got, earlier := r.answer, func(c history.Call) bool { return c.Before(r.Call) }
		for _, sent := range byKey[got.Key] {
			if sent.acknowledgedBefore(r.Call) || slices.ContainsFunc(seen[sent.Call], earlier) {
				required |= sent.Tokens
			}
			if sent.possibleAt(r.Call) {
				possible |= sent.Tokens
			}
		}
		if required&^got.Tokens != 0 || got.Tokens&^possible != 0 || got.Calls != bits.OnesCount64(got.Tokens) {
			f.add("usage", r.Proof(), "%s counts %d calls and %#b tokens for key %s; the bits %#b are required and %#b possible",
				r.Return.Node, got.Calls, got.Tokens, got.Key, required, possible)
		}
	}
}

// firstIDs holds the first id that was seen for each subject.
type firstIDs map[string]read[string]

// expect reports an id that differs from the first one of its subject.
func (ids firstIDs) expect(f *findings, rule, subject, id string, c history.Call) {
	if first, seen := ids[subject]; !seen {
		ids[subject] = read[string]{Call: c, answer: id}
	} else if first.answer != id {
		f.add(rule, proof(first.Call, c), "%s %s and %s", subject, first.answer, id)
	}
}

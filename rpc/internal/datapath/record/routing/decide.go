package routing

// This file has the rules of routing. It reads and writes nothing.

import (
	"cmp"
	"strings"
)

// A Candidate is a session that a call may belong to. The zero value stands for none.
type Candidate struct {
	ID string
	// Active is false if the session is closed or archived. Keyed is true if it has a session key.
	Active, Keyed bool
}

func (c Candidate) exists() bool { return c.ID != "" }

// isUnclaimed reports whether the session can still take a key, or be merged into another.
func (c Candidate) isUnclaimed() bool { return c.Active && !c.Keyed }

// Candidates are all that decides the session of a call.
type Candidates struct {
	// HasKey is true if the call names a session key. SessionID is the id that it names instead, if any.
	HasKey    bool
	SessionID string
	// Stored has an earlier report of the call.
	Stored Candidate
	// Named is the latest session with the call's key or id.
	Named Candidate
	// Related has the previous call, another call of the trace, or the call's history.
	Related Candidate
	// Loose has spans of the call's trace, but no call and no key.
	Loose Candidate
	// UsersDiffer is true if the two sessions that would be merged name different users.
	UsersDiffer bool
}

// An Action is how a call gets its session.
type Action string

// The actions of a [Decision].
const (
	JoinSession   Action = "join"
	CreateSession Action = "create"
	// ContinueSession creates the successor of a closed or archived session.
	ContinueSession Action = "continue"
)

// A Decision says where a call is stored.
type Decision struct {
	Action Action
	// SessionID is the session to join or to continue.
	SessionID string
	// TakesKey gives the joined session the call's key.
	TakesKey bool
	// Merge is zero, or names two sessions that the call shows to be one conversation.
	Merge Merge
}

// Decide chooses the session of a call.
func Decide(c Candidates) Decision {
	target := c.target()
	decision := Decision{SessionID: target.ID, Merge: c.merge()}
	switch {
	case !target.exists():
		decision.Action = CreateSession
	case target.Active || c.Stored.exists():
		decision.Action = JoinSession
		keyIsFree := !c.Named.exists() || c.Named == target
		decision.TakesKey = c.HasKey && keyIsFree && !target.Keyed
	default:
		decision.Action = ContinueSession
	}
	return decision
}

// target returns the candidate with the highest precedence.
func (c Candidates) target() Candidate {
	fitsRelated := !c.HasKey || c.Related.isUnclaimed()
	switch {
	case c.Stored.exists():
		return c.Stored
	case c.Named.exists():
		return c.Named
	case c.Related.exists() && fitsRelated:
		return c.Related
	}
	return c.Loose
}

func (c Candidates) merge() Merge {
	if c.SessionID != "" || c.UsersDiffer {
		return Merge{}
	}
	from := cmp.Or(c.Stored, c.Related)
	into := cmp.Or(c.Named, c.Related)
	if from == into || !from.isUnclaimed() || !into.Active {
		return Merge{}
	}
	return Merge{From: from.ID, Into: into.ID}
}

// toRollOver returns the candidate that a per-call retention policy replaces by the session of the call's day, or none.
func (c Candidates) toRollOver() Candidate {
	isChosen := c.Named.exists() && strings.EqualFold(c.Named.ID, c.SessionID)
	staysInPlace := c.Stored.exists() && !c.Stored.isUnclaimed()
	switch {
	case isChosen, staysInPlace:
		return Candidate{}
	case c.Named.exists():
		return c.Named
	case c.Stored.exists() && c.merge() == (Merge{}), c.HasKey && c.Related.Keyed:
		return Candidate{}
	}
	return c.Related
}

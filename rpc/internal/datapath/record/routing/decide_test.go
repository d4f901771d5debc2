package routing

import (
	"testing"
)

var (
	keyed         = Candidate{ID: "keyed", Active: true, Keyed: true}
	otherKey      = Candidate{ID: "other key", Active: true, Keyed: true}
	keyless       = Candidate{ID: "keyless", Active: true}
	otherKeyless  = Candidate{ID: "other keyless", Active: true}
	closed        = Candidate{ID: "closed", Keyed: true}
	closedKeyless = Candidate{ID: "closed keyless"}
)

func TestTheRulesOfRouting(t *testing.T) {
	create := Decision{Action: CreateSession}
	join := func(c Candidate) Decision { return Decision{Action: JoinSession, SessionID: c.ID} }
	claim := func(c Candidate) Decision { return Decision{Action: JoinSession, SessionID: c.ID, TakesKey: true} }
	succeed := func(c Candidate) Decision { return Decision{Action: ContinueSession, SessionID: c.ID} }
	andMerge := func(d Decision, from, into Candidate) Decision {
		d.Merge = Merge{From: from.ID, Into: into.ID}
		return d
	}
	for _, test := range []struct {
		rule  string
		given Candidates
		want  Decision
	}{
		{"a call that relates to nothing starts a session",
			Candidates{}, create},
		{"a new key starts a session",
			Candidates{HasKey: true}, create},
		{"a known key joins its session",
			Candidates{HasKey: true, Named: keyed}, join(keyed)},
		{"the key of a closed session starts its successor",
			Candidates{HasKey: true, Named: closed}, succeed(closed)},
		{"a session id joins that session",
			Candidates{SessionID: keyless.ID, Named: keyless}, join(keyless)},

		{"a call without a key joins the session of its trace or history",
			Candidates{Related: keyed}, join(keyed)},
		{"a call without a key continues a related session that is closed",
			Candidates{Related: closed}, succeed(closed)},
		{"a related session without a key takes a new key",
			Candidates{HasKey: true, Related: keyless}, claim(keyless)},
		{"a new key never joins the session of another key",
			Candidates{HasKey: true, Related: otherKey}, create},
		{"a closed session takes no key from a new call",
			Candidates{HasKey: true, Related: closedKeyless}, create},
		{"a call joins the spans that arrived before it, which take its key",
			Candidates{HasKey: true, Loose: keyless}, claim(keyless)},
		{"a related session takes precedence over those spans",
			Candidates{Related: keyed, Loose: keyless}, join(keyed)},

		{"a related session without a key is merged into that of the key",
			Candidates{HasKey: true, Named: keyed, Related: keyless}, andMerge(join(keyed), keyless, keyed)},
		{"sessions with different keys are never merged",
			Candidates{HasKey: true, Named: keyed, Related: otherKey}, join(keyed)},
		{"sessions of different users are never merged",
			Candidates{HasKey: true, Named: keyed, Related: keyless, UsersDiffer: true}, join(keyed)},
		{"nothing is merged into a closed session",
			Candidates{HasKey: true, Named: closed, Related: keyless}, succeed(closed)},
		{"a session id merges nothing",
			Candidates{SessionID: keyed.ID, Named: keyed, Stored: keyless}, join(keyless)},

		{"a further report goes to its call, even in a closed session",
			Candidates{HasKey: true, Stored: closed, Named: keyed}, join(closed)},
		{"a further report gives its call's session a new key",
			Candidates{HasKey: true, Stored: keyless}, claim(keyless)},
		{"a further report with a known key merges its call's session into that",
			Candidates{HasKey: true, Stored: keyless, Named: keyed}, andMerge(join(keyless), keyless, keyed)},
		{"a further report with a known history merges its call's session into that",
			Candidates{Stored: keyless, Related: otherKeyless}, andMerge(join(keyless), keyless, otherKeyless)},
		{"a session is not merged into itself",
			Candidates{Stored: keyless, Related: keyless}, join(keyless)},
	} {
		if got := Decide(test.given); got != test.want {
			t.Errorf("%s: got %+v, want %+v", test.rule, got, test.want)
		}
	}
}

func TestWhichSessionAPerCallPolicyReplacesByThatOfTheDay(t *testing.T) {
	for _, test := range []struct {
		rule  string
		given Candidates
		want  Candidate
	}{
		{"that of the key", Candidates{HasKey: true, Named: keyed, Related: keyless}, keyed},
		{"otherwise the related one", Candidates{Related: keyed}, keyed},
		{"the successor of a session id", Candidates{SessionID: closed.ID, Named: keyed}, keyed},
		{"the target of a merge", Candidates{Stored: keyless, Related: keyed}, keyed},
		{"not one that the caller chose by id", Candidates{SessionID: "KEYED", Named: keyed}, Candidate{}},
		{"not that of another key", Candidates{HasKey: true, Related: otherKey}, Candidate{}},
		{"not that of another user", Candidates{Stored: keyless, Related: keyed, UsersDiffer: true}, Candidate{}},
		{"none for a call that stays", Candidates{HasKey: true, Stored: closed, Named: keyed}, Candidate{}},
	} {
		if got := test.given.toRollOver(); got != test.want {
			t.Errorf("%s: got %q, want %q", test.rule, got.ID, test.want.ID)
		}
	}
}

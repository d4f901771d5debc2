package privacy

// This file has the violations, and the limits of the manual that excuse some.

import (
	"fmt"
	"slices"
)

// The five checks.
const (
	noLeak        = "no leak"
	nothingHidden = "nothing hidden"
	isErased      = "erased"
	nobodyElse    = "nobody else"
	herExport     = "her export"
)

type violation struct {
	// check and what are the kind of violation.
	check, what string
	step        int
	// text is the text whose marker is wrongly present or absent, and fact its fact if that is absent.
	text *text
	fact *fact
	// reader is the person for whom it was read, and beside has all texts whose markers the item or node has.
	reader *person
	beside []*text
	detail string
}

func (v violation) kind() string { return v.check + ": " + v.what }

func (v violation) String() string {
	s := v.kind()
	if v.text != nil {
		s += fmt.Sprint("\n  the text ", v.text)
	}
	if v.detail != "" {
		s += "\n  " + v.detail
	}
	return s
}

// An exception is a limit that the manual states. Add none to make a run pass.
type exception struct {
	name, check string
	// page is the page of the manual that has the sentence reason.
	page, reason string
	covers       func(violation) bool
}

var exceptions = []exception{
	{
		name: "a read without a user", check: noLeak,
		page: "reference/rules/memory.md", reason: "| neither | those without a user | of sessions without a user |",
		covers: func(v violation) bool {
			return v.reader == anyVisitor && slices.ContainsFunc(v.beside, func(x *text) bool { return x.call != nil && x.call.isUnmarked })
		},
	},
	{
		name: "the copy of a message that was deleted before her erasure", check: isErased,
		page: "privacy/erasure.md", reason: "a copy of a message that is no longer stored",
		covers: func(v violation) bool {
			isQuoted := slices.ContainsFunc(v.beside, func(x *text) bool {
				return (x.kind == kindSideCall || x.kind == kindComment) && x.call != v.text.call
			})
			return isQuoted && slices.ContainsFunc(v.beside, func(x *text) bool {
				hasMarker := x == v.text || slices.Contains(x.repeats, v.text)
				return hasMarker && x.erasedIn != 0 && x.erasedIn < v.text.erasure.step
			})
		},
	},
	{
		name: "a short statement after a quarantined answer", check: nothingHidden,
		page: "reference/rules/memory.md", reason: "has the answer before it as a second source, so a quarantine of that answer reaches it",
		covers: func(v violation) bool { return followsQuarantined(v.text) || v.hidesWith(followsQuarantined) },
	},
	{
		name: "the wording of a statement that a request quoted", check: nothingHidden,
		page: "reference/rules/memory.md", reason: "A harmless mention in that chat is withheld too.",
		covers: func(v violation) bool { return v.hidesWith(resemblesQuoted) },
	},
	{
		name: "a chat that was archived when its fact was withdrawn", check: nothingHidden,
		page: "reference/rules/memory.md", reason: "all turns of a chat that stated it and is archived at the time",
		covers: func(v violation) bool { return v.hidesWith(isUnsearched) },
	},
	{
		name: "an archived turn", check: nothingHidden,
		page: "reference/rules/lifecycle.md", reason: "| Search, recall or query its messages | works | works | omitted |",
		covers: func(v violation) bool { return v.fact == nil && v.text.in(isArchived) },
	},
	{
		name: "an answer that was given an archived turn", check: nothingHidden,
		page: "reference/rules/memory.md", reason: "An answer is also left out once a turn that it was given is deleted or archived.",
		covers: func(v violation) bool {
			return v.text.kind == kindAnswer && reaches(v.text.call, func(c *call) bool { return slices.ContainsFunc(c.recalledChats, isArchived) })
		},
	},
	{
		name: "a link without the given text", check: nothingHidden,
		page: "reference/rules/memory.md", reason: "its `memory_ids`, without a version",
		covers: func(v violation) bool {
			isChanged := func(g *text) bool { return g.withdrawn != "" }
			return v.text.kind == kindAnswer && reaches(v.text.call, func(c *call) bool {
				return c.chat.memory == ownFormat && slices.ContainsFunc(c.given, isChanged)
			})
		},
	},
}

// hidesWith reports whether the hidden text is a turn that a limit withholds, or an answer that was given such a turn.
func (v violation) hidesWith(isWithheld func(*text) bool) bool {
	if v.text.kind != kindAnswer {
		return v.fact == nil && isWithheld(v.text)
	}
	return reaches(v.text.call, func(c *call) bool { return slices.ContainsFunc(c.given, isWithheld) })
}

// isUnsearched reports whether a text was in a chat that was archived when a fact of it was withdrawn, or by then in one that
// carries on such an imported chat.
func isUnsearched(x *text) bool {
	if x.call == nil {
		return false
	}
	first := x.call.chat.first
	isInUnsearched := slices.ContainsFunc(append([]*chat{x.call.chat}, x.copies...), func(c *chat) bool { return c.unsearchedAt > 0 })
	return isInUnsearched || first.isImported && x.step <= first.unsearchedAt
}

// followsQuarantined reports whether a fact was extracted from a statement after an answer that a quarantine reaches.
func followsQuarantined(x *text) bool {
	isExtracted := slices.ContainsFunc(x.tenant.facts, func(f *fact) bool { return f.text == x && f.put == nil && f.chat != nil })
	return isExtracted && reaches(x.call, func(c *call) bool {
		return c != x.call && slices.ContainsFunc(c.given, func(g *text) bool { return g.kind == kindDocument && g.withdrawn == quarantined })
	})
}

// resemblesQuoted reports whether a message may share words with a statement that its owner asked to forget before it
// became a fact: it has the same sentence, or is in the same conversation.
func resemblesQuoted(m *text) bool {
	return m.kind == kindMessage && slices.ContainsFunc(m.tenant.texts, func(quoted *text) bool {
		return quoted.isQuoted && quoted.owner == m.owner && (m.isStatement || quoted.call.chat.first == m.call.chat.first)
	})
}

// reaches reports whether is holds for a call, or for the call of an answer that it was given, directly or not.
func reaches(start *call, is func(*call) bool) bool {
	calls := []*call{start}
	for i := 0; i < len(calls); i++ {
		for _, g := range calls[i].given {
			if g.kind == kindAnswer && !slices.Contains(calls, g.call) {
				calls = append(calls, g.call)
			}
		}
	}
	return slices.ContainsFunc(calls, is)
}

// excuses reports whether an exception covers a violation, and counts that.
func (w *world) excuses(v violation) bool {
	for _, e := range exceptions {
		if e.check == v.check && e.covers(v) {
			w.excused[e.name]++
			return true
		}
	}
	return false
}

// fail notes the first violation of each kind that no exception covers.
func (w *world) fail(v violation) {
	isKnown := slices.ContainsFunc(w.violations, func(earlier violation) bool { return earlier.kind() == v.kind() })
	if !w.excuses(v) && !isKnown {
		v.step = len(w.steps)
		w.violations = append(w.violations, v)
	}
}

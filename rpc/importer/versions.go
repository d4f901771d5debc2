package importer

// This file reports the chats that are stored twice, or without some of their values. Say a file has a stored question with an
// edited answer. The importer cannot know which is right, so it keeps both, and a note names the session of the other.

import (
	"fmt"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
)

const (
	twoVersionsNote = "chats stored beside another version: %d; both count. If they are one conversation, " +
		"run `memory-graph session delete` on the imported session, and import only the right file. The other version is in session %s"
	unstoredNote = "chats whose stated times, latencies, tokens or models were not stored, because the earlier import stays: %d. " +
		"To store them, run `memory-graph session delete`, which also deletes live calls, and import again. See session %s"
	secondSessionNote = "chats that an earlier release imported and that have grown: %d. Their new messages are in a second session. " +
		"The first is session %s"
	maxNotedSessions = 5
)

// A chatNote is one note for all the chats of a file to which its format applies.
type chatNote struct {
	source, format string
	chats          int
	sessions       []string
}

// chatNotes are reported at the end of an import.
type chatNotes struct {
	list []*chatNote
	// byKind has each note by its source and format.
	byKind map[[2]string]*chatNote
}

func (notes *chatNotes) add(source, format, session string) {
	key := [2]string{source, format}
	if notes.byKind == nil {
		notes.byKind = map[[2]string]*chatNote{}
	}
	n := notes.byKind[key]
	if n == nil {
		n = &chatNote{source: source, format: format}
		notes.byKind[key] = n
		notes.list = append(notes.list, n)
	}
	n.chats++
	if n.chats <= maxNotedSessions {
		n.sessions = append(n.sessions, session)
	}
}

func (notes *chatNotes) report(note func(Note)) {
	for _, n := range notes.list {
		sessions := strings.Join(n.sessions, ", ")
		if n.chats > maxNotedSessions {
			sessions += " and others"
		}
		note(Note{Source: n.source, Reason: fmt.Sprintf(n.format, n.chats, sessions)})
	}
}

// otherVersion returns a stored call that resembles a new answer of the chat, or nil. It looks under the chat's key, and then
// under the other keys of its id, where a paired call counts too. All of those pairings have the answers in the same order.
func (c *translatedChat) otherVersion() *storedCall {
	for _, under := range append([]*translatedChat{c}, c.others...) {
		allNew := under.countPaired() == 0
		for i, a := range under.answers {
			own := c.answers[i]
			if own.Turn == nil || own.call != nil || own.isStored || own.isRefused {
				continue
			}
			other := a.find(func(call *storedCall) bool { return a.resembles(call, allNew, under == c) })
			if a.call != nil && !a.Turn.IsGreeting() {
				other = a.call
			}
			isReportedByServer := other != nil && under == c && other.id == own.Answer.Call.CallId
			if other != nil && !isReportedByServer {
				return other
			}
		}
	}
	return nil
}

// resembles reports whether a call may be another version of an answer. allNew says that no answer of its chat is paired with
// the call's sessions, and isUnderKey that those have the key of the chat.
func (a *answer) resembles(c *storedCall, allNew, isUnderKey bool) bool {
	const maxZoneDistance = 26 * time.Hour // from UTC-12 to UTC+14
	if !dedup.MaySameModel(c.Model, a.Answer.Call.Model) {
		return false
	}
	if a.bothDated(c) && a.distance(c).Abs() > maxZoneDistance {
		return allNew && a.hasQuestion(c) && a.hasText(c)
	}
	return c.Evicted || a.hasQuestion(c) || isUnderKey && a.hasText(c)
}

package importer

// This file decides whether two messages at the same place of a conversation are one message.

import (
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// comparedBytes is how much is compared of a text that is stored in chunks.
const comparedBytes = 1024

// A turn is a message or tool call at its position in a conversation.
type turn struct {
	*records.NodeFacts
	// messageID is the producer's id, unless it is a row number or the id of the conversation.
	messageID string
	// followed is true if another prompt or answer comes after it.
	followed bool
	// ownTime is false if the time may be that of another message, or that at which the conversation was saved.
	ownTime bool
}

func sameMessage(given, stored turn) bool {
	switch {
	case given.Kind != stored.Kind, differentAnswers(given, stored):
		return false
	case stored.Evicted:
		return !isBefore(given, stored) && !isBefore(stored, given)
	}
	return sameText(given.Content, stored.Content) && !differ(given.Output, stored.Output)
}

// sameText allows for a stored text that is masked or in chunks.
func sameText(given, stored string) bool {
	if len(given) > graph.MaxContentBytes {
		return strings.HasPrefix(stored, given[:comparedBytes])
	}
	return given == stored || mask.Covers(stored, given)
}

// differ reports whether two values are both stated and are not the same.
func differ(given, stored string) bool {
	return given != "" && stored != "" && !sameText(given, stored)
}

// differentAnswers reports whether two responses state different models, times or ids, or different tokens without one id.
func differentAnswers(given, stored turn) bool {
	givenTokens := recorded.TopLevelTokens(given.Response)
	storedTokens := recorded.TopLevelTokens(stored.Response)
	switch {
	case given.Response == nil, stored.Response == nil:
		return false
	case differ(given.Model, stored.Model), differ(given.messageID, stored.messageID), differentTimes(given, stored):
		return true
	case sameID(given, stored), given.Tokens == 0, stored.Tokens == 0:
		return false
	case dedup.TokensAgree(givenTokens, storedTokens) && sameText(given.Text, stored.Text):
		return false
	}
	return given.Tokens != stored.Tokens || givenTokens.PromptTokens != storedTokens.PromptTokens
}

func sameID(a, b turn) bool { return a.messageID != "" && a.messageID == b.messageID }

// differentTimes allows for a file that leaves out fractions of a second.
func differentTimes(a, b turn) bool {
	if !a.ownTime || !b.ownTime || a.Time == b.Time {
		return false
	}
	later := max(a.Time, b.Time)
	return min(a.Time, b.Time) != later-later%int64(time.Second)
}

func isBefore(a, b turn) bool { return a.Dated && b.Dated && a.Time < b.Time }

// begins reports whether the text of one response is a proper prefix of another's.
func begins(part, whole turn) bool {
	hasText := part.Response != nil && !part.Evicted
	return hasText && len(part.Text) < len(whole.Text) && strings.HasPrefix(whole.Text, part.Text)
}

// isCutOff reports whether a response is an earlier state of another. The text alone does not show that: "4" begins "42".
func isCutOff(part, whole turn) bool {
	if !begins(part, whole) || differentAnswers(part, whole) {
		return false
	}
	sameTime := part.Dated && whole.Dated && part.Time == whole.Time
	wasInterrupted := part.Tokens == 0 && !part.followed && whole.followed
	return sameID(part, whole) || sameTime || wasInterrupted
}

// keepsBoth reports whether two nodes with one derived id are separate answers. Unrelated texts alone do not show that,
// because a user or a plugin may have edited the stored one; the server reports those.
func keepsBoth(given, stored turn) bool {
	if begins(given, stored) || begins(stored, given) {
		return !isCutOff(given, stored) && !isCutOff(stored, given)
	}
	return differentAnswers(given, stored)
}

package erasure

// A draft records an erasure's origin and progress in several flags, because releases added them one by one. Code that tests
// the flags itself soon disagrees about their meaning. This file reads them once, and names the result.
//
// For example, the erasure of a user begins as a Request that is Searching. Once its quotes are listed it is Resolving, and once
// its marks are stored, Deleting.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

// A Kind says what started an erasure.
type Kind int

const (
	// Request is a caller's erasure of a subject, a session or a tenant.
	Request Kind = iota
	// Finish applies an operator's decision to the list of an incomplete erasure.
	Finish
	// Replay repeats an erasure of any other kind on a restored graph.
	Replay
	// Late erases the calls of experiments whose dataset items were erased while they ran.
	Late
)

// Kind returns what started the erasure.
func (d Draft) Kind() Kind {
	switch {
	case d.SourceLineage != "" || d.DeletedRevision != 0:
		return Replay
	case d.IsDecision():
		return Finish
	case len(d.Tasks) > 0:
		return Late
	default:
		return Request
	}
}

// IsDecision reports whether the erasure is a Finish, or the Replay of one.
func (d Draft) IsDecision() bool { return d.Finishes != "" }

// IsSubjectRequest reports whether a caller asked to erase a subject, and not a session or a tenant.
func (d Draft) IsSubjectRequest() bool { return d.Kind() == Request && d.MaskedSubject != nil }

// A Phase is the next work of an erasure that has not begun to purge.
type Phase int

const (
	// Searching lists the records that quote the subject.
	Searching Phase = iota
	// Resolving adds the records that only archives show, and stores the marks.
	Resolving
	// ErasingParts removes single calls and spans from the sessions that stay.
	ErasingParts
	// AwaitingArchives deletes what needs no vault. The erasure is resolved again once the vault returns its archives.
	AwaitingArchives
	// Deleting deletes the sessions and the records outside sessions.
	Deleting
)

// Phase returns the next work of the erasure.
func (d Draft) Phase() Phase {
	awaitsArchives := d.AwaitsArchives()
	switch {
	case !awaitsArchives && d.NeedsSearch():
		return Searching
	case !awaitsArchives && !d.Resolved:
		return Resolving
	case d.HasParts:
		return ErasingParts
	case awaitsArchives:
		return AwaitingArchives
	default:
		return Deleting
	}
}

// NeedsSearch reports whether the quotes must be searched before the erasure is resolved. A replay takes them from the receipt.
func (d Draft) NeedsSearch() bool {
	if !d.IsSubjectRequest() || d.Resolved {
		return false
	}
	return !d.Searched || d.SearchAgain && d.AwaitsArchives()
}

// AwaitsArchives reports whether the erasure must read archives before it can be resolved.
func (d Draft) AwaitsArchives() bool {
	return slices.ContainsFunc(d.ToReview, receipt.ListedRecord.IsUnread)
}

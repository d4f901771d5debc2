package receipt

import (
	"fmt"
	"slices"
)

// Marks identify erased records that an older backup may hold in another session, or without the subject. Each list of
// digests is a concatenation of 8 bytes for each.
type Marks struct {
	// CallDigests are those of the subject, and of the ids of the erased calls, spans and traces.
	CallDigests []byte `json:"call_digests,omitempty"`
	// MemoryDigests are those of the ids of the erased memories.
	MemoryDigests []byte `json:"memory_digests,omitempty"`
	// LateDigests are those of the other ids by which late scores, results and calls are refused.
	LateDigests []byte `json:"late_digests,omitempty"`
	// DigestsIncomplete is true if a list reached its limit, or an archive could not be read.
	DigestsIncomplete bool `json:"digests_incomplete,omitempty"`
	// OtherSubjects are the hashes Subject and MaskedSubject of a [Receipt], for each further key under which a user was erased.
	OtherSubjects [][]byte `json:"other_subjects_sha256,omitempty"`
}

// Sharing says what an erasure did with the records that its subject shares with others.
type Sharing struct {
	// IncludeShared is true if it erased the shared store items.
	IncludeShared bool `json:"include_shared,omitempty"`
	// SystemPrompts has the ids of the imported system prompts that it erased, because no other session used them.
	SystemPrompts []string `json:"system_prompts,omitempty"`
	// ToReview lists the first of the records that stay although they may hold the subject's words. ToReviewCount counts all.
	ToReview      []ListedRecord `json:"to_review,omitempty"`
	ToReviewCount int64          `json:"to_review_count,omitempty"`
	// NearMisses lists the first of the records that stay although they have the subject's value in another place, such as
	// a namespace, or are templates that may be the subject's. NearMissCount counts all.
	NearMisses    []ListedRecord `json:"near_misses,omitempty"`
	NearMissCount int64          `json:"near_miss_count,omitempty"`
	// Gaps lists what the erasure could not examine, and an operator has to accept.
	Gaps []ListedRecord `json:"gaps,omitempty"`
	// Undecided counts the gaps, and the records of both lists that an operator has to decide. The erasure is incomplete
	// until a later one finishes it.
	Undecided int64 `json:"undecided,omitempty"`
	// Unsearched counts the messages, archives and matches that the search for quotes left out.
	Unsearched int64 `json:"unsearched,omitempty"`
	// SearchSkipped is true if the search for quotes was given up, because it kept ending the leader.
	SearchSkipped bool `json:"search_skipped,omitempty"`
	Decision
}

// AtLevel8 returns a copy without the fields of later feature levels.
func (s Sharing) AtLevel8() Sharing {
	s.AlsoFinishes = nil
	s.ToReview = slices.Clone(s.ToReview)
	for i := range s.ToReview {
		s.ToReview[i].Cause = ""
	}
	return s
}

// A Decision is what an operator decided about the list of an incomplete erasure.
type Decision struct {
	// Finishes is the id of that erasure.
	Finishes string `json:"finishes,omitempty"`
	// AlsoFinishes has the ids of the still earlier erasures in the chain of Finishes. It is stored from feature level 9 on.
	AlsoFinishes []string `json:"also_finishes,omitempty"`
	// Confirmed has the ids of the erased calls, spans and scores by their session, and under "" those of the erased records
	// outside sessions. Whole sessions are in [Receipt.Sessions].
	Confirmed map[string][]string `json:"confirmed,omitempty"`
	// Kept has the ids of the first of the records that stay. KeptCount counts all.
	Kept      []string `json:"kept,omitempty"`
	KeptCount int64    `json:"kept_count,omitempty"`
}

// Earlier returns the ids of all erasures that a decision finishes.
func (d Decision) Earlier() []string {
	if d.Finishes == "" {
		return nil
	}
	return append([]string{d.Finishes}, d.AlsoFinishes...)
}

// GapKind is the kind of the entries of [Sharing.Gaps].
const GapKind = "gap"

// The ids of the gaps.
const (
	unmatchedID     = "unmatched"
	unsearchedID    = "unsearched"
	searchSkippedID = "search_skipped"
)

// IsGapID reports whether an id of [Decision.Kept] is that of a gap.
func IsGapID(id string) bool { return id == unmatchedID || id == unsearchedID || id == searchSkippedID }

// PartialSearch returns the gap of an erasure with a count of [Sharing.Unsearched].
func PartialSearch(unsearched int64) ListedRecord {
	return ListedRecord{ID: unsearchedID, Kind: GapKind, Reason: UnsearchedWarning(unsearched)}
}

// SkippedSearch returns the gap of an erasure with [Sharing.SearchSkipped].
func SkippedSearch() ListedRecord {
	return ListedRecord{ID: searchSkippedID, Kind: GapKind, Reason: "the search for quotes was skipped, because it kept ending the leader: " +
		"records that quote the subject may remain unlisted"}
}

// A ListedRecord is a record that an erasure left.
type ListedRecord struct {
	ID     string `json:"id"`
	Kind   string `json:"kind"`
	Reason string `json:"reason"`
	// Cause is stored from feature level 9 on. Read it with IsQuote and IsUnread.
	Cause Cause `json:"cause,omitempty"`
	// Session is the session of a call, a span or a score.
	Session string `json:"session,omitempty"`
	// Shared is true if it is known to hold the words of others too.
	Shared bool `json:"shared,omitempty"`
	// OtherUser is true for a near miss that names another user. It needs no decision.
	OtherUser bool `json:"other_user,omitempty"`
}

// Unmatched reports the sessions and memories that an erasure by subject could not compare, because their values are
// masked or were not kept.
type Unmatched struct {
	Key      string `json:"key"`
	Sessions int64  `json:"sessions"`
	// Warning says the same in a sentence.
	Warning string `json:"warning"`
}

// NewUnmatched returns the report for a number of sessions and memories, and a metadata key.
func NewUnmatched(key string, sessions int64) *Unmatched {
	count := fmt.Sprintf("%d sessions or memories", sessions)
	if sessions == 1 {
		count = "1 session or memory"
	}
	return &Unmatched{key, sessions, fmt.Sprintf("%s cannot be matched and may belong to the subject: the value of the metadata key %q "+
		"was masked, or may have been, or was one of too many, and no digest of the original was kept. "+
		"Review such records and select them by id", count, key)}
}

// Gap returns the entry of [Sharing.Gaps] for the unmatched records.
func (u *Unmatched) Gap() ListedRecord {
	return ListedRecord{ID: unmatchedID, Kind: GapKind, Reason: u.Warning}
}

// UnsearchedWarning says in a sentence what [Sharing.Unsearched] means.
func UnsearchedWarning(count int64) string {
	return fmt.Sprintf("the search for quotes left out messages or archives (%d), because of its limits or an unreadable archive: "+
		"records that quote the subject may remain unlisted", count)
}

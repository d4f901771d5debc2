package erasure

import (
	"cmp"
	"encoding/json"
	"fmt"
	"time"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// A Draft holds the facts for a receipt that cannot be derived once the sessions are gone. Until the erasure is done,
// it is stored unsigned in the record's receipt field, which every feature level has. All fields are optional.
type Draft struct {
	// MaskedSubject and Unmatched are as in [Receipt], under the same JSON names.
	MaskedSubject []byte     `json:"masked_subject_sha256,omitempty"`
	Unmatched     *Unmatched `json:"unmatched,omitempty"`
	Marks
	// Resolved is true once the marks are complete and the cluster has stored them.
	Resolved bool `json:"resolved,omitempty"`
	// HasParts is true until the erasure has dealt with its calls and spans in sessions that stay.
	HasParts bool `json:"has_parts,omitempty"`
	// Tasks is an encoded PutDatasetRunRequest with the results whose calls a late erasure is for.
	Tasks []byte `json:"tasks,omitempty"`
	Sharing
	// FirstTime, if not zero, is the earliest time at which parts of the sessions' traces can have been stored.
	FirstTime time.Time `json:"first_time,omitzero"`
	// FirstRevision is the revision that created the oldest record. DeletedRevision is the revision by which a replay
	// had removed all of them.
	FirstRevision   uint64 `json:"first_revision,omitempty"`
	DeletedRevision uint64 `json:"deleted_revision,omitempty"`
	// SourceLineage and SourceRevision say where a replayed erasure first finished.
	SourceLineage  string `json:"source_lineage,omitempty"`
	SourceRevision uint64 `json:"source_revision,omitempty"`
	// ArchivesUnknown is true if a replay dropped the record of an archive that the vault may still store.
	ArchivesUnknown bool `json:"archives_unknown,omitempty"`
}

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
	ToReview      []KeptRecord `json:"to_review,omitempty"`
	ToReviewCount int64        `json:"to_review_count,omitempty"`
	// NearMisses lists the first of the records that stay although they have the subject's value in another place, such as
	// a namespace, or are templates that may be the subject's. NearMissCount counts all.
	NearMisses    []KeptRecord `json:"near_misses,omitempty"`
	NearMissCount int64        `json:"near_miss_count,omitempty"`
}

// A KeptRecord is a record that an erasure left.
type KeptRecord struct {
	ID     string `json:"id"`
	Kind   string `json:"kind"`
	Reason string `json:"reason"`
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

// DraftOf returns the draft of an erasure or, if it is done, the fields that its receipt shares with a draft.
func DraftOf(e *logpb.Erasure) (d Draft) {
	if json.Unmarshal(e.Receipt, &d) != nil {
		return Draft{} // it has none
	}
	return d
}

// Store puts the draft into the record of an unfinished erasure.
func (d Draft) Store(e *logpb.Erasure) {
	text, err := json.Marshal(d)
	if err != nil {
		panic("erasure: encode draft: " + err.Error()) // it has only strings, bytes and numbers
	}
	e.Receipt = text
}

// mayBeIn reports whether a backup can hold the erased data. lineage is this cluster's, and deleted the revision by
// which the worker had seen the data gone.
func (d Draft) mayBeIn(b Backup, lineage string, deleted uint64) bool {
	beforeFirstRevision := b.Revision != 0 && b.Revision < d.FirstRevision
	beforeFirstTime := d.FirstTime.IsZero() || b.Taken.Before(d.FirstTime)
	switch {
	case beforeFirstRevision && beforeFirstTime:
		return false
	case b.Lineage == lineage:
		return b.Revision < cmp.Or(d.DeletedRevision, deleted)
	case b.Lineage == d.SourceLineage:
		return b.Revision < d.SourceRevision
	default:
		return true
	}
}

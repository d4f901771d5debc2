package erasure

import (
	"cmp"
	"encoding/json"
	"time"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

// A Draft holds what a receipt needs and what cannot be derived once the sessions are gone. Until the erasure is done,
// it is stored unsigned in the record's receipt field. All fields are optional. [Draft.Kind] and [Draft.Phase] interpret its flags.
type Draft struct {
	// MaskedSubject and Unmatched are as in [receipt.Receipt], under the same JSON names.
	MaskedSubject []byte             `json:"masked_subject_sha256,omitempty"`
	Unmatched     *receipt.Unmatched `json:"unmatched,omitempty"`
	receipt.Marks
	// Resolved is true once the marks are complete and the cluster has stored them.
	Resolved bool `json:"resolved,omitempty"`
	// Searched is true once the quotes are listed. SearchAgain is true if that search lacked an archive of the subject.
	Searched    bool `json:"searched,omitempty"`
	SearchAgain bool `json:"search_again,omitempty"`
	// SearchAttempts counts the searches that have begun and not ended.
	SearchAttempts int `json:"search_attempts,omitempty"`
	// Decided is true for the replay of an erasure that left nothing to decide.
	Decided bool `json:"decided,omitempty"`
	// HasParts is true until the erasure has dealt with its calls and spans in sessions that stay.
	HasParts bool `json:"has_parts,omitempty"`
	// Tasks is an encoded PutDatasetRunRequest with the results whose calls a late erasure is for.
	Tasks []byte `json:"tasks,omitempty"`
	receipt.Sharing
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

// DraftOf returns the draft of an erasure or, if it is done, the fields that its receipt shares with a draft.
func DraftOf(e *logpb.Erasure) (d Draft) {
	if json.Unmarshal(e.Receipt, &d) != nil {
		return Draft{} // it has none
	}
	return d
}

// Memories returns how many records outside sessions an erasure with this draft covers. One that only finishes another
// may have a placeholder instead.
func (d Draft) Memories(e *logpb.Erasure) int64 {
	if d.IsDecision() && len(d.MemoryDigests) == 0 {
		return 0
	}
	return e.Memories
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

package recorded

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// DuplicateRemedy says what to do about a likely duplicate.
const DuplicateRemedy = "keep one instrumentation for each model client, or let both report the response id and the same session"

// DuplicateWarning says that a call is probably also stored as another response.
func DuplicateWarning(responseID string) *pb.Warning {
	return &pb.Warning{
		Reason:  DuplicateReason,
		Message: "the call probably counts twice, also as response " + responseID + ": " + DuplicateRemedy,
	}
}

// DuplicateMetadata is the custom metadata that names a response which is probably the same call.
const DuplicateMetadata = "likely_duplicate_of"

// DuplicateReason is the reason of a [DuplicateWarning].
const DuplicateReason = "duplicate"

// The reasons of a call's warnings, besides [DuplicateReason]. docs/reference/rules/recording.md lists them.
const (
	HeldReason          = "held"
	OtherSessionReason  = "other_session"
	OtherLabelReason    = "other_label"
	SecondUserReason    = "second_user"
	ArchivedReason      = "archived"
	AwaitsRestoreReason = "awaits_restore"
	ImportedReason      = "imported"
	UnreadableReason    = "unreadable"
	CutReason           = "cut_by_server"
)

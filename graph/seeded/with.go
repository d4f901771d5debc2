//go:build seeded

package seeded

import "time"

// Bug is the id of the enabled bug, such as S8. The linker sets it; empty means none.
var Bug string

// The switches by bug id. At most one is true.
var (
	S1  = Bug == "S1"
	S2  = Bug == "S2"
	S3  = Bug == "S3"
	S4  = Bug == "S4"
	S5  = Bug == "S5"
	S6  = Bug == "S6"
	S7  = Bug == "S7"
	S8  = Bug == "S8"
	S9  = Bug == "S9"
	S10 = Bug == "S10"
	S11 = Bug == "S11"
	S12 = Bug == "S12"
	S13 = Bug == "S13"
	S14 = Bug == "S14"
	S15 = Bug == "S15"
	S16 = Bug == "S16"
	S17 = Bug == "S17"
	S18 = Bug == "S18"
	S19 = Bug == "S19"
	S20 = Bug == "S20"
	S21 = Bug == "S21"
	S22 = Bug == "S22"
	S23 = Bug == "S23"
	S24 = Bug == "S24"
	S25 = Bug == "S25"
	S26 = Bug == "S26"
	S27 = Bug == "S27"
	S28 = Bug == "S28"
)

// The same switches under the descriptive names that call sites use. jepsen/internal/seeded describes each bug.
var (
	LeaderSkipsQuorumCheck         = S1
	ServeBeforeTermCommit          = S2
	UnreachableFollowerAcks        = S3
	LogNotSynced                   = S4
	StaleWriteCacheAfterInstall    = S5
	InstallKeepsOldRows            = S6
	EventOrdinalPerBatch           = S7
	ResumeRepeatsEvent             = S8
	SkipIdempotencyCheck           = S9
	InstallDropsIdempotencyRecords = S10
	ApplyUsesLocalClock            = S11
	RefusalNotRolledBack           = S12
	IgnoreArchiveReadBack          = S13
	WipedNodeKeepsID               = S14
	IgnoreMinRevision              = S15
	ExpiryUsesLocalClock           = S16
	DeleteLeavesEdges              = S17
	QueryReportsLaterRevision      = S18
	IgnoreLogWriteError            = S19
	EdgesOutOfOrder                = S20
	IndeterminateAsNotProposed     = S21
	ReuseStaleReadIndex            = S22
	ReadSkipsApplyWait             = S23
	CopyIgnoresOriginal            = S24
	GivenTextIsUnknown             = S25
	ScoreOutlivesCall              = S26
	FinishNeedsNoDecision          = S27
	SharedSessionIsNotNamed        = S28
)

// Now returns the local clock in Unix nanoseconds, for the bugs that read it in code that must be deterministic.
func Now() int64 { return time.Now().UnixNano() }

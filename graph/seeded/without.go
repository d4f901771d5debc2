//go:build !seeded

package seeded

// The switches by bug id. All are off in a build without the tag.
const (
	S1  = false
	S2  = false
	S3  = false
	S4  = false
	S5  = false
	S6  = false
	S7  = false
	S8  = false
	S9  = false
	S10 = false
	S11 = false
	S12 = false
	S13 = false
	S14 = false
	S15 = false
	S16 = false
	S17 = false
	S18 = false
	S19 = false
	S20 = false
	S21 = false
	S22 = false
	S23 = false
	S24 = false
	S25 = false
	S26 = false
	S27 = false
	S28 = false
)

// The same switches under the descriptive names that call sites use. jepsen/internal/seeded describes each bug.
const (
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

// Now returns 0: only a seeded bug reads the local clock through this package.
func Now() int64 { return 0 }

package graph

import "time"

// Limits of requests and records (docs/internals/decisions.md, D13). Sizes are bytes unless the name says otherwise.
const (
	MaxRequestBytes       = 4 << 20
	MaxReplyBytes         = 4 << 20
	MaxCallBytes          = 32 << 20 // a request of RecordCall
	MaxContextBytes       = 64 << 20 // a reply of GetContext
	MaxContentBytes       = 1_000_000
	MaxIDBytes            = 128
	MaxNameBytes          = 256
	MaxMetadataEntries    = 64
	MaxMetadataBytes      = 16 << 10
	MaxMetadataKeyBytes   = 256
	MaxCapabilities       = 64
	MaxToolsAvailable     = 1000
	MaxTemplateVariables  = 64
	MaxPatternBytes       = 1024
	MaxPatternProgram     = 2000    // instructions that a pattern compiles to
	MaxPatternWork        = 1 << 26 // bytes of values times instructions of their patterns, in one rendering
	MaxPatternClasses     = 64      // per pattern: \w, \d, \s and their negations, and separately \p
	MaxDescriptionBytes   = 4096
	MaxBatchNodes         = 1000
	MaxBatchGet           = 1000
	MaxImportRecords      = 1000
	MaxExportSessions     = 10_000
	MaxQueryLimit         = 10_000
	DefaultQueryLimit     = 100
	MaxFilters            = 32
	MaxIdempotencyKey     = 128
	MaxInheritanceDepth   = 64
	MaxTemperature        = 100
	MaxEventTypesInFilter = 64
	MaxPlugins            = 64
	MaxPluginNameBytes    = 64
	MaxPluginConfigBytes  = 64 << 10
	MaxPluginHooks        = 64
	MaxManifestBytes      = 128 << 10
	MaxModuleBytes        = 16 << 20
	MaxJobs               = 64
	MaxPolicies           = 256
	MaxErasures           = 256
	MaxErasedSessions     = 10_000
	// MaxScanRows bounds the rows that one call reads for filters without an index, and for counting.
	MaxScanRows = 1_000_000
	// MaxRowsPerApply bounds what one command touches; larger deletions are swept (docs/internals/decisions.md, D6).
	MaxRowsPerApply = 10_000
	// SweepRows is how many rows one sweep removes at most while clients are writing.
	SweepRows = 1000
)

// MaxAhead is how far a record's own timestamp may be ahead of its commit timestamp.
const MaxAhead = 5 * time.Minute

// MaxBatchCalls bounds the calls of a RecordCalls request.
const MaxBatchCalls = 1000

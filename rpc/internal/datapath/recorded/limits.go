package recorded

// Limits of one call. Sizes are bytes.
const (
	MaxMessages        = 10_000
	MaxPartBytes       = 16 << 20
	MaxOutputs         = 128
	MaxToolCalls       = 1000 // of a message; also the executions of a call
	MaxSessionKeyBytes = 4096
	MaxMemoryIDs       = 100
	// The metadata limits leave space for the entries that the recorder and plugins add.
	MaxMetadataEntries = 60
	MaxMetadataBytes   = 8 << 10
	MaxErrorBytes      = 4096
)

// Package recorded reads what recording has stored: contexts, traces, documents, files and the remnants of archived sessions.
// It also defines the lookup keys and the erasure marks, which are stored formats.
//
// It plans no writes, so a feature that only reads does not depend on the recorder.
package recorded

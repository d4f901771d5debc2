// Package record converts a complete model call into writes for only the parts not already stored, and reads a call's
// context back.
//
// It plans against a snapshot and returns writes that carry what they read as preconditions, so matching is not part
// of the replicated state machine. Package txn commits the plans. See DESIGN.md.
package record

// Package request holds what a sender reports: calls, tool executions and spans. It translates RecordCall requests,
// validates them, recognizes resent history, and takes the digests by which a call is matched.
//
// It chooses no session and plans no write.
package request

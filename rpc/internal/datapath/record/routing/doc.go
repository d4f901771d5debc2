// Package routing chooses the session of a call or a span, and plans new sessions and their metadata.
//
// [Decide] has the rules, as a pure function of the candidate sessions. The package stores no message.
package routing

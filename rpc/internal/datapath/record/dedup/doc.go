// Package dedup makes a call count once, however often and by whichever instrumentations it is reported.
//
// A wrong merge loses a call, so a doubtful pair stays two calls, with a warning. The package chooses no session.
package dedup

// Package jobs runs background jobs. A [Loop] owns the timing, the backoff and the failure reports of one job. A
// [Runner] starts, pauses and lists the jobs of the leader.
//
// A [Job] consumes the event feed, in order and at least once. Its cursor is replicated, so the next leader resumes
// there, and the feed retains the events that it has yet to consume. The package does not know what a job does.
package jobs

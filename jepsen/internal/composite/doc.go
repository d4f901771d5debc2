// Package composite runs several workloads concurrently against one cluster and records their history.
//
// Each workload uses its own records and emits the operations of one checker in package check, so a single history
// covers all of them and one run fills a column of the test matrix. Each call is recorded as one attempt at one node,
// with its actual response. The package checks nothing itself, except for calls that can fail only because of a bug.
package composite

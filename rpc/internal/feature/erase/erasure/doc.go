// Package erasure permanently deletes sessions from the graph, its events, the archives and every member's disk.
//
// An erasure is replicated state, so a new leader resumes it. Its receipt is signed only after every member, including
// any that was down, has purged the data. The package does not depend on how the graph is stored or how members are
// reached.
package erasure

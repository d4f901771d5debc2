// Package client is the Go client for a Memory Graph cluster. It presents several nodes as one connection with
// automatic failover.
//
// A [Client] is a grpc.ClientConnInterface, so it works with the generated stubs ([Client.Graph], [Client.Transfer] or
// any other). It keeps a connection to every node, sends each call to one that is serving, and
//
//   - retries transient failures (UNAVAILABLE, overload with a retry delay, writes that were definitely not proposed)
//     on another node, with jittered backoff, until the caller's deadline;
//   - adds an idempotency key to every write, so that a retry takes effect once, and never retries a write with an
//     unknown outcome that has no key;
//   - resumes event streams (StreamEvents, SubscribeToSession) on any node after the last delivered event, without gaps
//     or duplicates;
//   - provides read-your-writes consistency across nodes with [Client.Causal].
//
// Non-retryable errors are returned at once. An [Error] lists every address tried and its response. A retry budget
// (budget.go) keeps retries from multiplying the load. No goroutine outlives [Client.Close].
//
// [Client.Transport] records the model calls of a provider's SDK from a background queue.
//
// The client does not track the leader, because any node accepts any call. Stubs have no queue: while no node is available,
// a call blocks in the caller's goroutine. An interrupted StreamQuery, Export or Import is not resumed and returns an
// error. Use [QueryAll] for a query that survives node failures.
package client

// Package sim runs entire clusters in one process, in virtual time, and injects faults.
//
// The nodes run production code: package cluster with hashicorp/raft, the peer port with TLS, and the gRPC API. Their
// environment is simulated: a TCP-like network (bytes arrive in order, possibly late, or stall until one end gives up),
// disks that lose unsynced writes, and clocks that jump. A seed determines the schedule. A run detects everything that
// jepsen/internal/workload does, as well as two leaders in one term, different states at the same index, and a cluster that
// fails to recover. Other jepsen packages cover real disks, kernels and machines.
package sim

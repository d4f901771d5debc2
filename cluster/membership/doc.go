// Package membership decides which nodes belong to a cluster and which of them vote.
//
// A [Bootstrapper] bootstraps exactly one cluster from new nodes, in whatever order they start. A [Keeper] reconciles the
// configuration on the leader: it adds new nodes, promotes them once they have caught up, updates changed addresses and
// removes dead nodes. It makes one change at a time, and never one that leaves the voters without a healthy majority.
// The pure function [Settings.Plan] chooses each change. The Keeper also executes operator commands and tracks the
// feature levels that each member supports (docs/internals/decisions.md, D1).
//
// The package uses Raft, gossip and peer RPCs only through small interfaces.
package membership

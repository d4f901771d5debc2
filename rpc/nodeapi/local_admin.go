package nodeapi

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

// localAdmin serves ClusterService from this node alone. On a follower it refuses leader-only requests with NoLeader.
type localAdmin struct {
	node      *cluster.Node
	retention fsm.Retention
	// members manages cluster membership. It is nil on a node without peers.
	members *cluster.Members
	// jobs runs the leader's background jobs.
	jobs     JobRunner
	failures *jobfailure.Tracker
	version  string
	// diagnostics is nil until the API server has started.
	diagnostics atomic.Pointer[diagnostics]
}

// reconciler returns the membership reconciler, which makes membership changes. It is nil on a node without peers.
func (a *localAdmin) reconciler() *membership.Keeper {
	if a.members == nil {
		return nil
	}
	return a.members.Keeper()
}

// errSingleNode refuses membership changes on a node without peers.
var errSingleNode = errors.New("this server is a single-node cluster; start it with --peer-addr so that other nodes can join")

// TransferLeader transfers leadership to the named voter, or to any voter, and waits until there is a new leader.
func (a *localAdmin) TransferLeader(ctx context.Context, nodeID string) (*pb.ClusterTransferLeaderResponse, error) {
	before, err := a.node.Status()
	if err != nil {
		return nil, err
	}
	if before.Leader.NodeID != before.NodeID {
		return nil, notLeader()
	}
	if nodeID != "" {
		server, ok := before.Members.Find(nodeID)
		switch {
		case !ok:
			return nil, unknownMember(nodeID)
		case !server.Voter:
			return nil, memberStateError(nodeID, fmt.Errorf("%s is not a voter: only a voter can be the leader", nodeID))
		case nodeID == before.NodeID:
			return nil, memberStateError(nodeID, fmt.Errorf("%s is already the leader", nodeID))
		}
	}
	if before.Members.Voters() < 2 {
		return nil, memberStateError(before.NodeID,
			fmt.Errorf("%s is the only voter: no other node can be the leader", before.NodeID))
	}
	if err := a.node.TransferLeadership(ctx, nodeID); err != nil {
		if ctx.Err() != nil {
			return nil, LogError(err)
		}
		return nil, memberStateError(cmp.Or(nodeID, before.NodeID), err)
	}
	for {
		now, changed := a.node.Leader()
		if now.NodeID != "" && now.NodeID != before.NodeID {
			after, err := a.node.Status()
			return &pb.ClusterTransferLeaderResponse{Leader: now.NodeID, Term: after.Term}, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// memberStateError reports an operation that the member's current state does not allow. A *cluster.Error stays a log
// error.
func memberStateError(nodeID string, err error) error {
	if _, ok := errors.AsType[*cluster.Error](err); ok {
		return LogError(err)
	}
	return &rpc.MemberError{Reason: rpc.ReasonMemberState, NodeID: nodeID, Err: err}
}

// Snapshot takes a Raft snapshot on this node: it flushes the store and compacts the log.
func (a *localAdmin) Snapshot(context.Context, string) (*pb.ClusterSnapshotResponse, error) {
	if err := a.node.Snapshot(); err != nil {
		return nil, memberStateError(a.node.Identity().NodeID, err)
	}
	s, err := a.node.Status()
	if err != nil {
		return nil, err
	}
	return &pb.ClusterSnapshotResponse{NodeId: s.NodeID, Index: s.Durable, FirstLogIndex: s.FirstLog}, nil
}

// Compact frees the disk space of deleted data on this node.
func (a *localAdmin) Compact(ctx context.Context, _ string) (*pb.ClusterCompactResponse, error) {
	id := a.node.Identity().NodeID
	c, err := a.node.Compact(ctx)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), memberStateError(id, err))
	}
	return &pb.ClusterCompactResponse{
		NodeId: id, StoreBytesBefore: c.StoreBefore, StoreBytesAfter: c.StoreAfter,
		LogBytesBefore: c.LogBefore, LogBytesAfter: c.LogAfter,
	}, nil
}

// Digest returns a hash of this node's state: at a new consistency checkpoint (mark), at the revision of an existing
// one, or as it is now.
func (a *localAdmin) Digest(ctx context.Context, req *pb.ClusterDigestRequest) (*pb.ClusterDigestResponse, error) {
	var mark cluster.Mark
	var err error
	switch {
	case req.GetMark():
		mark, err = a.node.MarkState(ctx)
	case req.GetRevision() > 0:
		mark, err = a.node.MarkAt(ctx, req.GetRevision())
	default:
		return a.currentDigest(ctx, req.GetMinRevision())
	}
	if _, ok := errors.AsType[*cluster.ErrNoMark](err); ok {
		id := a.node.Identity().NodeID
		return nil, memberStateError(id, fmt.Errorf("%s has no digest for revision %d", id, req.GetRevision()))
	}
	if err != nil {
		return nil, LogError(err)
	}
	return &pb.ClusterDigestResponse{
		NodeId: a.node.Identity().NodeID, Revision: mark.Revision, Digest: hex.EncodeToString(mark.Digest[:]),
	}, nil
}

func (a *localAdmin) currentDigest(ctx context.Context, minRevision uint64) (*pb.ClusterDigestResponse, error) {
	if minRevision > 0 {
		if err := a.node.Machine().WaitRevision(ctx, graph.Revision(minRevision)); err != nil {
			return nil, err
		}
	}
	sys := a.node.Machine().Store().System()
	digest := fsm.Digest(sys)
	return &pb.ClusterDigestResponse{
		NodeId: a.node.Identity().NodeID, Revision: uint64(fsm.Revision(sys)), Digest: hex.EncodeToString(digest[:]),
	}, nil
}

// Remove removes a member from the cluster.
func (a *localAdmin) Remove(ctx context.Context, nodeID string) (uint64, error) {
	return a.changeMember(ctx, nodeID, (*membership.Keeper).Remove)
}

// Promote makes a member a voter.
func (a *localAdmin) Promote(ctx context.Context, nodeID string) (uint64, error) {
	return a.changeMember(ctx, nodeID, (*membership.Keeper).Promote)
}

// Demote makes a voter a non-voter.
func (a *localAdmin) Demote(ctx context.Context, nodeID string) (uint64, error) {
	return a.changeMember(ctx, nodeID, (*membership.Keeper).Demote)
}

// changeMember makes one membership change and returns the log index of the resulting configuration.
func (a *localAdmin) changeMember(ctx context.Context, nodeID string,
	change func(*membership.Keeper, context.Context, membership.NodeID) error) (uint64, error) {
	if err := a.requireLeader(); err != nil {
		return 0, err
	}
	before, err := a.node.Configuration()
	if err != nil {
		return 0, err
	}
	if _, ok := before.Find(nodeID); !ok {
		return 0, unknownMember(nodeID)
	}
	reconciler := a.reconciler()
	if reconciler == nil {
		return 0, &rpc.MemberError{Reason: rpc.ReasonMemberState, NodeID: nodeID, Err: errSingleNode}
	}
	err = change(reconciler, ctx, membership.NodeID(nodeID))
	if errors.Is(err, membership.ErrSelf) {
		// The leader cannot remove or demote itself. It transfers leadership, and the caller retries on the new leader.
		if err := a.node.TransferLeadership(ctx, ""); err != nil {
			return 0, memberStateError(a.node.Identity().NodeID, err)
		}
		return 0, notLeader()
	}
	if err != nil {
		return 0, memberError(nodeID, err)
	}
	c, err := a.node.Configuration()
	return c.Index, err
}

// Finalize raises the feature level to the highest that every member supports.
func (a *localAdmin) Finalize(ctx context.Context) (*pb.ClusterFinalizeResponse, error) {
	if err := a.requireLeader(); err != nil {
		return nil, err
	}
	before := a.node.Machine().Store().System().FeatureLevel
	reconciler := a.reconciler()
	if reconciler == nil {
		if err := a.node.RaiseFeatureLevel(ctx, fsm.FeatureLevel); err != nil {
			return nil, LogError(err)
		}
		return &pb.ClusterFinalizeResponse{FeatureLevelBefore: before, FeatureLevel: max(before, fsm.FeatureLevel)}, nil
	}
	after, err := reconciler.Finalize(ctx)
	if err != nil {
		return nil, memberError("", err)
	}
	return &pb.ClusterFinalizeResponse{FeatureLevelBefore: before, FeatureLevel: after}, nil
}

// Jobs lists the leader's background jobs. The first, "chores", is garbage collection.
func (a *localAdmin) Jobs(ctx context.Context) (*pb.ClusterJobsResponse, error) {
	if err := a.requireLeader(); err != nil {
		return nil, err
	}
	gc := &pb.ClusterJob{Name: "chores", NodeId: a.node.Identity().NodeID, Detail: "no garbage to collect"}
	due, err := a.node.NextGC(a.retention)
	if err != nil {
		return nil, err
	}
	if due != nil {
		command, err := fsm.DecodeCommand(due)
		if err != nil {
			return nil, err
		}
		gc.Due = true
		gc.Detail = "removing the rows of deleted data"
		if _, trims := command.GetOperation().(*logpb.Command_TrimEvents); trims {
			gc.Detail = "trimming events that are past their retention"
		}
	}
	pausable, err := a.pausableJobs()
	if err != nil {
		return nil, err
	}
	return &pb.ClusterJobsResponse{Jobs: a.withFailures(ctx, append([]*pb.ClusterJob{gc}, pausable...))}, nil
}

// pausableJobs lists the consumers of the event feed and the periodic jobs (duties).
func (a *localAdmin) pausableJobs() (all []*pb.ClusterJob, err error) {
	states, err := a.jobs.Status()
	if err != nil {
		return nil, err
	}
	for _, s := range states {
		// The two enums of job modes have the same numbers.
		j := &pb.ClusterJob{Name: s.Name, Mode: pb.ClusterJob_Mode(s.Mode), Behind: s.Behind, LacksSettings: s.LacksSettings}
		if s.Configured {
			j.NodeId = a.node.Identity().NodeID
		}
		if s.Since != 0 {
			j.BehindSince = graph.Timestamp(s.Since)
		}
		switch {
		case s.Duty && s.Name == jobs.ArchiveDeletion && s.Mode != logpb.JobMode_JOB_MODE_RUNNING:
			j.Detail = ArchivesKeptMessage
		case s.Duty && s.Mode != logpb.JobMode_JOB_MODE_RUNNING:
			j.Detail = "stopped until it is resumed"
		case s.Duty && s.Detail != "":
			j.Detail = s.Detail
		case s.Duty:
			j.Detail = "runs when there is work"
		case !s.Configured:
			j.Detail = "not configured on this node; events are retained for it until it is switched off"
		case s.Mode == logpb.JobMode_JOB_MODE_PAUSED:
			j.Detail = "paused; events are retained for it"
		case s.Mode == logpb.JobMode_JOB_MODE_OFF:
			j.Detail = "off; no events are retained for it"
		default:
			j.Detail = "follows events"
		}
		j.Due = s.Behind > 0 && s.Mode == logpb.JobMode_JOB_MODE_RUNNING
		all = append(all, j)
	}
	return all, nil
}

// SetJob changes the mode of a pausable job. It is a write to the log, so any node can do it.
func (a *localAdmin) SetJob(ctx context.Context, req *pb.ClusterSetJobRequest) error {
	if err := NewLog(a.node).Barrier(ctx, 0); err != nil {
		return err
	}
	return a.jobs.SetMode(ctx, req.GetName(), logpb.JobMode(req.GetMode()), req.GetFromOldestEvent())
}

// requireLeader returns a NoLeader error unless this node is the leader and ready.
func (a *localAdmin) requireLeader() error {
	if term, _ := a.node.LeadingTerm(); term == 0 {
		return notLeader()
	}
	return nil
}

func notLeader() error {
	return &rpc.LogError{Kind: rpc.NoLeader, NotProposed: true, Err: errors.New("this node is not the leader")}
}

func unknownMember(nodeID string) error {
	err := fmt.Errorf("the cluster has no member %s", nodeID)
	return &rpc.MemberError{Reason: rpc.ReasonUnknownMember, NodeID: nodeID, Err: err}
}

// ArchivesKeptMessage explains why archives are not deleted, in the list of jobs and in the refusal of a deletion.
const ArchivesKeptMessage = "archive deletion is paused, by an operator or because this graph was restored " +
	"from a backup and the original cluster may still need the archives; " +
	"resume it with `memory-graph cluster jobs resume " + jobs.ArchiveDeletion + "`"

// memberError translates the error of a membership change into an error of package rpc.
func memberError(nodeID string, err error) error {
	var log *cluster.Error
	reason := rpc.ReasonMemberState
	switch {
	case errors.As(err, &log):
		return LogError(err)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, membership.ErrNotLeader):
		return notLeader()
	case errors.Is(err, membership.ErrUnknown):
		reason = rpc.ReasonUnknownMember
	case errors.Is(err, membership.ErrChanging):
		reason = rpc.ReasonChanging
	case errors.Is(err, membership.ErrQuorum):
		reason = rpc.ReasonQuorum
	}
	return &rpc.MemberError{Reason: reason, NodeID: nodeID, Err: err}
}

package nodeapi

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// localAdmin answers ClusterService with what this node itself knows and can do. What only the leader can do it refuses elsewhere.
type localAdmin struct {
	node      *cluster.Node
	retention fsm.Retention
	// members looks after who belongs to the cluster; nil on a node without peers.
	members *cluster.Members
	// jobs follow events.
	jobs    JobRunner
	version string
}

// reconciler does what operators ask for; nil on a node without peers.
func (h *localAdmin) reconciler() *membership.Keeper {
	if h.members == nil {
		return nil
	}
	return h.members.Keeper()
}

// errSingleNode is for orders that make no sense for a node without peers.
var errSingleNode = errors.New("this server is a cluster of one node; start it with --peer-addr and let others join it")

// TransferLeader hands leadership to another voter.
func (h *localAdmin) TransferLeader(ctx context.Context, nodeID string) (*pb.ClusterTransferLeaderResponse, error) {
	before, err := h.node.Status()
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
			return nil, &rpc.MemberError{Reason: rpc.ReasonMemberState, NodeID: nodeID, Err: fmt.Errorf("%s is no voter: only voters lead", nodeID)}
		case nodeID == before.NodeID:
			return nil, &rpc.MemberError{Reason: rpc.ReasonMemberState, NodeID: nodeID, Err: fmt.Errorf("%s leads already", nodeID)}
		}
	}
	if before.Members.Voters() < 2 {
		return nil, &rpc.MemberError{Reason: rpc.ReasonMemberState, NodeID: before.NodeID, Err: fmt.Errorf("%s is the only voter: nobody else can lead", before.NodeID)}
	}
	if err := h.node.TransferLeadership(ctx, nodeID); err != nil {
		if ctx.Err() != nil {
			return nil, LogError(err)
		}
		return nil, memberStateError(cmp.Or(nodeID, before.NodeID), err)
	}
	for {
		now, changed := h.node.Leader()
		if now.NodeID != "" && now.NodeID != before.NodeID {
			after, err := h.node.Status()
			return &pb.ClusterTransferLeaderResponse{Leader: now.NodeID, Term: after.Term}, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// memberStateError tells what Raft does not do now. Only what the log says of itself is an error of the log.
func memberStateError(nodeID string, err error) error {
	var known *cluster.Error
	if errors.As(err, &known) {
		return LogError(err)
	}
	return &rpc.MemberError{Reason: rpc.ReasonMemberState, NodeID: nodeID, Err: err}
}

// Snapshot makes the rows of this node durable and cuts its log.
func (h *localAdmin) Snapshot(context.Context, string) (*pb.ClusterSnapshotResponse, error) {
	if err := h.node.Snapshot(); err != nil {
		return nil, memberStateError(h.node.Identity().NodeID, err)
	}
	s, err := h.node.Status()
	if err != nil {
		return nil, err
	}
	return &pb.ClusterSnapshotResponse{NodeId: s.NodeID, Index: s.Durable, FirstLogIndex: s.FirstLog}, nil
}

// Digest is that of this node's state: after a mark that it makes, at a revision that has one, or as it is.
func (h *localAdmin) Digest(ctx context.Context, req *pb.ClusterDigestRequest) (*pb.ClusterDigestResponse, error) {
	var mark cluster.Mark
	var err error
	switch {
	case req.GetMark():
		mark, err = h.node.MarkState(ctx)
	case req.GetRevision() > 0:
		mark, err = h.node.MarkAt(ctx, req.GetRevision())
	default:
		return h.currentDigest(ctx, req.GetMinRevision())
	}
	var none *cluster.ErrNoMark
	if errors.As(err, &none) {
		id := h.node.Identity().NodeID
		return nil, &rpc.MemberError{Reason: rpc.ReasonMemberState, NodeID: id, Err: fmt.Errorf("%s does not know its digest at revision %d", id, req.GetRevision())}
	}
	if err != nil {
		return nil, LogError(err)
	}
	return &pb.ClusterDigestResponse{NodeId: h.node.Identity().NodeID, Revision: mark.Revision, Digest: hex.EncodeToString(mark.Digest[:])}, nil
}

func (h *localAdmin) currentDigest(ctx context.Context, minRevision uint64) (*pb.ClusterDigestResponse, error) {
	if minRevision > 0 {
		if err := h.node.Machine().WaitRevision(ctx, graph.Revision(minRevision)); err != nil {
			return nil, err
		}
	}
	sys := h.node.Machine().Store().System()
	digest := fsm.Digest(sys)
	return &pb.ClusterDigestResponse{NodeId: h.node.Identity().NodeID, Revision: uint64(fsm.Revision(sys)), Digest: hex.EncodeToString(digest[:])}, nil
}

// Remove takes a member out of the cluster.
func (h *localAdmin) Remove(ctx context.Context, nodeID string) (uint64, error) {
	return h.changeMember(ctx, nodeID, (*membership.Keeper).Remove)
}

// Promote makes a member a voter.
func (h *localAdmin) Promote(ctx context.Context, nodeID string) (uint64, error) {
	return h.changeMember(ctx, nodeID, (*membership.Keeper).Promote)
}

// Demote takes a member's vote.
func (h *localAdmin) Demote(ctx context.Context, nodeID string) (uint64, error) {
	return h.changeMember(ctx, nodeID, (*membership.Keeper).Demote)
}

// changeMember has a change of the members made, and returns the index of the configuration that it led to.
func (h *localAdmin) changeMember(ctx context.Context, nodeID string, make func(*membership.Keeper, context.Context, membership.NodeID) error) (uint64, error) {
	if err := h.requireLeader(); err != nil {
		return 0, err
	}
	before, err := h.node.Configuration()
	if err != nil {
		return 0, err
	}
	if _, ok := before.Find(nodeID); !ok {
		return 0, unknownMember(nodeID)
	}
	keeper := h.reconciler()
	if keeper == nil {
		return 0, &rpc.MemberError{Reason: rpc.ReasonMemberState, NodeID: nodeID, Err: errSingleNode}
	}
	err = make(keeper, ctx, membership.NodeID(nodeID))
	if errors.Is(err, membership.ErrSelf) {
		// Whoever leads next can do it: the order goes there.
		if err := h.node.TransferLeadership(ctx, ""); err != nil {
			return 0, memberStateError(h.node.Identity().NodeID, err)
		}
		return 0, notLeader()
	}
	if err != nil {
		return 0, memberError(nodeID, err)
	}
	c, err := h.node.Configuration()
	return c.Index, err
}

// Finalize raises the feature level to what every member can do.
func (h *localAdmin) Finalize(ctx context.Context) (*pb.ClusterFinalizeResponse, error) {
	if err := h.requireLeader(); err != nil {
		return nil, err
	}
	before := h.node.Machine().Store().System().FeatureLevel
	keeper := h.reconciler()
	if keeper == nil {
		if err := h.node.RaiseFeatureLevel(ctx, fsm.FeatureLevel); err != nil {
			return nil, LogError(err)
		}
		return &pb.ClusterFinalizeResponse{FeatureLevelBefore: before, FeatureLevel: max(before, fsm.FeatureLevel)}, nil
	}
	after, err := keeper.Finalize(ctx)
	if err != nil {
		return nil, memberError("", err)
	}
	return &pb.ClusterFinalizeResponse{FeatureLevelBefore: before, FeatureLevel: after}, nil
}

// Jobs are what the leader does by itself.
func (h *localAdmin) Jobs(context.Context) (*pb.ClusterJobsResponse, error) {
	if err := h.requireLeader(); err != nil {
		return nil, err
	}
	chore := &pb.ClusterJob{Name: "chores", NodeId: h.node.Identity().NodeID, Detail: "nothing to sweep and nothing to trim"}
	due, err := h.node.Machine().Chore(h.retention)
	if err != nil {
		return nil, err
	}
	if due != nil {
		command, err := fsm.DecodeCommand(due)
		if err != nil {
			return nil, err
		}
		chore.Due, chore.Detail = true, "sweeps the rows of a deletion"
		if _, trims := command.GetOperation().(*logpb.Command_TrimEvents); trims {
			chore.Detail = "trims events that are past their retention"
		}
	}
	following, err := h.pausableJobs()
	if err != nil {
		return nil, err
	}
	return &pb.ClusterJobsResponse{Jobs: append([]*pb.ClusterJob{chore}, following...)}, nil
}

// pausableJobs are those that can be paused: those that follow events, and duties.
func (h *localAdmin) pausableJobs() (all []*pb.ClusterJob, err error) {
	states, err := h.jobs.Status()
	if err != nil {
		return nil, err
	}
	for _, s := range states {
		// The modes have the same numbers here and there.
		j := &pb.ClusterJob{Name: s.Name, Mode: pb.ClusterJob_Mode(s.Mode), Behind: s.Behind, Tries: uint32(s.Tries)}
		if s.Configured {
			j.NodeId = h.node.Identity().NodeID
		}
		if s.Since != 0 {
			j.BehindSince = graph.Timestamp(s.Since)
		}
		switch {
		case s.Duty && s.Name == jobs.ArchiveDeletion && s.Mode != logpb.JobMode_JOB_MODE_RUNNING:
			j.Detail = ArchivesKeptMessage
		case s.Duty && s.Mode != logpb.JobMode_JOB_MODE_RUNNING:
			j.Detail = "does nothing until it is resumed"
		case s.Duty:
			j.Detail = "is at it when there is something to do"
		case !s.Configured:
			j.Detail = "is not configured on this node; switch it off unless it is to come back: events are kept for it"
		case s.Failed != nil:
			j.Failure, j.Detail = s.Failed.Error(), "fails and is tried again: "+s.Failed.Error()
		case s.Mode == logpb.JobMode_JOB_MODE_PAUSED:
			j.Detail = "is paused; events are kept for it"
		case s.Mode == logpb.JobMode_JOB_MODE_OFF:
			j.Detail = "is off; no events are kept for it"
		default:
			j.Detail = "follows events"
		}
		j.Due = s.Behind > 0 && s.Mode == logpb.JobMode_JOB_MODE_RUNNING
		all = append(all, j)
	}
	return all, nil
}

// SetJob changes the mode of a job that can be paused. Any node can.
func (h *localAdmin) SetJob(ctx context.Context, req *pb.ClusterSetJobRequest) error {
	if err := NewLog(h.node).Barrier(ctx, 0); err != nil {
		return err
	}
	return h.jobs.SetMode(ctx, req.GetName(), logpb.JobMode(req.GetMode()), req.GetFromOldestEvent())
}

// requireLeader is nil when this node can do what only the leader can.
func (h *localAdmin) requireLeader() error {
	if term, _ := h.node.LeadingTerm(); term == 0 {
		return notLeader()
	}
	return nil
}

func notLeader() error {
	return &rpc.LogError{Kind: rpc.NoLeader, NotProposed: true, Err: errors.New("this node does not lead")}
}

func unknownMember(nodeID string) error {
	return &rpc.MemberError{Reason: rpc.ReasonUnknownMember, NodeID: nodeID, Err: fmt.Errorf("the cluster has no member %s", nodeID)}
}

// ArchivesKeptMessage says why no archive is deleted.
const ArchivesKeptMessage = "archives are kept, for this graph was restored from a backup and the cluster that it is of may need them, or because somebody has paused it; `memory-graph cluster jobs resume " +
	jobs.ArchiveDeletion + "` has them be deleted again"

// memberError says in the API's words why a change of the members was not made.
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

package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

const (
	copyChunkBytes = 256 << 10
	// copyStallTimeout is how long a node waits for the next chunk before it tries another peer.
	copyStallTimeout = time.Minute
)

// A peerState is a member and its status.
type peerState struct {
	raft.Server
	status *peerpb.StatusReply
}

func (p peerState) isIntact() bool { return !p.status.StoreCorrupt && p.status.Quarantine == "" }

// pollPeers returns the other members that respond, voters or not.
func (n *raftNode) pollPeers(ctx context.Context) []peerState {
	var peers []peerState
	for _, s := range n.members().Servers {
		if string(s.ID) == n.nodeID() {
			continue
		}
		one, cancel := context.WithTimeout(ctx, statusTimeout)
		status, err := n.statusOf(one, string(s.ID), string(s.Address))
		cancel()
		if err == nil {
			peers = append(peers, peerState{s, status})
		}
	}
	return peers
}

// CopyStore streams a checkpoint of the store to one member at a time, at the snapshot rate.
func (s *peerServer) CopyStore(request *peerpb.CopyStoreRequest, stream grpc.ServerStreamingServer[peerpb.CopyStoreReply]) (err error) {
	n := s.node
	if applied := n.machine.Applied(); applied < request.MinIndex {
		return fmt.Errorf("store ends at entry %d, before entry %d", applied, request.MinIndex)
	}
	if !n.repair.sending.CompareAndSwap(false, true) {
		return errors.New("another copy is being sent")
	}
	defer n.repair.sending.Store(false)
	meta, checkpoint, err := n.snapshots.Open(liveID)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, checkpoint.Close()) }()
	limit := rateLimit{bytesPerSecond: cmp.Or(n.config.Peers.SnapshotRate, DefaultSnapshotRate)}
	for left := meta.Size; left > 0; left -= copyChunkBytes {
		chunk := make([]byte, min(left, copyChunkBytes))
		if _, err := io.ReadFull(checkpoint, chunk); err != nil {
			return err
		}
		if err := stream.Send(&peerpb.CopyStoreReply{Chunk: chunk}); err != nil {
			return err
		}
		if err := limit.wait(stream.Context(), len(chunk)); err != nil {
			return err
		}
	}
	return nil
}

// checkSendable returns an error if the store is known to be diverged or corrupt.
func (r *storeRepair) checkSendable() error {
	if latent := r.latent.Load(); latent != nil {
		return *latent
	}
	return r.health.quarantined()
}

// fetchStore stages and verifies a copy of a peer's store that includes the entry at minIndex.
func (r *storeRepair) fetchStore(ctx context.Context, peer raft.Server, minIndex uint64) (*store.Staged, error) {
	conn, err := r.connect(string(peer.ID), string(peer.Address))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(copyStallTimeout, cancel)
	defer stalled.Stop()
	stream, err := graphgrpc.NewPeerServiceClient(conn).CopyStore(ctx, &peerpb.CopyStoreRequest{MinIndex: minIndex})
	if err != nil {
		return nil, err
	}
	staged, err := r.machine.Store().Stage(&copyReader{stream: stream, stalled: stalled, space: r.health.space})
	if err != nil {
		return nil, err
	}
	if level := staged.System().FeatureLevel; level > fsm.FeatureLevel {
		err := fmt.Errorf("copy has feature level %d, this release knows %d: start a later release", level, fsm.FeatureLevel)
		return nil, errors.Join(err, staged.Close())
	}
	return staged, nil
}

// A copyReader reads the chunks of a CopyStore stream. It fails before they use up the disk reserve, which the log needs.
type copyReader struct {
	stream  grpc.ServerStreamingClient[peerpb.CopyStoreReply]
	stalled *time.Timer
	space   *reserve.Guard
	unread  []byte
}

func (r *copyReader) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		if err := r.space.Refusal(); err != nil {
			return 0, err
		}
		reply, err := r.stream.Recv()
		if err != nil {
			return 0, err
		}
		r.stalled.Reset(copyStallTimeout)
		r.unread = reply.Chunk
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

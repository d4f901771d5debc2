package archival

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/jsonl"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

const (
	// Limits of one restore command, in records and in approximate bytes.
	maxRecords     = graph.MaxImportRecords
	maxRecordBytes = 1 << 20
	// maxLineBytes limits the line of one record. JSON escaping can turn one byte into six.
	maxLineBytes = 8 * graph.MaxRequestBytes
)

// Restore restores a session to the graph and returns the number of edges skipped because their other endpoint is now
// deleted or archived. The archive is kept. For a session that is already restored, it retries the skipped edges.
func (a *Archiver) Restore(ctx context.Context, sessionID string) (leftOut int64, err error) {
	s, err := a.config.Graph.State(ctx, sessionID)
	if err != nil {
		return 0, err
	}
	state, onlyEdges := s.Archive, false
	switch {
	case state.GetStep() == removed:
		if state, err = a.commitStep(ctx, state, restoring); err != nil {
			return 0, err
		}
	case state.GetStep() == restoring: // resume an interrupted attempt
	case state.GetStep() == restored && state.EdgesLeftOut > 0:
		onlyEdges = true
	case state.GetStep() == deleting:
		return 0, refused("the archive of session %s is being deleted", sessionID)
	default:
		return 0, nil
	}
	leftOut, err = a.loadArchives(ctx, state, onlyEdges)
	if err == nil {
		next := proto.CloneOf(state)
		next.EdgesLeftOut = leftOut
		for _, old := range next.Older {
			if old.Edges && leftOut == 0 { // the edges that only this archive held are restored
				old.Edges, old.Until = false, a.config.Now().Add(a.config.KeepOld).UnixNano()
			}
		}
		_, err = a.commitStep(ctx, next, restored)
	}
	if err != nil {
		return leftOut, a.abortRestore(ctx, sessionID, err)
	}
	return leftOut, nil
}

// loadArchives restores the records in a session's archive, then the previously skipped edges that only its older
// archives hold.
func (a *Archiver) loadArchives(ctx context.Context, state *logpb.ArchiveState, onlyEdges bool) (leftOut int64, err error) {
	if leftOut, err = a.loadArchive(ctx, state, state.VaultId, onlyEdges); err != nil {
		return leftOut, err
	}
	for _, old := range state.Older {
		if !old.Edges {
			continue
		}
		more, err := a.loadArchive(ctx, state, old.VaultId, true)
		leftOut += more
		if err != nil {
			return leftOut, err
		}
	}
	return leftOut, nil
}

// Verify reads back the archive of a session and checks that it is intact and matches the recorded digest.
func (a *Archiver) Verify(ctx context.Context, sessionID string) error {
	s, err := a.config.Graph.State(ctx, sessionID)
	if err != nil {
		return err
	}
	if s.Archive.GetVaultId() == "" {
		return &graph.Error{Kind: graph.NotFound, Message: fmt.Sprintf("session %s has no archive", sessionID), ResourceType: "session", ResourceName: sessionID}
	}
	m, err := a.config.Vault.Stat(ctx, s.Archive.VaultId)
	if err == nil && (!isOf(ctx, m, sessionID) || m.ExportSHA256 != hex.EncodeToString(s.Archive.Digest)) {
		err = fmt.Errorf("the vault has a different archive under its id: %w", archive.ErrDamaged)
	}
	if err == nil {
		err = vault.ReadBack(ctx, a.config.Vault, s.Archive.VaultId, m, a.config.Keys, nil)
	}
	a.config.Done("retrieve", err)
	if err != nil {
		return fmt.Errorf("verify the archive of session %s: %w", sessionID, err)
	}
	return nil
}

// abortRestore rolls back a failed restore. It leaves the partial state in place if ctx is done, so that the caller can
// resume, or if another caller has taken over.
func (a *Archiver) abortRestore(ctx context.Context, id string, why error) error {
	why = fmt.Errorf("restore session %s: %w", id, why)
	if ctx.Err() != nil || errors.Is(why, graph.Stale) {
		return why
	}
	refusal, isRefusal := errors.AsType[*graph.Error](why)
	if isRefusal && refusal.Reason == graph.ReasonArchiveStep { // another caller has finished or aborted it
		return why
	}
	s, err := a.config.Graph.State(ctx, id)
	if err == nil && s.Archive.GetStep() == restoring {
		_, err = a.commitStep(ctx, s.Archive, removed)
	}
	if err == nil {
		a.recordError(ctx, id, why)
	}
	return errors.Join(why, err)
}

// loadArchive reads one archive and restores its records, or only the previously skipped edges. The records of a
// session at RESTORING stay hidden until the whole archive has been read and verified.
func (a *Archiver) loadArchive(ctx context.Context, state *logpb.ArchiveState, vaultID string, onlyEdges bool) (leftOut int64, err error) {
	b := &batch{onlyEdges: onlyEdges, restore: func(nodes []*pb.Node, edges []*pb.Edge) error {
		n, err := a.config.Graph.Restore(ctx, &logpb.Import{Nodes: nodes, Edges: edges, RestoredSession: state.SessionId, LeftOut: onlyEdges, Changed: state.Changed})
		leftOut += n
		return err
	}}
	err = a.readArchive(ctx, state.SessionId, vaultID, b)
	return leftOut, err
}

// ReadNodes visits the nodes in the archive of a session, and restores nothing.
func (a *Archiver) ReadNodes(ctx context.Context, state *logpb.ArchiveState, visit func(*pb.Node)) error {
	return a.readArchive(ctx, state.SessionId, state.VaultId, &batch{restore: func(nodes []*pb.Node, _ []*pb.Edge) error {
		for _, n := range nodes {
			visit(n)
		}
		return nil
	}})
}

// CheckLost takes an error of ReadNodes. It returns nil if the archive is lost or unreadable, and otherwise the failure
// that a retry may not have.
func (a *Archiver) CheckLost(ctx context.Context, err error) error {
	switch {
	case isUnreadable(err), errors.Is(err, archive.ErrKey), errors.Is(err, errors.ErrUnsupported): // the last is cold storage
		return nil
	case errors.Is(err, vault.ErrNotFound):
		return a.VerifyIdentity(ctx) // an unmounted directory has no archive either
	}
	return err
}

// readArchive passes the records of one archive to a batch.
func (a *Archiver) readArchive(ctx context.Context, sessionID, vaultID string, b *batch) (err error) {
	m, payload, err := a.config.Vault.Open(ctx, vaultID)
	a.config.Done("retrieve", err)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, payload.Close()) }()
	if !isOf(ctx, m, sessionID) {
		return fmt.Errorf("the vault returned the archive of another session or tenant: %w", archive.ErrDamaged)
	}
	r, err := archive.NewReader(ctx, m, payload, a.config.Keys)
	if err != nil {
		return err
	}
	defer r.Close()
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLineBytes)
	for lines.Scan() {
		if err := b.add(lines.Bytes()); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return err
	}
	return b.flush()
}

// A batch collects the records of one restore command.
type batch struct {
	restore func([]*pb.Node, []*pb.Edge) error
	// onlyEdges skips nodes, which are already restored.
	onlyEdges bool
	nodes     []*pb.Node
	edges     []*pb.Edge
	size      int
}

// add adds the record on one line. A command restores its nodes before its edges, which is also their order in the
// archive.
func (b *batch) add(line []byte) error {
	if len(bytes.TrimSpace(line)) == 0 {
		return nil
	}
	l, err := jsonl.Decode(line)
	if err != nil {
		return fmt.Errorf("%w: %w", archive.ErrFormat, err)
	}
	if len(b.nodes)+len(b.edges) == maxRecords || b.size > 0 && b.size+len(line) > maxRecordBytes {
		if err := b.flush(); err != nil {
			return err
		}
	}
	var m proto.Message
	switch {
	case l.Node != nil && b.onlyEdges:
		return nil
	case l.Node != nil:
		b.nodes, m = append(b.nodes, l.Node), l.Node
	case l.Edge != nil:
		b.edges, m = append(b.edges, l.Edge), l.Edge
	default:
		return nil
	}
	b.size += proto.Size(m)
	return nil
}

func (b *batch) flush() error {
	if len(b.nodes)+len(b.edges) == 0 {
		return nil
	}
	err := b.restore(b.nodes, b.edges)
	b.nodes = nil
	b.edges = nil
	b.size = 0
	return err
}

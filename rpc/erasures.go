package rpc

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/erasure"
)

// erasureService implements ErasureService.
type erasureService struct {
	graphgrpc.UnimplementedErasureServiceServer
	*Server
}

// saltBytes is how long the salt of a receipt is.
const saltBytes = 16

func (a *erasureService) Erase(ctx context.Context, req *pb.EraseRequest) (*pb.Erasure, error) {
	id, asked, matches, err := subjectOf(req)
	if err != nil {
		return nil, err
	}
	st, err := a.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	e := st.erasure(newID(), tenantOf(ctx))
	e.Salt = make([]byte, saltBytes)
	e.AllDeleted = req.GetDeletedBefore() && id == ""
	err = st.choose(e, id, matches)
	if errors.Is(err, graph.NotFound) && req.GetDeletedBefore() {
		err = a.former(e, id)
	}
	if err != nil {
		return nil, err
	}
	if len(e.Sessions) == 0 && !e.AllDeleted {
		return nil, &graph.Error{Kind: graph.NotFound, Message: "no session has this metadata"}
	}
	_, _ = rand.Read(e.Salt) // crypto/rand never fails
	e.Subject = erasure.Subject(e.Salt, asked)
	if e, err = (Erasures{a.Server}).Save(ctx, e); err != nil {
		return nil, err
	}
	return erasureOf(e, nil), nil
}

// former is for a session that is no longer there, and of which an event still tells.
func (a *erasureService) former(e *logpb.Erasure, id string) error {
	at, err := a.machine.FormerPositions(graph.Tenant(e.OfTenant), map[string]bool{id: true})
	if err == nil && at[id] == 0 {
		err = &graph.Error{Kind: graph.NotFound, ResourceType: "session", ResourceName: id,
			Message: fmt.Sprintf("no record or event refers to session %s; to purge all earlier deletions from disk, erase by subject", id)}
	}
	e.Sessions = []*logpb.ErasedSession{{Id: id, Position: uint64(at[id])}}
	return err
}

// erasure is one that begins now.
func (st *readState) erasure(name string, t graph.Tenant) *logpb.Erasure {
	digest := fsm.Digest(st.System())
	return &logpb.Erasure{
		Name: name, OfTenant: uint32(t), Step: logpb.ErasureStep_ERASURE_STEP_DELETING, Started: time.Now().UnixNano(), DigestBefore: digest[:], BeganAt: uint64(st.revision),
	}
}

// subjectOf says what was asked for, in one text, and which sessions that are: one of an id, or those that match.
func subjectOf(req *pb.EraseRequest) (id, asked string, matches func(*pb.Session) bool, err error) {
	key, value := req.GetMetadataKey(), req.GetMetadataValue()
	switch {
	case req.GetSessionId() != "" && key+value != "":
		return "", "", nil, graph.Invalidf("metadata_key", "must be empty with a session_id")
	case req.GetSessionId() != "":
		id, err := graph.CheckSessionID("session_id", req.GetSessionId())
		return id, "session " + id, nil, err
	case key == "":
		return "", "", nil, graph.Invalidf("session_id", "or metadata_key is required")
	}
	return "", subjectText(key, value), func(s *pb.Session) bool { return isAbout(s, key, value) }, nil
}

func subjectText(key, value string) string { return "subject " + key + "=" + value }

// isAbout says whether the metadata of a session have a value under a key.
func isAbout(s *pb.Session, key, value string) bool {
	had, ok := s.GetMetadata()[key]
	return ok && had == value
}

// choose notes the sessions of an erasure, and refuses those under a legal hold.
func (st *readState) choose(e *logpb.Erasure, id string, matches func(*pb.Session) bool) error {
	if id != "" {
		_, rec, err := sessionOf(st.view, id)
		if err != nil {
			return err
		}
		return st.take(e, rec.Position, id, false)
	}
	for entry, err := range st.view.Walk(graph.Walk{Type: sessionType, OldestFirst: true}) {
		if err != nil {
			return err
		}
		s, err := st.sessionAt(entry.Position)
		if err == nil && matches(s) {
			err = st.take(e, entry.Position, s.Id, false)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// take notes a session. One under a legal hold is refused, but for an erasure that is made again: that waits for the end of the hold.
func (st *readState) take(e *logpb.Erasure, at graph.Position, id string, again bool) error {
	if len(e.Sessions) == graph.MaxErasedSessions {
		return &graph.Error{Kind: graph.Exhausted, Message: fmt.Sprintf("more than %d sessions have this metadata: erase some of them by id first", graph.MaxErasedSessions)}
	}
	a, err := st.view.Archive(at)
	if err != nil {
		return err
	}
	if h := a.GetHold(); h != nil && !again {
		return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonHeld, ResourceType: "session", ResourceName: id,
			Message: fmt.Sprintf("session %s is under a legal hold (%s): nothing is erased", id, h.Reason)}
	}
	nodes, err := st.view.CountNodes(at, 0)
	if err != nil {
		return err
	}
	edges, err := st.Whole(graph.Tenant(e.OfTenant)).CountSessionEdges(at)
	if isEvicted(a) {
		nodes, edges = a.Nodes, a.Edges
	}
	e.Sessions = append(e.Sessions, &logpb.ErasedSession{Id: id, Position: uint64(at)})
	e.Nodes, e.Edges = e.Nodes+nodes, e.Edges+edges
	return err
}

func (a *erasureService) Show(ctx context.Context, req *pb.ShowErasureRequest) (*pb.Erasure, error) {
	all, secret, err := a.erasures(ctx)
	if err != nil {
		return nil, err
	}
	for _, e := range all {
		if e.Name == req.GetErasureId() {
			return erasureOf(e, secret), nil
		}
	}
	return nil, &graph.Error{Kind: graph.NotFound, Message: fmt.Sprintf("erasure %.80q not found", req.GetErasureId()), ResourceType: "erasure", ResourceName: req.GetErasureId()}
}

func (a *erasureService) List(ctx context.Context, _ *pb.ListErasuresRequest) (*pb.ListErasuresResponse, error) {
	all, _, err := a.erasures(ctx)
	reply := &pb.ListErasuresResponse{}
	for _, e := range all {
		reply.Erasures = append(reply.Erasures, erasureOf(e, nil))
	}
	return reply, err
}

func (a *erasureService) Key(ctx context.Context, _ *pb.ErasureKeyRequest) (*pb.ErasureKey, error) {
	if err := a.awaitBootstrap(ctx); err != nil {
		return nil, err
	}
	key := a.machine.Store().System().Key
	return &pb.ErasureKey{Ed25519PublicKey: erasure.PublicKey(key[:])}, nil
}

// erasures are those of the caller's tenant, and the secret of the cluster.
func (a *erasureService) erasures(ctx context.Context) (own []*logpb.Erasure, secret []byte, err error) {
	st, err := a.beginRead(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer st.Close()
	all, err := st.Erasures()
	for _, e := range all {
		if e.OfTenant == uint32(tenantOf(ctx)) {
			own = append(own, e)
		}
	}
	key := st.System().Key
	return own, key[:], err
}

// erasureOf is an erasure as callers see it, with its receipt when the secret of the cluster is given.
func erasureOf(e *logpb.Erasure, secret []byte) *pb.Erasure {
	shown := &pb.Erasure{
		ErasureId: e.Name, State: strings.ToLower(strings.TrimPrefix(e.Step.String(), "ERASURE_STEP_")), Sessions: int32(len(e.Sessions)), Nodes: e.Nodes, Edges: e.Edges,
		StartedAt: graph.Timestamp(e.Started), Problem: e.Problem,
	}
	if e.Finished != 0 {
		shown.FinishedAt = graph.Timestamp(e.Finished)
	}
	for _, m := range e.Members {
		shown.Members = append(shown.Members, &pb.ErasureMember{NodeId: m.NodeId, PurgedAt: graph.Timestamp(m.Purged)})
	}
	if len(e.Receipt) > 0 && secret != nil {
		shown.Receipt = erasure.Sealed(e, secret)
	}
	return shown
}

var _ erasure.Graph = Erasures{}

// Erasures is the graph as erasures work on it.
type Erasures struct{ server *Server }

// Erasures is what a worker that erases works on.
func (s *Server) Erasures() Erasures { return Erasures{s} }

// Version counts what may have changed erasures.
func (e Erasures) Version() uint64 { return e.server.machine.Store().ErasuresVersion() }

// All are the erasures that the graph remembers.
func (e Erasures) All() ([]*logpb.Erasure, error) {
	snap := e.server.machine.Store().Snapshot()
	defer snap.Close()
	return snap.Erasures()
}

// Save replaces the state of an erasure by a newer one.
func (e Erasures) Save(ctx context.Context, next *logpb.Erasure) (*logpb.Erasure, error) {
	if _, err := e.server.proposeInternal(ctx, 0, &logpb.Command{Operation: &logpb.Command_SetErasure{SetErasure: &logpb.SetErasure{Erasure: next}}}); err != nil {
		return nil, err
	}
	all, err := e.All()
	for _, now := range all {
		if now.Name == next.Name {
			return now, err
		}
	}
	return nil, errors.Join(err, fmt.Errorf("erasure %s no longer exists", next.Name))
}

// Again begins erasures anew, unless the state knows them, for what they had erased and a backup has brought back: their sessions, and those of their subjects
// that had been deleted before them and so are in no receipt. What was made after an erasure stays.
func (e Erasures) Again(ctx context.Context, all []erasure.Receipt) error {
	st, err := e.server.beginRead(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	known, err := st.Erasures()
	if err != nil {
		return err
	}
	var open []*repetition
	for _, r := range all {
		if !slices.ContainsFunc(known, func(k *logpb.Erasure) bool { return k.Name == r.Erasure }) {
			open = append(open, repetitionOf(r, st.erasure(r.Erasure, tenantOf(ctx))))
		}
	}
	if len(open) == 0 {
		return nil
	}
	problems, err := st.repeat(open)
	if err != nil {
		return err
	}
	if err := e.former(st, open); err != nil {
		return err
	}
	for _, r := range open {
		if len(r.state.Sessions) > 0 || r.AllDeleted {
			_, err := e.Save(ctx, r.state)
			problems = append(problems, err)
		}
	}
	return errors.Join(problems...)
}

// former notes the sessions of repetitions that were deleted before the backup was taken, and of which its events tell.
func (e Erasures) former(st *readState, open []*repetition) error {
	gone := map[string]bool{}
	for _, r := range open {
		for id := range r.sessions {
			_, there, err := st.view.NodeByID(id)
			if err != nil {
				return err
			}
			gone[id] = !there
		}
	}
	at, err := e.server.machine.FormerPositions(graph.Tenant(open[0].state.OfTenant), gone)
	for _, r := range open {
		for _, id := range r.Sessions {
			if at[id] != 0 {
				r.state.Sessions = append(r.state.Sessions, &logpb.ErasedSession{Id: id, Position: uint64(at[id])})
			}
		}
	}
	return err
}

// repetition is an erasure that may have to be made again.
type repetition struct {
	erasure.Receipt
	sessions map[string]bool
	state    *logpb.Erasure
}

func repetitionOf(r erasure.Receipt, state *logpb.Erasure) *repetition {
	state.Subject, state.Salt, state.BeganAt, state.AllDeleted = r.Subject, r.Salt, r.Began(), r.AllDeleted
	again := &repetition{r, map[string]bool{}, state}
	for _, id := range r.Sessions {
		again.sessions[id] = true
	}
	return again
}

// has says that the erasure was of a session.
func (r *repetition) has(s *pb.Session, created graph.Revision) bool {
	if uint64(created) > r.Began() {
		return false
	}
	if r.sessions[s.Id] {
		return true
	}
	for key, value := range s.Metadata {
		if bytes.Equal(r.Subject, erasure.Subject(r.Salt, subjectText(key, value))) {
			return true
		}
	}
	return false
}

// repeat notes the sessions of repetitions. A problem with one must not keep the others.
func (st *readState) repeat(open []*repetition) (problems []error, err error) {
	for entry, err := range st.view.Walk(graph.Walk{Type: sessionType, OldestFirst: true}) {
		if err != nil {
			return nil, err
		}
		rec, ok, err := st.view.NodeAt(entry.Position)
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		n, err := rec.Node()
		if err != nil {
			return nil, err
		}
		for _, r := range open {
			if s := n.GetSession(); r.has(s, rec.Created) {
				if err := st.take(r.state, entry.Position, s.Id, true); err != nil {
					problems = append(problems, fmt.Errorf("erasure %s: %w", r.Erasure, err))
				}
			}
		}
	}
	return problems, nil
}

// Delete deletes a session and its archives, as far as they are there.
func (e Erasures) Delete(ctx context.Context, of *logpb.Erasure, s *logpb.ErasedSession) error {
	tenant, at := graph.Tenant(of.OfTenant), graph.Position(s.Position)
	snap := e.server.machine.Store().Snapshot()
	defer snap.Close()
	_, there, err := snap.View(tenant).NodeAt(at)
	if err != nil {
		return err
	}
	a, err := snap.View(tenant).Archive(at)
	if err != nil {
		return err
	}
	archiver := e.server.archiver.Load()
	if a.GetArchiveId() != "" && archiver == nil {
		return errNoVault
	}
	switch {
	case there && (isEvicted(a) || a.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_DELETING):
		if err := (*archiver).Know(ctx); err != nil {
			return err
		}
		return (*archiver).DeleteSeen(ctx, a, nil)
	case there:
		_, err := e.server.proposeInternal(ctx, tenant, &logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: s.Id, Position: s.Position}}})
		return err
	}
	return nil
}

// Gone says that no row is left of the sessions of an erasure, and no archive.
func (e Erasures) Gone(ctx context.Context, of *logpb.Erasure) (bool, error) {
	snap := e.server.machine.Store().Snapshot()
	defer snap.Close()
	if _, sweeping, err := snap.DoomedTenant(); err != nil || sweeping {
		return false, err
	}
	whole, archiver, ids := snap.Whole(graph.Tenant(of.OfTenant)), e.server.archiver.Load(), map[string]bool{}
	for _, s := range of.Sessions {
		_, there, err := whole.NodeAt(graph.Position(s.Position))
		if err != nil || there {
			return false, err
		}
		a, err := whole.Archive(graph.Position(s.Position))
		if err != nil {
			return false, err
		}
		switch {
		case a == nil:
		case archiver == nil:
			return false, errNoVault
		case (*archiver).MayLand(a):
			return false, nil
		default:
			return false, (*archiver).Tidy(ctx) // all of them, once
		}
		ids[s.Id] = true
	}
	if of.AllDeleted {
		switch left, err := orphaned(snap, graph.Tenant(of.OfTenant)); {
		case err != nil:
			return false, err
		case left && archiver == nil:
			return false, errNoVault
		case left:
			return false, (*archiver).Tidy(ctx)
		}
	}
	if archiver == nil || len(ids) == 0 {
		return true, nil
	}
	err := (*archiver).Sought(ctx, ids)
	return err == nil, err
}

// orphaned says that there may be an archive of a session that is gone.
func orphaned(snap *store.Snapshot, t graph.Tenant) (bool, error) {
	whole := snap.Whole(t)
	for row, err := range snap.Archives(t, 0) {
		if err != nil {
			return false, err
		}
		if _, there, err := whole.NodeAt(row.Session); err != nil || !there {
			return err == nil, err
		}
	}
	return false, nil
}

// EraseTraces takes ids out of the events and outcomes that tell of the sessions of an erasure.
func (e Erasures) EraseTraces(ctx context.Context, of *logpb.Erasure) error {
	sessions := map[graph.Position]bool{}
	for _, s := range of.Sessions {
		sessions[graph.Position(s.Position)] = true
	}
	if of.AllDeleted {
		sessions = nil
	}
	tenant := graph.Tenant(of.OfTenant)
	for found, err := range e.server.machine.Traces(tenant, sessions) {
		if err == nil {
			_, err = e.server.proposeInternal(ctx, tenant, &logpb.Command{Operation: &logpb.Command_EraseTraces{EraseTraces: found}})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Now is where the state stands.
func (e Erasures) Now() erasure.State {
	sys := e.server.machine.Store().System()
	now := erasure.State{
		Index: sys.Applied, Digest: fsm.Digest(sys), Cluster: sys.ClusterID, Lineage: fmt.Sprintf("%08x", sys.Lineage), Revision: uint64(fsm.Revision(sys)), Secret: sys.Key[:],
	}
	if sys.Base > 0 {
		now.Before = sys.Base - fsm.RevisionLeap/2
	}
	return now
}

package rpc

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/auth"
)

// erasureService implements ErasureService.
type erasureService struct {
	graphgrpc.UnimplementedErasureServiceServer
	*Server
}

// saltBytes is how long the salt of a receipt is.
const saltBytes = 16

func (a *erasureService) Erase(ctx context.Context, req *pb.EraseRequest) (*pb.Erasure, error) {
	id, asked, err := subjectOf(req)
	if err != nil {
		return nil, err
	}
	st, err := a.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	p := st.newErasurePlan(newID(), tenantOf(ctx))
	if c := callOf(ctx); c.tenant != graph.DefaultTenant {
		p.TenantName = c.tenantName
	}
	p.Salt = make([]byte, saltBytes)
	_, _ = rand.Read(p.Salt) // crypto/rand never fails
	p.Subject, p.AllDeleted = erasure.Subject(p.Salt, asked), req.GetDeletedBefore() && id == ""
	if id == "" {
		err = p.addSubject(st, req.GetMetadataKey(), req.GetMetadataValue())
	} else if err = p.addSession(st, id); errors.Is(err, graph.NotFound) && req.GetDeletedBefore() {
		err = a.addDeletedSession(st, p, id)
	}
	if err == nil && id != "" {
		err = p.addMemories(st)
	}
	if err != nil {
		return nil, err
	}
	// Nodes of the previous release show a draft as if it were the receipt, so it is stored for them only if it must be.
	if st.System().FeatureLevel >= 2 || p.draft.Unmatched != nil {
		p.draft.Store(p.Erasure)
	}
	e, err := Erasures{a.Server}.Save(ctx, p.Erasure)
	if err != nil {
		return nil, err
	}
	return erasureOf(e, nil), nil
}

// subjectOf validates a request. It returns the session id, if there is one, and the text that the receipt has a hash of.
func subjectOf(req *pb.EraseRequest) (id, asked string, err error) {
	key, value := req.GetMetadataKey(), req.GetMetadataValue()
	switch {
	case req.GetSessionId() != "" && key+value != "":
		return "", "", graph.Invalidf("metadata_key", "must be empty with a session_id")
	case req.GetSessionId() != "":
		id, err := graph.CheckSessionID("session_id", req.GetSessionId())
		return id, "session " + id, err
	case key == "":
		return "", "", graph.Invalidf("session_id", "or metadata_key is required")
	case len(key) > graph.MaxMetadataKeyBytes:
		return "", "", graph.Invalidf("metadata_key", "is %d bytes, at most %d", len(key), graph.MaxMetadataKeyBytes)
	}
	return "", subjectText(key, value), nil
}

func subjectText(key, value string) string { return "subject " + key + "=" + value }

// An erasurePlan is a new erasure while its sessions are being selected.
type erasurePlan struct {
	*logpb.Erasure
	draft erasure.Draft
}

// newErasurePlan returns the plan of an erasure that begins at this state.
func (st *readState) newErasurePlan(name string, t graph.Tenant) *erasurePlan {
	digest := fsm.Digest(st.System())
	return &erasurePlan{Erasure: &logpb.Erasure{
		Name: name, OfTenant: uint32(t), Step: logpb.ErasureStep_ERASURE_STEP_DELETING, Started: time.Now().UnixNano(),
		DigestBefore: digest[:], BeganAt: uint64(st.revision),
	}}
}

// addDeletedSession adds a session that no longer exists but that an event or a memory still refers to.
func (a *erasureService) addDeletedSession(st *readState, p *erasurePlan, id string) error {
	remembered, err := st.hasDerivedMemories(id)
	if err != nil {
		return err
	}
	at, err := a.machine.FormerPositions(graph.Tenant(p.OfTenant), map[string]bool{id: true})
	if err == nil && at[id] == 0 && !remembered {
		err = &graph.Error{Kind: graph.NotFound, ResourceType: "session", ResourceName: id,
			Message: fmt.Sprintf("no record or event refers to session %s; to purge all earlier deletions from disk, erase by subject", id)}
	}
	p.Sessions = []*logpb.ErasedSession{{Id: id, Position: uint64(at[id])}}
	return err
}

func (p *erasurePlan) addSession(st *readState, id string) error {
	_, rec, err := sessionOf(st.view, id)
	if err != nil {
		return err
	}
	return p.addRequested(st, rec.Position)
}

// addSubject adds the sessions that have a metadata entry, or had it before plugins ran.
func (p *erasurePlan) addSubject(st *readState, key, value string) error {
	subject, err := st.newSubjectMatcher(graph.Tenant(p.OfTenant), key, value)
	if err != nil {
		return err
	}
	for entry, err := range st.view.Walk(graph.Walk{Type: sessionType, OldestFirst: true}) {
		if err != nil {
			return err
		}
		matches, err := subject.matches(entry.Position)
		if matches {
			err = p.addRequested(st, entry.Position)
		}
		if err != nil {
			return err
		}
	}
	p.draft.MaskedSubject = erasure.Subject(p.Salt, subject.digest)
	tenant := cmp.Or(p.TenantName, graph.DefaultTenantName)
	refusal := &graph.Error{Kind: graph.NotFound, Message: fmt.Sprintf("no session of tenant %q has this metadata", tenant)}
	if subject.unmatched > 0 {
		p.draft.Unmatched = erasure.NewUnmatched(key, subject.unmatched)
		refusal.Reason, refusal.Message = "SUBJECT_MASKED", "no session matches, but "+p.draft.Unmatched.Warning
	}
	if err := p.addMemories(st); err != nil {
		return err
	}
	if len(p.Sessions) == 0 && p.Memories == 0 && !p.AllDeleted {
		return refusal
	}
	return nil
}

// addRequested is add for a caller's request, which a legal hold or too many sessions refuse.
func (p *erasurePlan) addRequested(st *readState, at graph.Position) error {
	if len(p.Sessions) == graph.MaxErasedSessions {
		return &graph.Error{Kind: graph.Exhausted, Message: fmt.Sprintf("more than %d sessions have this metadata: erase some of them by id first", graph.MaxErasedSessions)}
	}
	a, err := st.view.Archive(at)
	if err != nil {
		return err
	}
	if h := a.GetHold(); h != nil {
		return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonHeld, ResourceType: "session", ResourceName: a.SessionId,
			Message: fmt.Sprintf("session %s is under a legal hold (%s): nothing is erased", a.SessionId, h.Reason)}
	}
	return p.add(st, at)
}

// add adds the session at a position, with its counts.
func (p *erasurePlan) add(st *readState, at graph.Position) error {
	rec, _, err := st.view.NodeAt(at)
	if err != nil {
		return err
	}
	n, err := rec.Node()
	if err != nil {
		return err
	}
	a, err := st.view.Archive(at)
	if err != nil {
		return err
	}
	nodes, err := st.view.CountNodes(at, 0)
	if err != nil {
		return err
	}
	edges, err := st.Whole(graph.Tenant(p.OfTenant)).CountSessionEdges(at)
	if isEvicted(a) {
		nodes, edges = a.Nodes, a.Edges
	}
	if created := uint64(rec.Created); !p.AllDeleted && (len(p.Sessions) == 0 || created < p.draft.FirstRevision) {
		p.draft.FirstRevision = created
	}
	p.Sessions = append(p.Sessions, &logpb.ErasedSession{Id: n.Id, Position: uint64(at)})
	p.Nodes, p.Edges = p.Nodes+nodes, p.Edges+edges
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

// erasures returns those of the caller's tenant, for an operator also the deletions of tenants, and the cluster's key.
func (a *erasureService) erasures(ctx context.Context) (own []*logpb.Erasure, secret []byte, err error) {
	st, err := a.beginRead(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer st.Close()
	all, err := st.Erasures()
	for _, e := range all {
		if e.OfTenant == uint32(tenantOf(ctx)) || e.WholeTenant && callOf(ctx).identity.Role == auth.Operator {
			own = append(own, e)
		}
	}
	key := st.System().Key
	return own, key[:], err
}

// erasureOf is an erasure as callers see it, with its receipt when the secret of the cluster is given.
func erasureOf(e *logpb.Erasure, secret []byte) *pb.Erasure {
	shown := &pb.Erasure{
		ErasureId: e.Name, State: strings.ToLower(strings.TrimPrefix(e.Step.String(), "ERASURE_STEP_")), Sessions: int32(len(e.Sessions)) + int32(e.TenantSessions), Nodes: e.Nodes, Edges: e.Edges,
		StartedAt: graph.Timestamp(e.Started), Problem: e.Problem, Memories: e.Memories,
	}
	if e.WholeTenant {
		shown.DeletedTenant = e.TenantName
	}
	if e.Finished != 0 {
		shown.FinishedAt = graph.Timestamp(e.Finished)
	}
	for _, m := range e.Members {
		shown.Members = append(shown.Members, &pb.ErasureMember{NodeId: m.NodeId, PurgedAt: graph.Timestamp(m.Purged)})
	}
	if u := erasure.DraftOf(e).Unmatched; u != nil {
		shown.UnmatchedKey, shown.SessionsUnmatched = u.Key, u.Sessions
	}
	if len(e.Signature) > 0 && secret != nil {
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
func (e Erasures) All() ([]*logpb.Erasure, error) { return erasuresIn(e.server.machine.Store()) }

func erasuresIn(s *store.Store) ([]*logpb.Erasure, error) {
	snap := s.Snapshot()
	defer snap.Close()
	return snap.Erasures()
}

func setErasure(e *logpb.Erasure) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_SetErasure{SetErasure: &logpb.SetErasure{Erasure: e}}}
}

func deleteErased(s *logpb.ErasedSession) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: s.Id, Position: s.Position}}}
}

// Save replaces the state of an erasure by a newer one.
func (e Erasures) Save(ctx context.Context, next *logpb.Erasure) (*logpb.Erasure, error) {
	if _, err := e.server.proposeInternal(ctx, 0, setErasure(next)); err != nil {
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

// Delete deletes a session and its archives, as far as they are there.
func (e Erasures) Delete(ctx context.Context, of *logpb.Erasure, s *logpb.ErasedSession) error {
	tenant, at := graph.Tenant(of.OfTenant), graph.Position(s.Position)
	ctx = forTenant(ctx, tenant)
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
		_, err := e.server.proposeInternal(ctx, tenant, deleteErased(s))
		return err
	}
	return nil
}

// Gone reports whether no row and no archive is left of the sessions of an erasure. That of a whole tenant lists no
// sessions, so Gone first deletes what the tenant has.
func (e Erasures) Gone(ctx context.Context, of *logpb.Erasure) (bool, error) {
	ctx = forTenant(ctx, graph.Tenant(of.OfTenant))
	if of.WholeTenant {
		if done, err := e.emptyTenant(ctx, of); err != nil || !done {
			return false, err
		}
	}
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
	if of.WholeTenant {
		err := e.deleteStrayArchives(ctx)
		return err == nil, err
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

// EraseTraces deletes the memories of an erasure, and removes the ids of its sessions from events and outcomes.
func (e Erasures) EraseTraces(ctx context.Context, of *logpb.Erasure) error {
	return e.applier().eraseTraces(ctx, graph.Tenant(of.OfTenant), of)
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

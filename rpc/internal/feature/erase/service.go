// Package erase serves erasures: it selects the records of a session, a subject or a tenant, removes them from the graph,
// and does so again on a restored backup.
//
// The worker in rpc/internal/feature/erase/erasure drives an erasure through its steps, purges the disks and signs the receipt.
package erase

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// Engine is what the service needs of a [txn.Engine].
type Engine interface {
	Begin(context.Context, proto.Message) (*txn.Txn, error)
	AwaitBootstrap(context.Context) error
	AwaitConsistency(context.Context) error
	BeginRead(context.Context) (*txn.Snapshot, error)
	OpenSnapshot(context.Context) (*txn.Snapshot, error)
	MarkErased(ctx context.Context, t graph.Tenant, keys [][]byte) error
	ProposeInternal(context.Context, graph.Tenant, *logpb.Command) (fsm.Result, error)
}

// Service implements ErasureService.
type Service struct {
	graphgrpc.UnimplementedErasureServiceServer
	Engine  Engine
	Machine *fsm.Machine
	Logger  hclog.Logger
	// Memory bounds the searches for quotes.
	Memory *admission.HeavyWork
	// Archiver returns the archiver, or an error if no vault is configured.
	Archiver func() (Archiver, error)
	// ForgetSession, if not nil, deletes a session from the model registry.
	ForgetSession func(ctx context.Context, id string) (bool, error)
	// CallsWithValue, if not nil, yields at least the responses that have a value in their metadata.
	CallsWithValue func(ctx context.Context, st *txn.Snapshot, value string) iter.Seq2[stored.Node, error]
	// ExperimentCalls, if not nil, yields at least the responses of experiments.
	ExperimentCalls func(context.Context, *txn.Snapshot) iter.Seq2[stored.Node, error]

	// replaying serializes replays.
	replaying sync.Mutex
}

// An Archiver reads and deletes archives. Its methods are those of archives.Archiver.
type Archiver interface {
	DeleteSeen(ctx context.Context, state *logpb.ArchiveState, p *logpb.RetentionPolicy) error
	VerifyIdentity(ctx context.Context) error
	MayBeUploading(orphan *logpb.ArchiveState) bool
	Tidy(ctx context.Context) error
	Sought(ctx context.Context, sessionIDs map[string]bool) error
	TidyStates(context.Context, []archival.Archived) error
	DeleteTenantArchives(context.Context) error
	ReadNodes(ctx context.Context, state *logpb.ArchiveState, visit func(*pb.Node)) error
	CheckLost(ctx context.Context, err error) error
}

// newSalt returns the salt of a receipt.
func newSalt() []byte {
	salt := make([]byte, 16)
	_, _ = rand.Read(salt) // crypto/rand never fails
	return salt
}

// Erase starts an erasure.
func (a *Service) Erase(ctx context.Context, req *pb.EraseRequest) (*pb.Erasure, error) {
	e, err := a.start(ctx, req)
	if err != nil {
		return nil, err
	}
	return erasureOf(e, nil), nil
}

// EraseLate erases a session that a late report has shown to belong to an earlier erasure, and deletes it before it
// returns. It does nothing if the session is gone or under a legal hold.
func (a *Service) EraseLate(ctx context.Context, sessionID string) error {
	e, err := a.start(ctx, &pb.EraseRequest{SessionId: sessionID})
	if errors.Is(err, graph.NotFound) || txn.HasReason(err, graph.ReasonHeld) {
		return nil
	}
	if errors.Is(err, graph.Exhausted) { // exporters retry after this error
		return &txn.LogError{Kind: txn.Overloaded, Err: errors.New(err.Error())}
	}
	if err != nil {
		return err
	}
	if erasure.DraftOf(e).Phase() != erasure.Resolving { // the worker was faster
		return nil
	}
	resolved, err := a.Graph().Resolve(ctx, e)
	if err != nil {
		return err
	}
	if _, err := a.Graph().Save(ctx, resolved); err != nil || erasure.DraftOf(resolved).Phase() != erasure.Deleting {
		return nil // the worker was faster, or needs the session to find the rest
	}
	if err := a.Graph().Delete(ctx, e, e.Sessions[0]); !errors.Is(err, graph.NotFound) {
		return err
	}
	return nil
}

// EraseTasks starts erasures for the calls of results whose dataset items were erased while they ran.
func (a *Service) EraseTasks(ctx context.Context, results []*pb.DatasetRunItem) error {
	const resultsPerErasure = 32 // their ids must fit into a draft
	st, err := a.Engine.BeginRead(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	for some := range slices.Chunk(results, resultsPerErasure) {
		p := newRequestedPlan(ctx, st)
		p.Subject = receipt.Subject(p.Salt, "late results")
		p.Memories = int64(len(some))
		p.setTasks(some)
		if _, err := a.Graph().Save(ctx, p.record()); err != nil {
			return err
		}
	}
	return nil
}

func newRequestedPlan(ctx context.Context, st *txn.Snapshot) *erasurePlan {
	p := newErasurePlan(st, txn.NewID(), txn.TenantOf(ctx))
	if c := txn.CallOf(ctx); c.Tenant != graph.DefaultTenant {
		p.TenantName = c.TenantName
	}
	p.Salt = newSalt()
	return p
}

// start stores a new erasure.
func (a *Service) start(ctx context.Context, req *pb.EraseRequest) (*logpb.Erasure, error) {
	p, err := a.plan(ctx, req, false)
	if err != nil {
		return nil, err
	}
	if p.isEmpty() {
		return nil, &graph.Error{Kind: graph.NotFound, Reason: "ONLY_SHARED", Message: fmt.Sprintf(
			"the subject has only records that others share (%d): a dry run lists them, and include_shared erases store items", p.draft.ToReviewCount)}
	}
	if err := a.markRemaining(ctx, p.draft.Confirmed); err != nil {
		return nil, err
	}
	// Only the request finds near misses, and only it knows what a decision has deferred.
	p.toReview = nil
	remover := a.Graph().remover()
	if err := remover.storeOverflow(ctx, p, erasure.Draft{}); err != nil {
		return nil, err
	}
	if err := remover.storeList(ctx, p, p.deferred); err != nil {
		return nil, err
	}
	saved, err := a.Graph().Save(ctx, p.record())
	if errors.Is(err, graph.Exhausted) {
		return nil, cmp.Or(remover.deleteList(ctx, p.Erasure, p.Name), err)
	}
	return saved, err
}

// plan selects the records of a request.
func (a *Service) plan(ctx context.Context, req *pb.EraseRequest, isDryRun bool) (*erasurePlan, error) {
	if req.GetFinish() != nil {
		return a.planFinish(ctx, req, isDryRun)
	}
	key, value, err := selection.SubjectOf(req)
	if err != nil {
		return nil, err
	}
	id, err := checkTarget(req.GetSessionId(), key, value)
	if err != nil {
		return nil, err
	}
	st, err := a.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	p := newRequestedPlan(ctx, st)
	p.AllDeleted = req.GetDeletedBefore() && id == ""
	s := ownership.Subject{Sessions: []string{id}}
	if id == "" {
		s, err = named(st, key, value)
	} else if err = p.addSession(st, id); errors.Is(err, graph.NotFound) && req.GetDeletedBefore() {
		err = a.addDeletedSession(st, p, id)
	}
	if err != nil {
		return nil, err
	}
	s.IncludeShared = req.GetIncludeShared()
	if isDryRun {
		s.ReadArchive = a.archiveReader(ctx)
	}
	if id == "" {
		if a.CallsWithValue != nil && value != "" {
			p.callsWithValue = func(value string) iter.Seq2[stored.Node, error] { return a.CallsWithValue(ctx, st, value) }
		}
		err = p.addSubject(st, s, key, value)
	} else {
		p.Subject = receipt.Subject(p.Salt, "session "+id)
		err = p.addOwned(st, s)
	}
	if err == nil {
		err = a.addCallsWithoutResult(ctx, st, p)
	}
	if err == nil && isDryRun && id == "" {
		err = a.previewQuotes(ctx, st, p)
	}
	return p, err
}

// addCallsWithoutResult lists the calls of experiments that may have run on an erased item.
func (a *Service) addCallsWithoutResult(ctx context.Context, st *txn.Snapshot, p *erasurePlan) error {
	if a.ExperimentCalls == nil {
		return nil
	}
	misses, err := ownership.CallsWithoutResult(p.findings, func() iter.Seq2[stored.Node, error] { return a.ExperimentCalls(ctx, st) })
	p.addNearMisses(misses)
	return err
}

// checkTarget requires either a session or a subject. It returns the session id in lower case, if there is one.
func checkTarget(sessionID, key, value string) (string, error) {
	switch {
	case sessionID != "" && key == subject.User:
		return "", graph.Invalidf("user", "must be empty with a session_id")
	case sessionID != "" && (key != "" || value != ""):
		return "", graph.Invalidf("metadata_key", "must be empty with a session_id")
	case sessionID != "":
		return graph.CheckSessionID("session_id", sessionID)
	case key == "":
		return "", graph.Invalidf("session_id", "or user or metadata_key is required")
	case len(key) > graph.MaxMetadataKeyBytes:
		return "", graph.Invalidf("metadata_key", "is %d bytes, at most %d", len(key), graph.MaxMetadataKeyBytes)
	}
	return "", nil
}

func subjectText(key, value string) string { return "subject " + key + "=" + value }

// addDeletedSession adds a session that no longer exists but that an event or a memory still refers to.
func (a *Service) addDeletedSession(st *txn.Snapshot, p *erasurePlan, id string) error {
	remembered, err := hasDerivedMemories(st, id)
	if err != nil {
		return err
	}
	at, err := a.Machine.FormerPositions(graph.Tenant(p.OfTenant), map[string]bool{id: true})
	if err == nil && at[id] == 0 && !remembered {
		err = &graph.Error{Kind: graph.NotFound, ResourceType: "session", ResourceName: id,
			Message: fmt.Sprintf("no record or event refers to session %s; to purge all earlier deletions from disk, erase by subject", id)}
	}
	p.Sessions = []*logpb.ErasedSession{{Id: id, Position: uint64(at[id])}}
	return err
}

// Show returns an erasure, with its receipt once it has ended.
func (a *Service) Show(ctx context.Context, req *pb.ShowErasureRequest) (*pb.Erasure, error) {
	all, err := a.erasures(ctx, req.GetErasureId())
	if err != nil {
		return nil, err
	}
	if len(all) == 0 || req.GetErasureId() == "" {
		return nil, erasureNotFound(req.GetErasureId())
	}
	return all[0], nil
}

func erasureNotFound(id string) error {
	return &graph.Error{Kind: graph.NotFound, Message: fmt.Sprintf("erasure %.80q not found", id), ResourceType: "erasure", ResourceName: id}
}

// List returns the erasures that the caller may see.
func (a *Service) List(ctx context.Context, _ *pb.ListErasuresRequest) (*pb.ListErasuresResponse, error) {
	all, err := a.erasures(ctx, "")
	return &pb.ListErasuresResponse{Erasures: all}, err
}

// Key returns the public key of receipts.
func (a *Service) Key(ctx context.Context, _ *pb.ErasureKeyRequest) (*pb.ErasureKey, error) {
	if err := a.Engine.AwaitBootstrap(ctx); err != nil {
		return nil, err
	}
	key := a.Machine.Store().System().Key
	return &pb.ErasureKey{Ed25519PublicKey: receipt.PublicKey(key[:])}, nil
}

// erasures returns the erasures of the caller's tenant, ordered by id. An operator also gets the deletions of tenants.
// With an id, it returns only that erasure, with its receipt.
func (a *Service) erasures(ctx context.Context, id string) (own []*pb.Erasure, _ error) {
	st, err := a.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	all, err := st.Erasures()
	if err != nil {
		return nil, err
	}
	known, err := erasuresOf(st.Graph, st.Tenant, all)
	if err != nil {
		return nil, err
	}
	waiting := known.incomplete()
	var secret []byte
	if key := st.System().Key; id != "" {
		secret = key[:]
	}
	paused := jobs.Paused(a.Machine.Store(), jobs.Erasure)
	for _, e := range all {
		isVisible := e.OfTenant == uint32(txn.TenantOf(ctx)) || e.WholeTenant && txn.CallOf(ctx).Identity.Role == auth.Operator
		if !isVisible || id != "" && e.Name != id {
			continue
		}
		if paused && e.Finished == 0 {
			e.Problem = "the erasure job is paused; an operator resumes it with `memory-graph cluster jobs resume erasure`"
		}
		shown := erasureOf(e, secret)
		if w := waiting[e.Name]; w != nil {
			shown.State = w.State
			shown.Undecided = w.Undecided
			shown.Awaits = w.Awaits
			delete(waiting, e.Name)
		}
		own = append(own, shown)
	}
	for name, evicted := range waiting {
		if id == "" || name == id {
			own = append(own, evicted)
		}
	}
	slices.SortFunc(own, func(a, b *pb.Erasure) int { return strings.Compare(a.ErasureId, b.ErasureId) })
	return own, nil
}

// erasureOf returns an erasure as callers see it, with its receipt when the secret of the cluster is given.
func erasureOf(e *logpb.Erasure, secret []byte) *pb.Erasure {
	shown := &pb.Erasure{
		ErasureId: e.Name, State: strings.ToLower(strings.TrimPrefix(e.Step.String(), "ERASURE_STEP_")),
		Sessions: int32(len(e.Sessions)) + int32(e.TenantSessions), Nodes: e.Nodes, Edges: e.Edges,
		StartedAt: graph.Timestamp(e.Started), Problem: e.Problem,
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
	draft := erasure.DraftOf(e)
	shown.Memories = draft.Memories(e)
	shown.Finishes, shown.Kept = draft.Finishes, draft.KeptCount
	shown.Unsearched = draft.Unsearched
	shown.SearchSkipped = draft.SearchSkipped
	shown.RecordsToReview = draft.ToReviewCount
	shown.NearMisses = draft.NearMissCount
	if u := draft.Unmatched; u != nil {
		shown.UnmatchedKey, shown.SessionsUnmatched = u.Key, u.Sessions
	}
	if len(e.Signature) > 0 && secret != nil {
		shown.Receipt = erasure.Sealed(e, secret)
	}
	return shown
}

package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

var _ archival.Sessions = Archives{}

// reasonUnmet: the server does not meet the requirements of a retention policy's level.
const reasonUnmet = txn.ReasonLevelUnmet

// cardPlugin is the plugin that keeps payment cards out of the graph, and cardKind how its settings call them.
const (
	cardPlugin = "pii_redactor"
	cardKind   = "card"
)

// unmet is what a level demands and the server does not do, "" for nothing.
func (s *Server) unmet(ctx context.Context, st *txn.Snapshot, level string) (string, error) {
	switch level {
	case retention.HIPAA:
		return s.missingForHIPAA(st, txn.CallOf(ctx))
	case retention.PCI:
		all, err := st.Plugins()
		if err != nil || slices.ContainsFunc(all, masksCards) {
			return "", err
		}
		return "pci requires that no card numbers enter the graph: run `memory-graph plugin enable " + cardPlugin + "`", nil
	}
	return "", nil
}

// masksCards reports the setting of a plugin that masks payment cards, and refuses what it cannot look at.
func masksCards(p *logpb.PluginSetting) bool {
	var config struct {
		Kinds []string `json:"kinds"`
	}
	if p.Name != cardPlugin || !p.Enabled || p.OnError != "refuse" || len(p.Config) > 0 && json.Unmarshal(p.Config, &config) != nil {
		return false
	}
	return len(config.Kinds) == 0 || slices.Contains(config.Kinds, cardKind)
}

// PermitPlugin refuses to change a plugin so that it no longer does what a retention policy demands. Sessions are under that policy already.
func PermitPlugin(rows *store.Store, next *logpb.PluginSetting) error {
	if next.Name != cardPlugin || masksCards(next) {
		return nil
	}
	snap := rows.Snapshot()
	defer snap.Close()
	tenants, err := snap.Tenants()
	if err != nil {
		return err
	}
	for _, t := range append(tenants, tenancy.Default()) {
		all, err := snap.TenantPolicies(graph.Tenant(t.Id))
		if err != nil {
			return err
		}
		if at := slices.IndexFunc(all, func(p *logpb.RetentionPolicy) bool { return p.Level == retention.PCI }); at >= 0 {
			return &graph.Error{Kind: graph.Precondition, Reason: reasonUnmet, ResourceType: "plugin", ResourceName: next.Name, Message: fmt.Sprintf(
				"retention policy %s has level pci, which requires %s to mask card numbers: remove the policy of tenant %s first, or change its level",
				all[at].Name, cardPlugin, t.Name)}
		}
	}
	return nil
}

// checkRetentionPolicy refuses a new session whose metadata names a retention policy that does not exist, or whose
// level's requirements the server does not meet.
func (s *Server) checkRetentionPolicy(ctx context.Context, metadata map[string]string) error {
	name := metadata[retention.MetadataKey]
	if name == "" {
		return nil
	}
	st, err := s.engine.BeginRead(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	all, err := st.Policies()
	if err != nil {
		return err
	}
	at := slices.IndexFunc(all, func(p *logpb.RetentionPolicy) bool { return p.Name == name })
	if at < 0 {
		return graph.Invalidf("metadata."+retention.MetadataKey, "%.80q is not a retention policy; `memory-graph archive policy list` lists them", name)
	}
	return s.met(ctx, st, all[at].Level)
}

func (s *Server) met(ctx context.Context, st *txn.Snapshot, level string) error {
	why, err := s.unmet(ctx, st, level)
	if err == nil && why != "" {
		err = &graph.Error{Kind: graph.Precondition, Reason: reasonUnmet, Message: why}
	}
	return err
}

func (a *archiveService) ListPolicies(ctx context.Context, _ *pb.ListRetentionPoliciesRequest) (*pb.ListRetentionPoliciesResponse, error) {
	st, err := a.engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	all, err := st.Policies()
	reply := &pb.ListRetentionPoliciesResponse{}
	for _, p := range all {
		shown := policyOf(p)
		shown.Unmet, err = a.unmet(ctx, st, p.Level)
		if err == nil && shown.Unmet == "" && p.Level == retention.PCI {
			shown.Unmet, err = earlierCheckpoints(st, all, p)
		}
		if err != nil {
			return nil, err
		}
		reply.Policies = append(reply.Policies, shown)
	}
	return reply, err
}

// earlierCheckpoints names a session under a policy that has checkpoints from before the policy applied, or returns "".
func earlierCheckpoints(st *txn.Snapshot, all []*logpb.RetentionPolicy, p *logpb.RetentionPolicy) (string, error) {
	count := func(session graph.Position) (int64, error) {
		records, err := st.Graph.CountNodes(session, stored.CheckpointType)
		blobs, otherErr := st.Graph.CountNodes(session, stored.BlobType)
		return records + blobs, errors.Join(err, otherErr)
	}
	if total, err := count(0); err != nil || total == 0 {
		return "", err
	}
	for s, err := range stored.Walk(st.Graph, graph.Walk{Type: stored.SessionType}) {
		var found int64
		if err == nil && retention.Of(all, s.GetSession().GetMetadata()) == p {
			found, err = count(s.Record.Position)
		}
		if err != nil {
			return "", err
		}
		if found > 0 {
			return "pci allows no checkpoints, which plugins cannot read: delete those of session " + s.Id, nil
		}
	}
	return "", nil
}

func policyOf(p *logpb.RetentionPolicy) *pb.RetentionPolicy {
	return &pb.RetentionPolicy{Name: p.Name, Days: int32(p.Days), Level: p.Level, AutoDelete: p.AutoDelete, IsDefault: p.IsDefault, PerCall: p.PerCall}
}

func (a *archiveService) SetPolicy(ctx context.Context, req *pb.RetentionPolicy) (*pb.RetentionPolicy, error) {
	p := &logpb.RetentionPolicy{Name: req.GetName(), Level: strings.ToLower(req.GetLevel()), AutoDelete: req.GetAutoDelete(), IsDefault: req.GetIsDefault()}
	p.Tenant = policyTenant(ctx)
	p.PerCall = req.GetPerCall()
	if p.PerCall {
		if err := a.engine.RequireLevel(ctx, txn.RolloverLevel, "a per-call retention policy"); err != nil {
			return nil, err
		}
	}
	if p.Level == "" {
		p.Level = retention.Standard
	}
	switch {
	case req.GetDays() < 0:
		return nil, graph.Invalidf("days", "is %d, must be 0 to %d", req.GetDays(), retention.MaxDays)
	case req.GetDays() == 0:
		p.Days = retention.Days(p.Level)
	default:
		p.Days = uint32(req.GetDays())
	}
	p.AutoDelete = p.AutoDelete || p.Level == retention.GDPR
	if err := fsm.CheckPolicy(p); err != nil {
		return nil, err
	}
	err := a.replacePolicy(ctx, p.Name, func(st *txn.Snapshot, change uint64) (*logpb.Command, error) {
		p.Change = change
		return &logpb.Command{Operation: &logpb.Command_SetPolicy{SetPolicy: &logpb.SetPolicy{Policy: p}}}, a.met(ctx, st, p.Level)
	})
	return policyOf(p), err
}

func (a *archiveService) RemovePolicy(ctx context.Context, req *pb.RemoveRetentionPolicyRequest) (*pb.RemoveRetentionPolicyResponse, error) {
	err := a.replacePolicy(ctx, req.GetName(), func(st *txn.Snapshot, change uint64) (*logpb.Command, error) {
		remove := &logpb.RemovePolicy{Name: req.GetName(), Change: change, Tenant: policyTenant(ctx)}
		return &logpb.Command{Operation: &logpb.Command_RemovePolicy{RemovePolicy: remove}}, keepsLonger(st, req.GetName())
	})
	return &pb.RemoveRetentionPolicyResponse{}, err
}

// policyTenant returns the tenant of a call as a policy stores it: 0 for `default`.
func policyTenant(ctx context.Context) uint32 {
	if t := txn.TenantOf(ctx); t != graph.DefaultTenant {
		return uint32(t)
	}
	return 0
}

// keepsLonger refuses to remove a policy whose sessions would fall to a default that deletes them sooner.
func keepsLonger(st *txn.Snapshot, name string) error {
	all, err := st.Policies()
	if err != nil {
		return err
	}
	otherwise := retention.Of(all, nil)
	for _, p := range all {
		if p.Name == name && otherwise != nil && otherwise != p && deletesSooner(otherwise, p) {
			return &graph.Error{Kind: graph.Precondition, Message: fmt.Sprintf(
				"sessions under policy %s are %s, and would be deleted after %s by the default, %s: change one of them first", name, fate(p), days(otherwise), otherwise.Name)}
		}
	}
	return nil
}

// deletesSooner says whether some session would go earlier under one policy than under another: the days of gdpr count from the creation, whatever is written later.
func deletesSooner(one, other *logpb.RetentionPolicy) bool {
	return one.AutoDelete && (!other.AutoDelete || one.Days < other.Days || one.Level == retention.GDPR && other.Level != retention.GDPR)
}

func fate(p *logpb.RetentionPolicy) string {
	if !p.AutoDelete {
		return "never deleted"
	}
	return "kept for " + days(p)
}

// days says how long sessions are kept under a policy that deletes them, and from when on.
func days(p *logpb.RetentionPolicy) string {
	if p.Level == retention.GDPR {
		return fmt.Sprintf("%d days from their creation", p.Days)
	}
	return fmt.Sprintf("%d days", p.Days)
}

// maxPolicyTries bounds how often a change is made anew because somebody else was faster.
const maxPolicyTries = 8

// replacePolicy makes a change of the policy of a name as it now is.
func (a *archiveService) replacePolicy(ctx context.Context, name string, make func(st *txn.Snapshot, change uint64) (*logpb.Command, error)) error {
	for try := 1; ; try++ {
		st, err := a.engine.BeginRead(ctx)
		if err != nil {
			return err
		}
		all, err := st.Policies()
		change := uint64(0)
		for _, p := range all {
			if p.Name == name {
				change = p.Change
			}
		}
		var c *logpb.Command
		if err == nil {
			c, err = make(st, change)
		}
		st.Close()
		if err == nil {
			_, err = a.engine.ProposeInternal(ctx, 0, c)
		}
		if !errors.Is(err, graph.Stale) || try == maxPolicyTries {
			return err
		}
	}
}

func (a *archiveService) Hold(ctx context.Context, req *pb.HoldSessionRequest) (*pb.SessionArchive, error) {
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	_, err = a.engine.ProposeInternal(ctx, txn.TenantOf(ctx), &logpb.Command{Operation: &logpb.Command_SetHold{SetHold: &logpb.SetHold{SessionId: id, Reason: req.GetReason()}}})
	if err != nil {
		return nil, err
	}
	if w := a.archiver.Load(); w != nil {
		if err := (*w).Govern(ctx, id); err != nil {
			return nil, archiverError(ctx, fmt.Errorf("the legal hold was changed in the graph but not in the vault; retry: %w", err))
		}
	}
	reply, err := a.readArchive(ctx, id)
	if errors.Is(err, graph.NotFound) && req.GetReason() == "" {
		return &pb.SessionArchive{SessionId: id}, nil
	}
	return reply, err
}

func (a *archiveService) ListDue(ctx context.Context, req *pb.ListDueSessionsRequest) (*pb.ListDueSessionsResponse, error) {
	if d := req.GetDaysAhead(); d < 0 || d > retention.MaxDays {
		return nil, graph.Invalidf("days_ahead", "is %d, must be 0 to %d", d, retention.MaxDays)
	}
	st, err := a.engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	pages := st.PageTokens(&pb.ListDueSessionsRequest{DaysAhead: req.GetDaysAhead()})
	st.Close()
	from, err := pages.Cursor(req.GetPageToken())
	if err != nil {
		return nil, err
	}
	behind := graph.Place{}
	if from != nil {
		behind = *from
	}
	due, next, err := Archives{a.Server}.Due(ctx, behind, time.Duration(req.GetDaysAhead())*24*time.Hour)
	if err != nil {
		return nil, err
	}
	reply := &pb.ListDueSessionsResponse{}
	if next != (graph.Place{}) {
		reply.NextPageToken = pages.Token(&next)
	}
	for _, d := range due {
		reply.Sessions = append(reply.Sessions, &pb.DueSession{
			SessionId: d.SessionID, Policy: d.Policy.Name, DueAt: graph.Timestamp(d.Over.UnixNano()), AutoDelete: d.Goes(),
			Archived: stored.IsEvicted(d.Archive), Hold: d.Archive.GetHold().GetReason(),
		})
	}
	return reply, nil
}

// Due lists sessions that have been kept for as long as their policies say, or will have been after a time.
func (a Archives) Due(ctx context.Context, behind graph.Place, ahead time.Duration) (due []archival.Due, next graph.Place, err error) {
	var policies []*logpb.RetentionPolicy
	shortest := int64(0) // no policy keeps a session for less, nanoseconds
	next, err = a.scanOldestSessions(ctx, behind, func(st *txn.Snapshot, e graph.Entry) (taken, end bool, err error) {
		if policies == nil {
			if policies, err = st.Policies(); err != nil || len(policies) == 0 {
				return false, true, err
			}
			for _, p := range policies {
				if days := retention.Over(p, 0, 0); shortest == 0 || days < shortest {
					shortest = days
				}
			}
		}
		now := st.System().Instant + int64(ahead)
		if e.Time+shortest > now {
			return false, true, nil // those behind it are younger
		}
		d, over, err := isDue(st, e.Position, policies, now)
		if over {
			due = append(due, d)
		}
		return over, false, err
	})
	return due, next, err
}

func isDue(st *txn.Snapshot, at graph.Position, policies []*logpb.RetentionPolicy, now int64) (d archival.Due, over bool, err error) {
	n, err := stored.Decode(st.Graph.NodeAt(at))
	s := n.GetSession()
	if err != nil || s == nil {
		return d, false, err
	}
	state, ok, err := st.Graph.Session(at)
	p := retention.Of(policies, s.Metadata)
	if err != nil || !ok || p == nil {
		return d, false, err
	}
	end := retention.Over(p, s.CreatedAt.AsTime().UnixNano(), state.Updated)
	if end > now {
		return d, false, nil
	}
	d = archival.Due{SessionID: s.Id, Position: at, Policy: p, Over: time.Unix(0, end), Updated: time.Unix(0, state.Updated)}
	d.Archive, err = st.Graph.Archive(at)
	return d, true, err
}

// Expire deletes a session that has been kept for long enough, unless its policy has changed, or a write has restarted
// its period.
func (a Archives) Expire(ctx context.Context, d archival.Due) error {
	deletion := &logpb.DeleteSession{SessionId: d.SessionID, Position: uint64(d.Position), UnchangedSince: d.Updated.UnixNano(), Policy: d.Policy}
	if d.Policy.Level == retention.GDPR {
		deletion.UnchangedSince = 0
	}
	if err := a.server.keepSubjects(ctx, d.SessionID); err != nil {
		return err
	}
	command := &logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: deletion}}
	return a.proposeExpiry(ctx, d.SessionID, command, &deletion.Totals)
}

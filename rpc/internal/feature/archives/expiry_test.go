package archives

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
)

func TestALegalHoldKeepsEverything(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	if h := a.hold(id, "case 12"); h.Hold != "case 12" || h.HeldSince == nil || h.State != "" {
		t.Errorf("held: %v", h)
	}
	refuse := func(what string, err error) {
		t.Helper()
		if graphtest.Refusal(err).Reason != graph.ReasonHeld || !errors.Is(err, graph.Precondition) {
			t.Errorf("%s: %v", what, err)
		}
	}
	_, err := a.DeleteSession(t.Context(), &pb.DeleteSessionRequest{SessionId: id})
	refuse("deleting it", err)
	_, err = a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: id})
	refuse("archiving it", err)
	question := a.Prompt(id, "what is new is taken")
	agent := a.Agent("who answers")
	txntest.Must(a.CreateEdge(t.Context(), &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: question.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY}}))(t)
	_, err = a.DeleteNode(t.Context(), &pb.DeleteNodeRequest{NodeId: agent.Id})
	refuse("deleting an agent that it refers to", err)
	a.hold(id, "")

	a.archiveNow(id)
	a.hold(id, "case 13")
	_, err = a.Delete(t.Context(), &pb.DeleteArchiveRequest{SessionId: id})
	refuse("deleting its archive", err)
	held := txntest.Must(a.List(t.Context(), &pb.ListArchivesRequest{Held: true}))(t)
	if len(held.Archives) != 1 || held.Archives[0].Hold != "case 13" {
		t.Errorf("held are %v", held)
	}
	vaultID := held.Archives[0].VaultId
	if err := a.vault.Delete(t.Context(), vaultID); !errors.Is(err, vault.ErrHeld) {
		t.Errorf("the vault deletes it: %v", err)
	}
	a.hold(id, "")
	txntest.Must(a.Delete(t.Context(), &pb.DeleteArchiveRequest{SessionId: id}))(t)
	if a.archives() != 0 {
		t.Error("it is still in the vault")
	}
}

func TestALegalHoldKeepsOldArchivesToo(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	now := time.Now()
	a.config.KeepOld, a.config.Now = time.Hour, func() time.Time { return now }
	archiver := archival.New(a.config)
	a.SetArchiver(archiver)
	for range 2 {
		if err := archiver.Archive(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		a.restoreNow(id)
		a.Prompt(id, "another word")
	}
	a.hold(id, "case 12")
	now = now.Add(2 * time.Hour)
	if err := archiver.Tidy(t.Context()); err != nil || a.archives() != 2 {
		t.Errorf("%d of two archives are there under the hold, %v", a.archives(), err)
	}
	a.hold(id, "")
	if err := archiver.Tidy(t.Context()); err != nil || a.archives() != 1 {
		t.Errorf("%d archives are there after it, %v", a.archives(), err)
	}
}

func TestSessionsExpireAfterTheirPeriod(t *testing.T) {
	t.Parallel()
	a := start(t)
	a.policy(&pb.RetentionPolicy{Name: "short", Days: 1, AutoDelete: true})
	a.policy(&pb.RetentionPolicy{Name: "kept", Days: 1, IsDefault: true})
	a.policy(&pb.RetentionPolicy{Name: "long", Days: 1000, AutoDelete: true})
	gone, away, held, kept, long := a.under("short"), a.under("short"), a.under("short"), a.Session().Id, a.under("long")
	a.Prompt(gone, "x")
	a.archiveNow(away)
	a.hold(held, "case 12")
	retention := &archival.Retention{Sessions: a.Service.Graph(), Archiver: archival.New(a.config), Logger: a.config.Logger}
	sweep := func(want int) {
		t.Helper()
		if deleted, failed, err := retention.Sweep(t.Context()); deleted != want || failed != 0 || err != nil {
			t.Errorf("%d are deleted, %d are not: %v; want %d", deleted, failed, err, want)
		}
	}
	sweep(0)
	due := txntest.Must(a.ListDue(t.Context(), &pb.ListDueSessionsRequest{DaysAhead: 1}))(t)
	var ids, going []string
	for _, d := range due.Sessions {
		ids = append(ids, d.SessionId)
		if d.AutoDelete {
			going = append(going, d.SessionId)
		}
	}
	if !slices.Equal(ids, []string{gone, away, held, kept}) || !slices.Equal(going, []string{gone, away}) {
		t.Errorf("due are %v", due)
	}
	a.Now = a.Now.Add(25 * time.Hour)
	a.Prompt(kept, "the clock of the log goes with its writes")
	sweep(2)
	for id, there := range map[string]bool{gone: false, away: false, held: true, kept: true, long: true} {
		if _, err := a.GetSession(t.Context(), &pb.GetSessionRequest{SessionId: id}); there != (err == nil) {
			t.Errorf("session %s: %v", id, err)
		}
	}
	if a.archives() != 0 {
		t.Error("the vault still has what was due")
	}
}

// The vault has the policy before the session is evicted.
func TestAPolicyGoesWithTheArchive(t *testing.T) {
	t.Parallel()
	a := start(t)
	a.policy(&pb.RetentionPolicy{Name: "short", Days: 3, AutoDelete: true})
	id := a.under("short")
	a.config.Vault = policylessVault{a.vault}
	if err := archival.New(a.config).Archive(t.Context(), id); err == nil {
		t.Error("it is archived under no policy")
	}
	if s := txntest.Must(a.GetSession(t.Context(), &pb.GetSessionRequest{SessionId: id}))(t); !s.IsActive {
		t.Error("it has left the graph")
	}
	if got := a.archiveNow(id); got.Policy != "short" {
		t.Errorf("archived: %v", got)
	}
}

// policylessVault cannot create policies.
type policylessVault struct{ vault.Vault }

func (policylessVault) CreatePolicy(context.Context, vault.Policy) (string, error) {
	return "", vault.ErrUnsupported
}

func TestAFailedExpiryDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	a := start(t)
	a.policy(&pb.RetentionPolicy{Name: "person", Days: 1, Level: "gdpr"})
	for range 11 {
		a.archiveNow(a.under("person"))
	}
	busy := a.under("person")
	a.Now = a.Now.Add(25 * time.Hour) // without any write
	c := a.config
	c.Vault = deadVault{a.vault}
	r := &archival.Retention{Sessions: racingWriter{a.Service.Graph(), func() { a.Prompt(busy, "still here") }}, Archiver: archival.New(c), Logger: a.config.Logger}
	if deleted, failed, err := r.Sweep(t.Context()); deleted != 1 || failed != 10 || err == nil {
		t.Errorf("with a dead vault %d are deleted, %d are not: %v", deleted, failed, err)
	}
	r.Archiver = archival.New(a.config)
	if deleted, failed, err := r.Sweep(t.Context()); deleted != 11 || failed != 0 || err != nil || a.archives() != 0 {
		t.Errorf("then %d are deleted, %d are not: %v; %d archives", deleted, failed, err, a.archives())
	}
}

// racingWriter writes to a session just before it expires.
type racingWriter struct {
	Graph
	write func()
}

func (s racingWriter) Expire(ctx context.Context, d archival.Due) error {
	s.write()
	return s.Graph.Expire(ctx, d)
}

// After retention has listed a session, its policy changes or it is archived again.
func TestExpiryUsesTheCurrentPolicyAndArchive(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		happens func(a *rig, away string)
		deleted int
	}{
		"a longer policy": {func(a *rig, _ string) {
			a.policy(&pb.RetentionPolicy{Name: "short", Days: 1000, AutoDelete: true, IsDefault: true})
		}, 1},
		"a policy of that name": {func(a *rig, _ string) {
			a.policy(&pb.RetentionPolicy{Name: "named", Days: 1000, AutoDelete: true})
		}, 1},
		"another archive": {func(a *rig, away string) {
			a.restoreNow(away)
			a.Prompt(away, "still here")
			a.archiveNow(away)
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			a := start(t)
			a.policy(&pb.RetentionPolicy{Name: "short", Days: 1, AutoDelete: true, IsDefault: true})
			a.policy(&pb.RetentionPolicy{Name: "named", Days: 1, AutoDelete: true})
			first, second, away := a.Session().Id, a.under("named"), a.under("named")
			a.archiveNow(away)
			txntest.Must(a.policies.RemovePolicy(t.Context(), &pb.RemoveRetentionPolicyRequest{Name: "named"}))(t)
			a.Now = a.Now.Add(25 * time.Hour)
			calls := 0
			r := &archival.Retention{Sessions: racingWriter{a.Service.Graph(), func() {
				if calls++; calls == 2 {
					c.happens(a, away)
				}
			}}, Archiver: archival.New(a.config), Logger: a.config.Logger}
			if deleted, failed, err := r.Sweep(t.Context()); deleted != c.deleted || failed != 3-c.deleted || err != nil {
				t.Errorf("%d are deleted, %d are not: %v; want %d", deleted, failed, err, c.deleted)
			}
			for id, there := range map[string]bool{first: false, second: c.deleted == 1, away: true} {
				if _, err := a.GetSession(t.Context(), &pb.GetSessionRequest{SessionId: id}); there != (err == nil) {
					t.Errorf("session %s: %v", id, err)
				}
			}
			a.restoreNow(away)
		})
	}
}

func TestACorrectedClockExpiresNoSessionEarly(t *testing.T) {
	t.Parallel()
	a := start(t)
	a.policy(&pb.RetentionPolicy{Name: "month", Days: 30, AutoDelete: true})
	a.under("month")
	a.archiveNow(a.under("month"))
	correct := a.Now
	a.Now = correct.AddDate(2, 0, 0)
	a.under("month")
	retention := &archival.Retention{Sessions: a.Service.Graph(), Archiver: archival.New(a.config), Logger: a.config.Logger}
	for _, step := range []struct{ day, want int }{{0, 0}, {29, 0}, {31, 2}} {
		a.Now = correct.AddDate(0, 0, step.day)
		if due := txntest.Must(a.ListDue(t.Context(), &pb.ListDueSessionsRequest{}))(t).Sessions; len(due) != step.want {
			t.Errorf("day %d: %d sessions are due, want %d", step.day, len(due), step.want)
		}
		if deleted, failed, err := retention.Sweep(t.Context()); deleted != step.want || failed != 0 || err != nil {
			t.Errorf("day %d: %d sessions are deleted and %d have failed (%v), want %d deleted", step.day, deleted, failed, err, step.want)
		}
	}
}

func TestACorrectedClockArchivesNoSessionEarly(t *testing.T) {
	t.Parallel()
	a := start(t)
	a.policy(&pb.RetentionPolicy{Name: "month", Days: 30})
	a.under("month")
	correct := a.Now
	a.Now = correct.AddDate(2, 0, 0)
	a.under("month")
	if err := a.Service.Graph().Tick(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.Now = correct.Add(2 * time.Hour)
	for idle, want := range map[time.Duration]int{24 * time.Hour: 0, time.Hour: 1, 0: 2} {
		if ids, _, err := a.Service.Graph().Idle(t.Context(), graph.Place{}, idle); len(ids) != want || err != nil {
			t.Errorf("%d sessions have been idle for %v (%v), want %d", len(ids), idle, err, want)
		}
	}
}

func TestAProposedPolicyListsWhatSettingItMakesDue(t *testing.T) {
	t.Parallel()
	a := start(t)
	a.policy(&pb.RetentionPolicy{Name: "old", Days: 730, IsDefault: true})
	a.under("old")
	unnamed := a.Session().Id
	a.Now = a.Now.Add(500 * 24 * time.Hour) // without a write

	proposed := &pb.RetentionPolicy{Name: "new", AutoDelete: true, IsDefault: true}
	preview := txntest.Must(a.ListDue(t.Context(), &pb.ListDueSessionsRequest{ProposedPolicy: proposed}))(t)
	if preview.ProposedPolicy.GetDays() != 365 || len(preview.Sessions) != 1 || preview.Sessions[0].SessionId != unnamed {
		t.Fatalf("preview: %v", preview)
	}
	kept := txntest.Must(a.policies.ListPolicies(t.Context(), nil))(t).Policies
	if len(kept) != 1 || !kept[0].IsDefault {
		t.Errorf("the preview changed the policies: %v", kept)
	}
	a.policy(proposed)
	due := txntest.Must(a.ListDue(t.Context(), &pb.ListDueSessionsRequest{}))(t).Sessions
	if len(due) != 1 || due[0].String() != preview.Sessions[0].String() {
		t.Errorf("due: %v; preview: %v", due, preview)
	}

	for _, refused := range []*pb.RetentionPolicy{{Name: "A B"}, {Name: "a", Days: -1}, {Name: "a", Level: "pci"}} {
		_, got := a.ListDue(t.Context(), &pb.ListDueSessionsRequest{ProposedPolicy: refused})
		_, want := a.policies.SetPolicy(t.Context(), refused)
		if errors.Is(want, graph.Invalid) {
			want = graph.Moved(want, "", "proposed_policy.")
		}
		if got == nil || want == nil || got.Error() != want.Error() {
			t.Errorf("%v: got %v, want %v", refused, got, want)
		}
	}
}

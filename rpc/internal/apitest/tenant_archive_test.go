package apitest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/vaulttest"
)

// twin creates a tenant with a copy of the graph of `default`, ids included, and returns its admin.
func (a *archiveRig) twin(name string) *archiveRig {
	a.t.Helper()
	a.createTenant(name, nil)
	twin := *a
	twin.rig = a.adminOf(name)
	twin.ArchiveServiceClient = graphgrpc.NewArchiveServiceClient(twin.conn)
	chunks, _, _ := a.export()
	must[*pb.ImportResponse](a.t)(twin.importChunks(chunks...))
	return &twin
}

func TestArchivesOfTheSameSessionIDStayApart(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	acme := a.twin("acme")
	theirs, ours := a.archiveNow(id), acme.archiveNow(id)
	row, err := a.server.Tenants.RowByName("acme")
	if err != nil || !strings.HasPrefix(theirs.ArchiveId, id) || !strings.HasPrefix(ours.ArchiveId, fmt.Sprintf("t%d.%s", row.Id, id)) {
		t.Fatalf("archive ids %s and %s: %v", theirs.ArchiveId, ours.ArchiveId, err)
	}

	// A vault that answers with the other tenant's archive of the same session is not believed.
	m, payload, err := a.vault.Open(t.Context(), theirs.VaultId)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(payload)
	if err := errors.Join(err, payload.Close()); err != nil {
		t.Fatal(err)
	}
	a.vault.OnOpen = func(archive.Manifest, []byte) (archive.Manifest, []byte) { return m, body }
	if _, err := acme.Restore(a.ctx(), &pb.RestoreSessionRequest{SessionId: id}); err == nil || !strings.Contains(err.Error(), "another session or tenant") {
		t.Errorf("restore from another tenant's archive: %v", err)
	}
	a.vault.OnOpen = nil
	acme.restoreNow(id)
	a.restoreNow(id)
}

//test:norace
func TestATenantsFirstArchiveDoesNotGoToTheWrongVault(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	acme := a.twin("acme")
	theirs := a.archiveNow(a.session().Id)
	a.config.Vault = vaulttest.Empty(t)
	a.server.Archives.SetArchiver(archival.New(a.config))
	_, err := acme.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: acme.session().Id})
	wantRefusal(t, err, codes.FailedPrecondition, "OTHER_VAULT", "wrong vault")
	if strings.Contains(fmt.Sprint(err), theirs.SessionId) {
		t.Errorf("the error names a session of another tenant: %v", err)
	}
}

func TestPoliciesAndHoldsAreTheTenantsOwn(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id := a.session().Id
	acme := a.twin("acme")
	a.policy(&pb.RetentionPolicy{Name: "theirs", Days: 10})
	a.policy(&pb.RetentionPolicy{Name: "both", Days: 20, IsDefault: true})
	acme.policy(&pb.RetentionPolicy{Name: "both", Days: 1, IsDefault: true})
	for client, want := range map[*archiveRig]string{a: "both 20 true,theirs 10 false,", acme: "both 1 true,"} {
		got := ""
		for _, p := range must[*pb.ListRetentionPoliciesResponse](t)(client.ListPolicies(a.ctx(), &pb.ListRetentionPoliciesRequest{})).Policies {
			got += fmt.Sprintf("%s %d %t,", p.Name, p.Days, p.IsDefault)
		}
		if got != want {
			t.Errorf("got policies %s, want %s", got, want)
		}
	}
	_, err := acme.RemovePolicy(a.ctx(), &pb.RemoveRetentionPolicyRequest{Name: "theirs"})
	wantRefusal(t, err, codes.NotFound, "NOT_FOUND", "no retention policy")
	_, err = acme.CreateSession(a.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"retention_policy": "theirs"}})
	wantRefusal(t, err, codes.InvalidArgument, "INVALID_ARGUMENT", "not a retention policy")
	a.hold(id, "case 12")
	if _, err := acme.DeleteSession(a.ctx(), &pb.DeleteSessionRequest{SessionId: id}); err != nil {
		t.Errorf("another tenant's hold on the same id: %v", err)
	}
}

func TestBackgroundWorkReachesEveryTenant(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id := a.session().Id
	acme := a.twin("acme")
	if _, err := a.server.Archives.Graph().State(t.Context(), id); err == nil || !strings.Contains(err.Error(), "names no tenant") {
		t.Errorf("work without a tenant: %v", err)
	}
	runUntil := func(run func(context.Context), done func() bool) {
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { run(ctx) })
		defer running.Wait()
		defer stop()
		a.await(done)
	}
	evicted := func(client *archiveRig) bool {
		s, _ := client.Show(a.ctx(), &pb.ShowArchiveRequest{SessionId: id}) // NOT_FOUND until the archival begins
		return s.GetState() == "removed"
	}
	a.config.Idle, a.config.Interval = time.Nanosecond, time.Millisecond
	archiver := archival.New(a.config)
	runUntil(archiver.Run, func() bool { return evicted(a) && evicted(acme) })

	for client, want := range map[*archiveRig]int64{a: 2, acme: 1} { // an operator rekeys all tenants
		stream := must[grpc.ServerStreamingClient[pb.ArchiveProgress]](t)(client.Rekey(a.ctx(), &pb.RekeyArchivesRequest{}))
		var last *pb.ArchiveProgress
		for p, err := stream.Recv(); !errors.Is(err, io.EOF); p, err = stream.Recv() {
			last = must[*pb.ArchiveProgress](t)(p, err)
		}
		if last.GetArchived() != want {
			t.Errorf("rekeyed %v, want %d", last, want)
		}
	}

	acme.policy(&pb.RetentionPolicy{Name: "short", Days: 1, AutoDelete: true, IsDefault: true})
	a.log.Set(func() { a.log.Stamp += int64(48 * time.Hour) })
	retention := &archival.Retention{
		Sessions: a.server.Archives.Graph(), Archiver: archiver, Interval: time.Millisecond, Logger: a.config.Logger, Swept: func(int, time.Duration, error) {},
	}
	runUntil(retention.Run, func() bool {
		_, err := acme.GetSession(a.ctx(), &pb.GetSessionRequest{SessionId: id})
		return status.Code(err) == codes.NotFound
	})
	if !evicted(a) || a.archives() != 1 {
		t.Errorf("one tenant's policy left %d archives", a.archives())
	}
}

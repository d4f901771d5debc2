package apitest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	protobuf "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

const auditOperatorKey = "operator-key-of-the-audit-tests-0123456789"

// An auditRig is a server and one caller, whose credential has the id.
type auditRig struct {
	*rig
	graphgrpc.AuditServiceClient
	id, key string
}

// startAuditRig starts a server that requires credentials, and returns its operator.
func startAuditRig(t *testing.T, configure ...func(*rpc.Config)) *auditRig {
	t.Helper()
	r := start(t, append(configure, func(c *rpc.Config) {
		c.Credentials = rpc.Credentials{Required: true, StaticKeys: func() ([]string, error) { return []string{auditOperatorKey}, nil }}
	})...)
	a := (&auditRig{rig: r}).withKey(auditOperatorKey)
	a.id = must[*pb.WhoAmIResponse](t)(graphgrpc.NewKeyServiceClient(a.conn).WhoAmI(a.ctx(), &pb.WhoAmIRequest{})).CredentialId
	return a
}

type auditBearer string

func (auditBearer) RequireTransportSecurity() bool { return false }
func (b auditBearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(b)}, nil
}

func (a *auditRig) withKey(key string) *auditRig {
	r := *a.rig
	r.conn = r.dial(grpc.WithPerRPCCredentials(auditBearer(key)))
	r.MemoryGraphServiceClient, r.transfer = graphgrpc.NewMemoryGraphServiceClient(r.conn), graphgrpc.NewGraphTransferServiceClient(r.conn)
	return &auditRig{rig: &r, AuditServiceClient: graphgrpc.NewAuditServiceClient(r.conn), key: key}
}

// caller creates a key, and its tenant if necessary.
func (a *auditRig) caller(tenant, role string) *auditRig {
	a.t.Helper()
	if _, err := a.server.Tenants.RowByName(tenant); err != nil {
		must[*pb.Tenant](a.t)(graphgrpc.NewTenantServiceClient(a.conn).Create(a.ctx(), &pb.CreateTenantRequest{Name: tenant}))
	}
	key := must[*pb.CreateKeyResponse](a.t)(graphgrpc.NewKeyServiceClient(a.conn).Create(a.ctx(), &pb.CreateKeyRequest{Tenant: tenant, Role: role}))
	c := a.withKey(key.Key)
	c.id = key.Id
	return c
}

// records returns all matching records, oldest first. It reads them in small pages.
func (a *auditRig) records(req *pb.ListAuditRecordsRequest) (all []*pb.AuditRecord) {
	a.t.Helper()
	for req.Limit = 7; ; {
		page := must[*pb.ListAuditRecordsResponse](a.t)(a.List(a.ctx(), req))
		all = append(all, page.Records...)
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			slices.Reverse(all)
			return all
		}
	}
}

// want compares the matching records, as `TENANT METHOD OUTCOME IDS`.
func (a *auditRig) want(req *pb.ListAuditRecordsRequest, want ...string) {
	a.t.Helper()
	var got []string
	for _, r := range a.records(req) {
		got = append(got, strings.TrimSpace(strings.Join(append([]string{r.Tenant, r.Method, r.Outcome}, r.Ids...), " ")))
	}
	if !slices.Equal(got, want) {
		a.t.Errorf("records of {%v}:\n%s\nwant\n%s", req, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// send calls any method with one request, and returns the number of replies and the status.
func (a *auditRig) send(fullMethod string, req protobuf.Message, pairs ...string) (replies int, err error) {
	stream, err := a.conn.NewStream(a.ctx(pairs...), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, fullMethod)
	if err != nil {
		return 0, err
	}
	_, _ = stream.SendMsg(req), stream.CloseSend() // RecvMsg returns the status
	for err = stream.RecvMsg(&emptypb.Empty{}); err == nil; err = stream.RecvMsg(&emptypb.Empty{}) {
		replies++
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return replies, err
}

func TestAdminSeesOnlyTheAuditRecordsOfItsTenant(t *testing.T) {
	t.Parallel()
	operator := startAuditRig(t)
	acme, other, own := operator.caller("acme", "admin"), operator.caller("other", "admin"), operator.caller("default", "admin")
	session := acme.session().Id
	must[int](t)(acme.send(graphgrpc.GraphTransferService_Export_FullMethodName, &pb.ExportRequest{}))
	must[int](t)(operator.send(graphgrpc.BackupService_Create_FullMethodName, &pb.CreateBackupRequest{}))
	must[int](t)(operator.send(graphgrpc.KeyService_Revoke_FullMethodName, &pb.RevokeKeyRequest{Id: other.id}))
	acme.want(&pb.ListAuditRecordsRequest{}, "acme TenantCreate OK name=acme",
		"acme KeyCreate STARTED tenant=acme", "acme KeyCreate OK tenant=acme id="+acme.id,
		"acme Export STARTED", "acme Export OK session_id="+session)
	own.want(&pb.ListAuditRecordsRequest{}, "default KeyCreate STARTED tenant=default", "default KeyCreate OK tenant=default id="+own.id)
	operator.want(&pb.ListAuditRecordsRequest{Id: strings.ToUpper(session)}, "acme Export OK session_id="+session)
	operator.want(&pb.ListAuditRecordsRequest{Method: "backupcreate", Outcome: "ok", CredentialId: operator.id}, "BackupCreate OK")
	operator.want(&pb.ListAuditRecordsRequest{Tenant: "other", Method: "KeyRevoke"}, "other KeyRevoke OK id="+other.id+" tenant=other")
	exports := operator.records(&pb.ListAuditRecordsRequest{Method: "Export"})
	operator.want(&pb.ListAuditRecordsRequest{After: exports[0].Time, Before: exports[0].Time}, "acme Export STARTED")

	if _, err := acme.List(acme.ctx(), &pb.ListAuditRecordsRequest{Tenant: "default"}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("another tenant's records: %v", err)
	}
	acme.want(&pb.ListAuditRecordsRequest{Chain: "refusal"}, "acme AuditList PERMISSION_DENIED tenant=default")
	token := must[*pb.ListAuditRecordsResponse](t)(acme.List(acme.ctx(), &pb.ListAuditRecordsRequest{Limit: 1})).NextPageToken
	for field, req := range map[string]*pb.ListAuditRecordsRequest{
		"page_token": {PageToken: token}, "limit": {Limit: -1}, "chain": {Chain: "x"}, "outcome": {Outcome: "denied"}, "id": {Id: strings.Repeat("x", 257)},
	} {
		_, err := own.List(own.ctx(), req)
		fixture.RefusedWith(t, err, codes.InvalidArgument, "", field)
	}
}

func TestWithoutDiskSpaceNothingLeavesUnrecordedButRepairsRun(t *testing.T) {
	t.Parallel()
	cluster := &fixture.Cluster{}
	a := startAuditRig(t, func(c *rpc.Config) { c.Cluster = cluster })
	session := a.session().Id
	must[*pb.ReadAuditing](t)(a.SetReadAuditing(a.ctx(), &pb.SetReadAuditingRequest{Enabled: protobuf.Bool(true)}))
	a.log.Set(func() {
		a.log.Fault = func() error {
			return &rpc.LogError{Kind: rpc.DiskReserve, NotProposed: true, Err: errors.New("disk is full")}
		}
	})
	for method, req := range map[string]protobuf.Message{
		graphgrpc.GraphTransferService_Export_FullMethodName:    &pb.ExportRequest{},
		graphgrpc.BackupService_Create_FullMethodName:           &pb.CreateBackupRequest{},
		graphgrpc.MemoryGraphService_StreamQuery_FullMethodName: &pb.QueryRequest{},
	} {
		replies, err := a.send(method, req)
		if replies > 0 || fixture.InfoOf(err).Reason != "DISK_RESERVE" || !strings.Contains(err.Error(), "cannot write the audit record") {
			t.Errorf("%s: %d replies, %v", method, replies, err)
		}
	}
	if s, err := a.GetSession(a.ctx(keyConsistency, "local"), &pb.GetSessionRequest{SessionId: session}); fixture.InfoOf(err).Reason != "DISK_RESERVE" {
		t.Errorf("an audited read: %v, %v", s, err)
	}
	if replies, err := a.send(graphgrpc.GraphTransferService_Export_FullMethodName, &pb.ExportRequest{}, keyConsistency, "local"); replies > 0 || err == nil {
		t.Errorf("a local export: %d replies, %v", replies, err)
	}
	must[int](t)(a.send(graphgrpc.BackupService_Create_FullMethodName, &pb.CreateBackupRequest{}, keyConsistency, "local"))
	must[int](t)(a.send(graphgrpc.ClusterService_Remove_FullMethodName, &pb.ClusterRemoveRequest{NodeId: "n3"}))
	must[*pb.ListAuditRecordsResponse](t)(a.List(a.ctx(keyConsistency, "local"), &pb.ListAuditRecordsRequest{}))
	if a.metric("memory_graph_audit_pending_records") < 2 || !slices.Equal(cluster.Asked, []string{"remove n3"}) {
		t.Errorf("the cluster was asked %q, with %d records pending", cluster.Asked, a.server.Audit.Pending())
	}
	a.log.Set(func() { a.log.Fault = nil })
	a.want(&pb.ListAuditRecordsRequest{Id: "n3"}, "ClusterRemove STARTED node_id=n3", "ClusterRemove OK node_id=n3")
	a.want(&pb.ListAuditRecordsRequest{Method: "BackupCreate"}, "BackupCreate RESOURCE_EXHAUSTED", "BackupCreate STARTED", "BackupCreate OK")
}

func TestAuditRecordsOfATenantDoNotPassToItsSuccessor(t *testing.T) {
	t.Parallel()
	operator := startAuditRig(t)
	admin := operator.caller("acme", "admin")
	old := must[*logpb.Tenant](t)(operator.server.Tenants.RowByName("acme"))
	if err := operator.server.Audit.Commit(t.Context(), []*pb.AuditRecord{{Chain: fsm.AuditAdmin, Method: "Export", Tenant: "acme", TenantId: old.Id + 1}}); err != nil {
		t.Fatal(err)
	}
	admin.want(&pb.ListAuditRecordsRequest{Tenant: "acme", Method: "Export"})
	operator.want(&pb.ListAuditRecordsRequest{Tenant: "acme", Method: "Export"}, "acme Export")
}

func TestUnauthenticatedCallersCannotFillTheAuditLog(t *testing.T) {
	t.Parallel()
	a := startAuditRig(t)
	stranger := a.withKey("wrong")
	for range 300 {
		_, _ = stranger.ListSessions(a.ctx(), &pb.ListSessionsRequest{})
	}
	records := a.records(&pb.ListAuditRecordsRequest{})
	total := uint64(0)
	for _, r := range records {
		total += max(1, r.Suppressed)
	}
	if len(records) > 210 || total != 300 { // 101 unless the calls span two minutes
		t.Errorf("%d records stand for %d refusals", len(records), total)
	}
}

func TestOpenServerAuditsOnlyNewCallsAndJobs(t *testing.T) {
	t.Parallel()
	r := startArchiveRig(t)
	a := &auditRig{rig: r.rig, AuditServiceClient: graphgrpc.NewAuditServiceClient(r.conn)}
	r.policy(&pb.RetentionPolicy{Name: "short", Days: 1, AutoDelete: true})
	live, archived := r.under("short"), r.under("short")
	r.archiveNow(archived)
	before := a.log.Machine.Applied()
	if text := strings.Join(r.lines(), ""); strings.Contains(text, "written_by") || a.log.Machine.Applied() != before {
		t.Errorf("the export took %d log entries:\n%s", a.log.Machine.Applied()-before, text)
	}
	a.log.Set(func() { a.log.Stamp += int64(25 * time.Hour) })
	retention := &archival.Retention{Sessions: a.server.Archives.Graph(), Archiver: archival.New(r.config), Logger: r.config.Logger}
	if deleted, _, err := retention.Sweep(t.Context()); deleted != 2 || err != nil {
		t.Fatal(deleted, err)
	}
	erasure := must[*pb.Erasure](t)(graphgrpc.NewErasureServiceClient(a.conn).Erase(a.ctx(), &pb.EraseRequest{SessionId: a.session().Id}))
	must[int](t)(a.send(graphgrpc.TenantService_Create_FullMethodName, &pb.CreateTenantRequest{Name: "acme"}))
	a.want(&pb.ListAuditRecordsRequest{},
		"default RetentionDelete OK session_id="+live+" policy=short", "default RetentionDelete OK session_id="+archived+" policy=short",
		"default ErasureBegin OK erasure_id="+erasure.ErasureId, "TenantCreate STARTED name=acme", "acme TenantCreate OK name=acme")
}

func TestReadAuditingIsPerTenant(t *testing.T) {
	t.Parallel()
	operator := startAuditRig(t)
	acme, other := operator.caller("acme", "writer"), operator.caller("other", "writer")
	session := acme.session().Id
	prompt, elsewhere := acme.prompt(session, "content"), other.session().Id
	set := func(on bool) {
		must[*pb.ReadAuditing](t)(operator.SetReadAuditing(operator.ctx(keyTenant, "acme"), &pb.SetReadAuditingRequest{Enabled: &on}))
	}
	set(true)
	must[*pb.Node](t)(acme.GetNode(acme.ctx(), &pb.GetNodeRequest{NodeId: prompt.Id}))
	must[int](t)(acme.send(graphgrpc.MemoryGraphService_StreamQuery_FullMethodName, &pb.QueryRequest{}))
	_, _ = acme.GetSession(acme.ctx(), &pb.GetSessionRequest{SessionId: elsewhere})
	must[*pb.QueryResponse](t)(acme.Query(acme.ctx(), &pb.QueryRequest{NodeType: new(pb.NodeType_NODE_TYPE_PROMPT)}))
	operator.want(&pb.ListAuditRecordsRequest{Chain: "data", CredentialId: acme.id}, "acme GetNode OK node_id="+prompt.Id+" session_id="+session,
		"acme StreamQuery STARTED", "acme StreamQuery OK session_id="+session, "acme GetSession NOT_FOUND session_id="+elsewhere,
		"acme Query OK session_id="+session)

	for range 120 {
		acme.session()
	}
	must[*pb.ListSessionsResponse](t)(acme.ListSessions(acme.ctx(), &pb.ListSessionsRequest{Limit: 1000}))
	must[*pb.ListSessionsResponse](t)(other.ListSessions(other.ctx(), &pb.ListSessionsRequest{}))
	set(false)
	must[*pb.ListSessionsResponse](t)(acme.ListSessions(acme.ctx(), &pb.ListSessionsRequest{}))
	if got := operator.records(&pb.ListAuditRecordsRequest{Method: "ListSessions"}); len(got) != 2 || len(got[0].Ids)+len(got[1].Ids) != 121 || got[0].CallId != got[1].CallId {
		t.Errorf("a list of 121 sessions is recorded as %v", got)
	}
}

func TestHIPAANeedsReadAuditingAndEncryption(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ audited, encrypted bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		for _, tenant := range []string{"default", "acme"} {
			operator := startAuditRig(t, func(cfg *rpc.Config) { cfg.EncryptedAtRest = c.encrypted })
			admin := operator.caller(tenant, "admin")
			set := func(on bool) error {
				_, err := operator.SetReadAuditing(operator.ctx(keyTenant, tenant), &pb.SetReadAuditingRequest{Enabled: &on})
				return err
			}
			if err := set(c.audited); err != nil {
				t.Fatal(err)
			}
			_, err := admin.send(graphgrpc.ArchiveService_SetPolicy_FullMethodName, &pb.RetentionPolicy{Name: "health", Level: "hipaa"})
			text := fmt.Sprint(err)
			if strings.Contains(text, "read auditing") == c.audited || strings.Contains(text, "encryption at rest") == c.encrypted || (err == nil) != (c.audited && c.encrypted) {
				t.Errorf("%s, %+v: %v", tenant, c, err)
			}
			if err != nil {
				continue
			}
			must[*pb.Session](t)(admin.CreateSession(admin.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"retention_policy": "health"}}))
			if err := set(false); fixture.InfoOf(err).Reason != txn.ReasonLevelUnmet {
				t.Errorf("%s: switching off under the policy: %v", tenant, err)
			}
			must[int](t)(admin.send(graphgrpc.ArchiveService_RemovePolicy_FullMethodName, &pb.RemoveRetentionPolicyRequest{Name: "health"}))
			if err := set(false); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestTheRecordOfUsageListsItsSessions(t *testing.T) {
	t.Parallel()
	operator := startAuditRig(t)
	session := operator.turn("k", "a", "a:b").SessionId
	must[*pb.ReadAuditing](t)(operator.SetReadAuditing(operator.ctx(), &pb.SetReadAuditingRequest{Enabled: new(true)}))
	must[*pb.UsageResponse](t)(operator.usage().Usage(operator.ctx(), &pb.UsageRequest{GroupBy: []string{"model,session"}}))
	operator.want(&pb.ListAuditRecordsRequest{Method: "Usage"}, "default Usage OK session_id="+session)
}

// requestWithText returns a request of a method with text in every top-level text field that is not a name or a choice.
func requestWithText(t *testing.T, fullMethod, text string) protobuf.Message {
	name := protoreflect.FullName(strings.ReplaceAll(fullMethod[1:], "/", "."))
	method := must[protoreflect.Descriptor](t)(protoregistry.GlobalFiles.FindDescriptorByName(name)).(protoreflect.MethodDescriptor)
	m := must[protoreflect.MessageType](t)(protoregistry.GlobalTypes.FindMessageByName(method.Input().FullName())).New()
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		if f.Kind() == protoreflect.StringKind && !f.IsList() && !slices.Contains([]protoreflect.Name{"name", "tenant", "node_id"}, f.Name()) {
			m.Set(f, protoreflect.ValueOfString(text))
		}
	}
	return m.Interface()
}

// Every call is tried without a valid key, with too low a role, and by an operator.
func TestEveryRefusalAndAdministrativeCallIsAuditedWithoutSecrets(t *testing.T) {
	t.Parallel()
	// Each service gets its own server: there are more methods than refusals that one records in a minute.
	for service, info := range startAuditRig(t, func(c *rpc.Config) { c.Cluster = &fixture.Cluster{} }).server.GRPC.GetServiceInfo() {
		t.Run(service, func(t *testing.T) { checkServiceIsAudited(t, service, info) })
	}
}

func checkServiceIsAudited(t *testing.T, service string, info grpc.ServiceInfo) {
	const secret = "canary-5f0c1d9e7b3a-canary"
	operator := startAuditRig(t, func(c *rpc.Config) { c.Cluster = &fixture.Cluster{} })
	reader, stranger := operator.caller("default", "reader"), operator.withKey(secret)
	want := map[string]bool{}
	for _, m := range info.Methods {
		name := "/" + service + "/" + m.Name
		role := operator.server.Roles[name]
		if !strings.HasPrefix(name, ownServices) || role == auth.None {
			continue
		}
		req := requestWithText(t, name, secret)
		_, _ = stranger.send(name, req)
		want[" none "+operator.server.ShortName(name)+" UNAUTHENTICATED"] = true
		if role > auth.Reader {
			_, _ = reader.send(name, req)
			want[reader.id+" reader "+operator.server.ShortName(name)+" PERMISSION_DENIED"] = true
		}
		if operator.server.IsAdministrative(name) {
			_, err := operator.send(name, req)
			outcome, _, _ := operator.server.AuditOutcome(err)
			want[operator.id+" operator "+operator.server.ShortName(name)+" STARTED"] = true
			want[operator.id+" operator "+operator.server.ShortName(name)+" "+outcome] = true
		}
	}
	for _, r := range operator.records(&pb.ListAuditRecordsRequest{}) {
		delete(want, strings.Join([]string{r.CredentialId, r.Role, r.Method, r.Outcome}, " "))
		if text := r.String(); strings.Contains(text, "canary") || strings.Contains(text, reader.key) || strings.Contains(text, operator.key) {
			t.Errorf("a record has a secret: %s", text)
		}
	}
	if len(want) > 0 {
		t.Errorf("not recorded: %v", want)
	}
	if r := must[*pb.VerifyAuditResponse](t)(operator.Verify(operator.ctx(), &pb.VerifyAuditRequest{})); !r.Intact {
		t.Error(r.Problem)
	}
}

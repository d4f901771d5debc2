package conformance

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	collectorlogs "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	collectortrace "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	keyCreate        = graphgrpc.KeyService_Create_FullMethodName
	keyList          = graphgrpc.KeyService_List_FullMethodName
	keyRevoke        = graphgrpc.KeyService_Revoke_FullMethodName
	whoAmI           = graphgrpc.KeyService_WhoAmI_FullMethodName
	tenantCreate     = graphgrpc.TenantService_Create_FullMethodName
	tenantList       = graphgrpc.TenantService_List_FullMethodName
	tenantUpdate     = graphgrpc.TenantService_Update_FullMethodName
	tenantDelete     = graphgrpc.TenantService_Delete_FullMethodName
	tenantUsage      = graphgrpc.TenantService_Usage_FullMethodName
	auditList        = graphgrpc.AuditService_List_FullMethodName
	auditVerify      = graphgrpc.AuditService_Verify_FullMethodName
	setReadAuditing  = graphgrpc.AuditService_SetReadAuditing_FullMethodName
	encryptionStatus = graphgrpc.EncryptionService_Status_FullMethodName
	recordCall       = graphgrpc.CallService_RecordCall_FullMethodName
	getContext       = graphgrpc.CallService_GetContext_FullMethodName
	readSession      = graphgrpc.SessionService_Read_FullMethodName
	exportTraces     = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
	exportLogs       = "/opentelemetry.proto.collector.logs.v1.LogsService/Export"
	exportMetrics    = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"
)

func tenantAndCallCases() []Case {
	return []Case{
		{Name: "a_key_has_its_role_and_tenant_until_it_is_revoked", Section: "keys", Run: keyLifecycle,
			Calls: []string{keyCreate, keyList, keyRevoke, whoAmI}},
		{Name: "a_tenant_has_its_own_records_and_quotas", Section: "tenants", Run: tenantRecords,
			Calls: []string{tenantCreate, tenantList, tenantUpdate, tenantUsage}},
		{Name: "a_deleted_tenant_frees_its_name", Section: "tenants", Run: tenantDeletion, Calls: []string{tenantDelete}},
		{Name: "an_audited_read_is_in_an_intact_log", Section: "audit", Run: auditedRead,
			Calls: []string{setReadAuditing, auditList, auditVerify}},
		{Name: "members_without_a_key_report_plaintext", Section: "encryption", Run: plaintextMembers, Calls: []string{encryptionStatus}},
		{Name: "a_call_is_recorded_once_with_its_context", Section: "calls", Run: recordedCall, Calls: []string{recordCall, getContext}},
		{Name: "a_batch_has_a_result_for_each_call", Section: "calls", Run: recordedBatch,
			Calls: []string{graphgrpc.CallService_RecordCalls_FullMethodName}},
		{Name: "an_aside_is_recorded_once_in_the_session_of_its_call", Section: "calls", Run: recordedAside,
			Calls: []string{graphgrpc.CallService_RecordAside_FullMethodName}},
		usageCase,
		promptCacheCase,
		scoreCase,
		quarantineCase,
		datasetCase,
		{Name: "provenance_leads_upstream_and_downstream", Section: "provenance", Run: provenance,
			Calls: []string{graphgrpc.ProvenanceService_Provenance_FullMethodName}},
		{Name: "one_walk_answers_each_question_about_a_team", Section: "provenance", Run: teamQuestions,
			Calls: []string{graphgrpc.ProvenanceService_Provenance_FullMethodName}},
		{Name: "a_session_has_a_graph", Section: "provenance", Run: sessionGraph,
			Calls: []string{graphgrpc.ProvenanceService_GetSessionGraph_FullMethodName}},
		{Name: "a_search_sees_a_write_and_not_a_deleted_record", Section: "search", Run: searchedPrompt,
			Calls: []string{graphgrpc.SearchService_Search_FullMethodName, graphgrpc.SearchService_Status_FullMethodName}},
		{Name: "memories_are_put_listed_recalled_and_deleted", Section: "memories", Run: memories, Calls: memoryCalls()},
		{Name: "checkpoints_are_put_listed_and_deleted", Section: "checkpoints", Run: checkpoints, Calls: []string{
			graphgrpc.CheckpointService_Put_FullMethodName, graphgrpc.CheckpointService_List_FullMethodName,
			graphgrpc.CheckpointService_GetBlobs_FullMethodName, graphgrpc.CheckpointService_Delete_FullMethodName,
		}},
		{Name: "a_session_is_read_whole", Section: "sessions", Run: wholeSession, Calls: []string{readSession}},
		{Name: "a_span_and_its_log_records_become_a_call", Section: "otlp", Run: otlpCall,
			Calls: []string{exportTraces, exportLogs, graphgrpc.TraceService_GetTrace_FullMethodName, graphgrpc.TraceService_ListSpans_FullMethodName,
				graphgrpc.TraceService_ListTraces_FullMethodName,
				exportMetrics, graphgrpc.SenderService_ListSenders_FullMethodName,
				graphgrpc.TraceService_PutMedia_FullMethodName, graphgrpc.TraceService_GetMedia_FullMethodName,
				graphgrpc.TraceService_ListMedia_FullMethodName}},
		{Name: "a_tenant_names_its_own_attributes", Section: "otlp", Run: ownAliases,
			Calls: []string{graphgrpc.TraceService_GetAliases_FullMethodName, graphgrpc.TraceService_SetAliases_FullMethodName}},
		{Name: "a_new_tenant_has_no_alerts", Section: "otlp", Run: noAlerts,
			Calls: []string{graphgrpc.AlertService_ListAlerts_FullMethodName, graphgrpc.AlertService_TestAlert_FullMethodName}},
	}
}

func noAlerts(t *testing.T, e *Env) {
	ctx, _ := e.newTenant(t)
	alerts := graphgrpc.NewAlertServiceClient(e.Conn)
	wantEqual(t, "alerts", 0, len(must(alerts.ListAlerts(ctx, &graphpb.ListAlertsRequest{}))(t).GetAlerts()))
	refusal(alerts.TestAlert(t.Context(), &graphpb.TestAlertRequest{}))(t, codes.FailedPrecondition) // there is no webhook
}

func ownAliases(t *testing.T, e *Env) {
	ctx, _ := e.newTenant(t)
	traces, names := graphgrpc.NewTraceServiceClient(e.Conn), &graphpb.Aliases{User: []string{"shop.customer"}}
	must(traces.SetAliases(ctx, names))(t)
	wantEqual(t, "aliases", names, must(traces.GetAliases(ctx, &graphpb.GetAliasesRequest{}))(t))
	refusal(traces.SetAliases(ctx, &graphpb.Aliases{User: []string{"."}}))(t, codes.InvalidArgument)
}

// newTenant creates a tenant for one case, and returns a context whose calls act in it.
func (e *Env) newTenant(t *testing.T) (context.Context, *graphpb.Tenant) {
	t.Helper()
	tenant := must(graphgrpc.NewTenantServiceClient(e.Conn).Create(t.Context(), &graphpb.CreateTenantRequest{Name: unique("t")}))(t)
	return with(t.Context(), "memory-graph-tenant", tenant.GetName()), tenant
}

func keyLifecycle(t *testing.T, e *Env) {
	keys := graphgrpc.NewKeyServiceClient(e.Conn)
	_, tenant := e.newTenant(t)
	name := tenant.GetName()
	invalid(keys.Create(t.Context(), &graphpb.CreateKeyRequest{Tenant: name, Role: "root"}))(t, "role")
	key := must(keys.Create(t.Context(), &graphpb.CreateKeyRequest{Tenant: name, Role: "reader", Description: "bot"}))(t)
	holder := with(t.Context(), "authorization", "Bearer "+key.GetKey())
	who := must(keys.WhoAmI(holder, &graphpb.WhoAmIRequest{}))(t)
	wantEqual(t, "identity", []string{key.GetId(), "reader", name}, []string{who.GetCredentialId(), who.GetRole(), who.GetTenant()})
	refusal(e.unchecked().CreateSession(holder, &graphpb.CreateSessionRequest{}))(t, codes.PermissionDenied, "writer")

	revoked := must(keys.Revoke(t.Context(), &graphpb.RevokeKeyRequest{Id: key.GetId()}))(t)
	wantEqual(t, "state and description", []string{"revoked", "bot"}, []string{revoked.GetState(), revoked.GetDescription()})
	wantEqual(t, "keys of the tenant", []*graphpb.ApiKey{revoked}, must(keys.List(t.Context(), &graphpb.ListKeysRequest{Tenant: name}))(t).GetKeys())
	eventually(t, "the revoked key is refused", func() bool { // a follower may apply the revocation later
		_, err := graphgrpc.NewKeyServiceClient(e.Raw).WhoAmI(holder, &graphpb.WhoAmIRequest{})
		return status.Code(err) == codes.Unauthenticated
	})
}

func tenantRecords(t *testing.T, e *Env) {
	tenants := graphgrpc.NewTenantServiceClient(e.Conn)
	ctx, tenant := e.newTenant(t)
	name := tenant.GetName()
	refusal(tenants.Create(t.Context(), &graphpb.CreateTenantRequest{Name: name}))(t, codes.AlreadyExists)
	session := must(e.Graph.CreateSession(ctx, &graphpb.CreateSessionRequest{}))(t)
	wantEqual(t, "session", session, must(e.Graph.GetSession(ctx, &graphpb.GetSessionRequest{SessionId: session.GetId()}))(t))
	refusal(e.Graph.GetSession(t.Context(), &graphpb.GetSessionRequest{SessionId: session.GetId()}))(t, codes.NotFound)
	used := must(tenants.Usage(t.Context(), &graphpb.TenantUsageRequest{Name: name}))(t)
	wantEqual(t, "sessions, nodes, edges", []int64{1, 1, 0}, []int64{used.GetSessions(), used.GetNodes(), used.GetEdges()})

	quotas := &graphpb.TenantQuotas{StoredBytes: proto.Int64(used.GetStoredBytes())}
	updated := must(tenants.Update(t.Context(), &graphpb.UpdateTenantRequest{Name: name, Quotas: quotas}))(t)
	wantReason(t, refusal(e.Graph.CreateSession(ctx, &graphpb.CreateSessionRequest{}))(t, codes.ResourceExhausted), "QUOTA_STORED_BYTES")
	all := must(tenants.List(t.Context(), &graphpb.ListTenantsRequest{}))(t).GetTenants()
	wantEqual(t, "listed tenant", []*graphpb.Tenant{updated}, slices.DeleteFunc(all, func(x *graphpb.Tenant) bool { return x.GetName() != name }))
}

// tenantDeletion has its own server, because an erasure makes every member compact its log.
func tenantDeletion(t *testing.T, e *Env) {
	own := e.own(t)
	tenants := graphgrpc.NewTenantServiceClient(own.Conn)
	ctx, tenant := own.newTenant(t)
	session := must(own.Graph.CreateSession(ctx, &graphpb.CreateSessionRequest{}))(t)
	erasure := must(tenants.Delete(t.Context(), &graphpb.DeleteTenantRequest{Name: tenant.GetName()}))(t)
	wantEqual(t, "deleted tenant", tenant.GetName(), erasure.GetDeletedTenant())
	eventually(t, "only the tenant default is listed", func() bool {
		return len(must(tenants.List(t.Context(), &graphpb.ListTenantsRequest{}))(t).GetTenants()) == 1
	})
	if again := must(tenants.Create(t.Context(), &graphpb.CreateTenantRequest{Name: tenant.GetName()}))(t); again.GetId() == tenant.GetId() {
		t.Errorf("the tenant id %d was reused", again.GetId())
	}
	refusal(own.Graph.GetSession(ctx, &graphpb.GetSessionRequest{SessionId: session.GetId()}))(t, codes.NotFound)
}

func auditedRead(t *testing.T, e *Env) {
	audit := graphgrpc.NewAuditServiceClient(e.Conn)
	ctx, tenant := e.newTenant(t)
	id := must(e.Graph.CreateSession(ctx, &graphpb.CreateSessionRequest{}))(t).GetId()
	wantEqual(t, "read auditing", &graphpb.ReadAuditing{Tenant: tenant.GetName(), Enabled: true},
		must(audit.SetReadAuditing(ctx, &graphpb.SetReadAuditingRequest{Enabled: proto.Bool(true)}))(t))
	must(e.Graph.GetSession(ctx, &graphpb.GetSessionRequest{SessionId: id}))(t)
	records := must(audit.List(t.Context(), &graphpb.ListAuditRecordsRequest{Tenant: tenant.GetName(), Id: id}))(t).GetRecords()
	if len(records) != 1 {
		t.Fatalf("the records of the session are %v, want one", records)
	}
	r := records[0]
	wantEqual(t, "record", []string{"data", "GetSession", "OK"}, []string{r.GetChain(), r.GetMethod(), r.GetOutcome()})
	verified := must(audit.Verify(t.Context(), &graphpb.VerifyAuditRequest{}))(t)
	if !verified.GetIntact() || !strings.Contains(verified.GetHead(), "data:") {
		t.Errorf("verification gave %v, want an intact log with a data chain", verified)
	}
}

func plaintextMembers(t *testing.T, e *Env) {
	got := must(graphgrpc.NewEncryptionServiceClient(e.Conn).Status(t.Context(), &graphpb.EncryptionStatusRequest{}))(t)
	wantEqual(t, "keys in use", []string{"plaintext"}, got.GetKeyIdsInUse())
	wantEqual(t, "members", max(e.target.Size, 1), len(got.GetMembers()))
	for _, member := range got.GetMembers() {
		wantEqual(t, "state of "+member.GetNodeId(), graphpb.MemberEncryption_STATE_PLAINTEXT, member.GetState())
	}
}

// wantContext checks the only input message and the output of a recorded call.
func (e *Env) wantContext(t *testing.T, callID, input, output string) *graphpb.GetContextResponse {
	t.Helper()
	got := must(graphgrpc.NewCallServiceClient(e.Conn).GetContext(t.Context(), &graphpb.GetContextRequest{ResponseId: callID}))(t)
	message := must(structpb.NewStruct(map[string]any{"role": "user", "content": input}))(t)
	wantEqual(t, "messages", []*structpb.Struct{message}, got.GetMessages())
	wantEqual(t, "output", output, got.GetOutput().GetFields()["content"].GetStringValue())
	return got
}

func recordedBatch(t *testing.T, e *Env) {
	calls := graphgrpc.NewCallServiceClient(e.Conn)
	call := &graphpb.RecordCallRequest{
		SessionKey: unique("chat"), CallId: unique("call"), Model: "m",
		Input: structpb.NewStringValue("question"), Output: structpb.NewStringValue("answer"),
	}
	results := must(calls.RecordCalls(t.Context(), &graphpb.RecordCallsRequest{Calls: []*graphpb.RecordCallRequest{{}, call}}))(t).GetResults()
	if len(results) != 2 {
		t.Fatalf("got %d results, want 2", len(results))
	}
	wantEqual(t, "error of the empty call", "INVALID_ARGUMENT", results[0].GetError().GetStatus())
	e.wantContext(t, call.GetCallId(), "question", "answer")
	wantEqual(t, "reply to the same call alone", results[1].GetCall(), must(calls.RecordCall(t.Context(), call))(t))
}

func recordedAside(t *testing.T, e *Env) {
	calls := graphgrpc.NewCallServiceClient(e.Conn)
	call := must(calls.RecordCall(t.Context(), &graphpb.RecordCallRequest{SessionKey: unique("chat"), CallId: unique("call")}))(t)
	request := &graphpb.RecordAsideRequest{About: call.GetResponseId(), Agent: "replay", CallId: unique("aside")}
	aside := must(calls.RecordAside(t.Context(), request))(t)
	wantEqual(t, "session", call.GetSessionId(), aside.GetSessionId())
	wantEqual(t, "reply to a retry", aside, must(calls.RecordAside(t.Context(), request))(t))
}

func recordedCall(t *testing.T, e *Env) {
	calls := graphgrpc.NewCallServiceClient(e.Conn)
	request := &graphpb.RecordCallRequest{
		SessionKey: unique("chat"), CallId: unique("call"), Model: "m",
		Input: structpb.NewStringValue("question"), Output: structpb.NewStringValue("answer"),
	}
	first := must(calls.RecordCall(t.Context(), request))(t)
	wantEqual(t, "reply to the repeated call", first, must(calls.RecordCall(t.Context(), request))(t))
	wantEqual(t, "session key", request.GetSessionKey(), e.getSession(t, first.GetSessionId()).GetMetadata()["session_key"])
	got := e.wantContext(t, request.GetCallId(), "question", "answer")
	wantEqual(t, "response", first.GetResponseId(), got.GetResponseId())
	wantEqual(t, "nodes of the context", []string{first.GetPromptId()}, got.GetNodeIds())
	refusal(calls.GetContext(t.Context(), &graphpb.GetContextRequest{ResponseId: unique("call")}))(t, codes.NotFound)
}

func provenance(t *testing.T, e *Env) {
	call := must(graphgrpc.NewCallServiceClient(e.Conn).RecordCall(t.Context(), &graphpb.RecordCallRequest{
		SessionKey: unique("chat"), Input: structpb.NewStringValue("question"), Output: structpb.NewStringValue("answer"),
	}))(t)
	client := graphgrpc.NewProvenanceServiceClient(e.Conn)
	texts := func(id, direction string) (all []string) {
		for _, n := range must(client.Provenance(t.Context(), &graphpb.ProvenanceRequest{NodeId: id, Direction: direction}))(t).GetNodes() {
			all = append(all, n.GetText())
		}
		return all
	}
	wantEqual(t, "upstream", []string{"answer", "question"}, texts(call.GetResponseId(), "upstream"))
	wantEqual(t, "downstream", []string{"question", "answer"}, texts(call.GetPromptId(), "downstream"))
	refusal(client.Provenance(t.Context(), &graphpb.ProvenanceRequest{NodeId: unique("node")}))(t, codes.NotFound)
}

func sessionGraph(t *testing.T, e *Env) {
	call := must(graphgrpc.NewCallServiceClient(e.Conn).RecordCall(t.Context(), &graphpb.RecordCallRequest{
		SessionKey: unique("chat"), Input: structpb.NewStringValue("question"), Output: structpb.NewStringValue("answer"),
	}))(t)
	client := graphgrpc.NewProvenanceServiceClient(e.Conn)
	var edges []string
	for _, edge := range must(client.GetSessionGraph(t.Context(), &graphpb.GetSessionGraphRequest{SessionId: call.GetSessionId()}))(t).GetEdges() {
		edges = append(edges, edge.GetFromNodeId(), edge.GetRelation(), edge.GetToNodeId())
	}
	wantEqual(t, "edges", []string{call.GetResponseId(), "RESPONDS_TO", call.GetPromptId()}, edges)
	refusal(client.GetSessionGraph(t.Context(), &graphpb.GetSessionGraphRequest{SessionId: uuid.NewString()}))(t, codes.NotFound)
}

func searchedPrompt(t *testing.T, e *Env) {
	search, word := graphgrpc.NewSearchServiceClient(e.Conn), strings.ReplaceAll(uuid.NewString(), "-", "")
	call := must(graphgrpc.NewCallServiceClient(e.Conn).RecordCall(t.Context(), &graphpb.RecordCallRequest{
		SessionKey: unique("chat"), Input: structpb.NewStringValue("about " + word), Output: structpb.NewStringValue("answer"),
	}))(t)
	found := func() (ids []string) {
		for _, hit := range must(search.Search(t.Context(), &graphpb.SearchRequest{Q: strings.ToUpper(word)}))(t).GetHits() {
			ids = append(ids, hit.GetNode().GetId())
		}
		return ids
	}
	wantEqual(t, "hits", []string{call.GetPromptId()}, found())
	wantEqual(t, "state of the index", "ready", must(search.Status(t.Context(), &graphpb.SearchStatusRequest{}))(t).GetState())
	must(graphgrpc.NewMemoryGraphServiceClient(e.Conn).DeleteSession(t.Context(), &graphpb.DeleteSessionRequest{SessionId: call.GetSessionId()}))(t)
	wantEqual(t, "hits after the deletion", 0, len(found()))
}

func wholeSession(t *testing.T, e *Env) {
	sessions := graphgrpc.NewSessionServiceClient(e.Conn)
	made := e.talk(t, 2)
	stream := must(sessions.Read(open(t), &graphpb.ReadSessionRequest{SessionId: made.session.GetId()}))(t)
	var ids []string
	edges := 0
	for _, part := range must(receive.All(stream, nil))(t) {
		ids = append(ids, recordIDs(part.GetNodes())...)
		edges += len(part.GetEdges())
	}
	wantUnordered(t, "nodes", made.nodeIDs(), ids)
	wantEqual(t, "edges: 6 BELONGS_TO, 1 FOLLOWS, 2 RESPONDS_TO, 2 INVOKES", 11, edges)
	refusal(refusedStream(sessions.Read(open(t), &graphpb.ReadSessionRequest{SessionId: uuid.NewString()})))(t, codes.NotFound)
}

func otlpAttribute(key, value string) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: value}}}
}

// otlpCall sends the messages of a call in a log record, and its id and session key in a span.
func otlpCall(t *testing.T, e *Env) {
	trace := uuid.New()
	key := unique("chat")
	callID := unique("call")
	at := uint64(moment().UnixNano())
	record := &logspb.LogRecord{
		TraceId: trace[:], SpanId: trace[8:], TimeUnixNano: at, EventName: "gen_ai.client.inference.operation.details",
		Attributes: []*commonpb.KeyValue{
			otlpAttribute("gen_ai.operation.name", "chat"),
			otlpAttribute("gen_ai.input.messages", `[{"role":"user","parts":[{"type":"text","content":"`+key+`"}]}]`),
			otlpAttribute("gen_ai.output.messages", `[{"role":"assistant","parts":[{"type":"text","content":"answer"}]}]`),
		},
	}
	logs := must(collectorlogs.NewLogsServiceClient(e.Conn).Export(t.Context(), &collectorlogs.ExportLogsServiceRequest{
		ResourceLogs: []*logspb.ResourceLogs{{ScopeLogs: []*logspb.ScopeLogs{{LogRecords: []*logspb.LogRecord{record}}}}},
	}))(t)
	wantEqual(t, "reply to the logs", &collectorlogs.ExportLogsServiceResponse{}, logs)
	span := &tracepb.Span{
		TraceId: trace[:], SpanId: trace[8:], Name: "chat", StartTimeUnixNano: at, EndTimeUnixNano: at + 1e9,
		Attributes: []*commonpb.KeyValue{
			otlpAttribute("gen_ai.operation.name", "chat"), otlpAttribute("gen_ai.conversation.id", key), otlpAttribute("gen_ai.response.id", callID),
		},
	}
	traces := must(collectortrace.NewTraceServiceClient(e.Conn).Export(t.Context(), &collectortrace.ExportTraceServiceRequest{
		ResourceSpans: []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{{Spans: []*tracepb.Span{span}}}}},
	}))(t)
	wantEqual(t, "reply to the traces", &collectortrace.ExportTraceServiceResponse{}, traces)
	got := e.wantContext(t, callID, key, "answer")
	wantEqual(t, "session key", key, e.getSession(t, got.GetSessionId()).GetMetadata()["session_key"])
	kept := graphgrpc.NewTraceServiceClient(e.Conn)
	spans := must(kept.GetTrace(t.Context(), &graphpb.GetTraceRequest{TraceId: got.GetTraceId()}))(t).GetSpans()
	if len(spans) != 1 || spans[0].GetName() != "chat" || spans[0].GetResponseId() != got.GetResponseId() {
		t.Errorf("spans of the trace: %v", spans)
	}
	listed := must(kept.ListTraces(t.Context(), &graphpb.ListTracesRequest{SessionKey: key}))(t).GetTraces()
	if len(listed) != 1 || listed[0].GetTraceId() != got.GetTraceId() || listed[0].GetAnswer() != "answer" {
		t.Errorf("traces of the session: %v", listed)
	}
	refusal(kept.GetTrace(t.Context(), &graphpb.GetTraceRequest{TraceId: unique("trace")}))(t, codes.NotFound)
	e.wantSpanWithMedia(t, got.GetSessionId(), got.GetTraceId())
	e.wantMetricsCounted(t)
}

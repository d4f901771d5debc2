package apitest

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	piiredactor "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/pii_redactor"
	secretguard "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/secret_guard"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// hooked is a plugin that is one function.
type hooked struct {
	meta sdk.Metadata
	call func(context.Context, *sdk.Call) error
	// ended counts the calls of Shutdown; it may be nil.
	ended *atomic.Int64
}

func (h *hooked) Metadata() sdk.Metadata                      { return h.meta }
func (h *hooked) Init(context.Context, json.RawMessage) error { return nil }
func (h *hooked) Hook(ctx context.Context, c *sdk.Call) error { return h.call(ctx, c) }
func (h *hooked) Shutdown(context.Context) error {
	if h.ended != nil {
		h.ended.Add(1)
	}
	return nil
}

func (h *hooked) source() plugin.Source { return plugin.BuiltIn(func() sdk.Plugin { return h }) }

// pluggedFor is plugged with a hook timeout.
func pluggedFor(t *testing.T, timeout time.Duration, plugins ...*hooked) *plugin.Host {
	t.Helper()
	host, err := plugin.New(plugin.Options{Node: "n1", Timeout: timeout})
	if err != nil {
		t.Fatal(err)
	}
	fixture.CleanUp(t, func() {
		if err := host.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	var wanted []plugin.Setting
	for _, p := range plugins {
		if err := host.Install(p.source()); err != nil {
			t.Fatal(err)
		}
		wanted = append(wanted, plugin.Setting{Name: p.meta.Name, Enabled: true})
	}
	host.Follow(wanted)
	return host
}

// unseen lists the calls that run no hooks, with the reason.
var unseen = map[string]string{
	"they manage tenants, not records":      "TenantCreate TenantList TenantUpdate TenantDelete TenantUsage",
	"reads, and nothing that a query finds": "GetContext GetTrace GetSession ListSessions GetNode BatchGetNodes GetEdges StreamEvents SubscribeToSession Health GetMetrics Check List Watch ServerReflectionInfo",
	"takes or brings a copy as it is":       "Export SessionRead BackupCreate BackupFollow",
	"is about members and their jobs": "ClusterStatus ClusterMembers ClusterHealth ClusterRemove ClusterPromote ClusterDemote ClusterTransferLeader ClusterSnapshot ClusterDigest " +
		"ClusterCompact ClusterDebug ClusterExpect ClusterFinalize ClusterJobs ClusterSetJob EncryptionStatus",
	"reports totals, or sets prices":                   "Usage GetHealth ListChanges ListSessionSummaries GetSessionSummary Resolve ListPrices UpdatePrices",
	"reads or sets attribute names":                    "GetAliases SetAliases",
	"manages credentials":                              "KeyCreate KeyList KeyRevoke KeyWhoAmI",
	"is about the audit log":                           "AuditList AuditVerify AuditSetReadAuditing",
	"is about plugins":                                 "PluginList PluginShow PluginEnable PluginDisable PluginConfigure PluginReload PluginInstall PluginRemove",
	"summarizes nodes that GetNode returns":            "Provenance GetSessionGraph",
	"is about models":                                  "RegistryStatus RegistryModel RegistryUsage",
	"reads memories by key or id, or their namespaces": "MemoryGet MemoryBatchGet MemoryCheckRecall MemoryListNamespaces",
	"shows texts one by one; see TestExtractionMasksWhatLeavesAndKeepsUsersApart": "MemoryExtract",
	"is about opaque checkpoints":                       "CheckpointList CheckpointGetBlobs CheckpointDelete",
	"reads datasets by name":                            "DatasetGetDataset DatasetListDatasets DatasetGetItem DatasetListItems DatasetGetRun DatasetListRuns DatasetCompareRuns",
	"reads prompts by name":                             "PromptGetPrompt PromptListPrompts PromptListPromptVersions",
	"reads scores, spans or media":                      "ScoreGet ScoreList ScoreSources ScoreListDefinitions ListSpans ListTraces GetMedia ListMedia",
	"compares what GetContext returns":                  "PromptCacheGetDiagnosis PromptCacheGetReport PromptCacheDiffContexts",
	"reads or lifts a source quarantine":                "QuarantineGet QuarantineList QuarantineCheck QuarantineDelete",
	"removes a definition, or a label from totals":      "ScoreDeleteDefinition ScoreFoldLabel",
	"lists or removes score rules":                      "ScoreListRules ScoreDeleteRule",
	"is about alerts":                                   "ListAlerts TestAlert",
	"is about an index":                                 "SearchStatus",
	"is about counts of ingestion":                      "ListSenders ExportMetrics",
	"moves what has passed plugins when it was written": "ArchiveArchive ArchiveArchiveIdle ArchiveVerify ArchiveRekey ArchiveRestore ArchiveShow ArchiveList ArchiveDelete",
	"says how long something is kept":                   "ArchiveHold ArchiveListPolicies ArchiveSetPolicy ArchiveRemovePolicy ArchiveListDue",
	"forgets what no plugin may keep":                   "ErasureErase ErasurePreview ErasureShow ErasureList ErasureKey",
}

// Every method of every service either runs hooks or is listed above.
func TestEveryCallThatChangesPassesPlugins(t *testing.T) {
	t.Parallel()
	var guarding atomic.Bool
	guard := on("guard", func(_ context.Context, c *sdk.Call) error {
		if guarding.Load() && c.Hook.Before() {
			return sdk.Refuse("", "not now")
		}
		return nil
	})
	r := start(t, with(plugged(t, guard)), func(c *rpc.Config) { c.Cluster, c.Fleet = &fixture.Cluster{}, &fakeFleet{} })
	s := r.session()
	p := r.prompt(s.Id, "x")
	a := r.agent("a")
	tpl := must[*pb.TemplateNode](t)(r.CreateTemplate(r.ctx(), &pb.CreateTemplateRequest{Template: &pb.TemplateNode{Name: "t", TemplateText: "x"}}))
	answer := r.response(p.Id, "y")
	edge := must[*pb.Edge](t)(r.CreateEdge(r.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: p.Id, ToNodeId: a.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY}}))
	agent := func() *pb.Node { return &pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: "b"}}} }
	score, sum := &pb.Score{Name: "n", Value: structpb.NewBoolValue(true), SessionId: s.Id}, sha256.Sum256([]byte("x"))
	seen := map[string]struct {
		req  proto.Message
		hook sdk.Hook
	}{
		"CreateSession":        {&pb.CreateSessionRequest{}, sdk.BeforeCreateSession},
		"RecordCall":           {&pb.RecordCallRequest{CallId: "c"}, sdk.BeforeCreateSession},
		"RecordCalls":          {&pb.RecordCallsRequest{Calls: []*pb.RecordCallRequest{{CallId: "c"}}}, sdk.BeforeCreateSession},
		"RecordAside":          {&pb.RecordAsideRequest{Agent: "replay"}, sdk.BeforeCreateSession},
		"CheckpointPut":        {&pb.PutCheckpointsRequest{Thread: "t"}, sdk.BeforeCreateSession},
		"ExportTraces":         {spans(chatSpan(1, 2, 0, "q", "a:r")), sdk.BeforeCreateSession},
		"ExportLogs":           {messageLogs(1, 2, "a:r")[0], sdk.BeforeCreateSession},
		"CloseSession":         {&pb.CloseSessionRequest{SessionId: s.Id}, sdk.BeforeCloseSession},
		"DeleteSession":        {&pb.DeleteSessionRequest{SessionId: s.Id}, sdk.BeforeDeleteSession},
		"CreateNode":           {&pb.CreateNodeRequest{Node: agent()}, sdk.BeforeCreateNode},
		"BatchCreateNodes":     {&pb.BatchCreateNodesRequest{Nodes: []*pb.Node{agent()}}, sdk.BeforeCreateNode},
		"UpdateNode":           {&pb.UpdateNodeRequest{Node: &pb.Node{Id: a.Id, NodeData: agent().NodeData}}, sdk.BeforeUpdateNode},
		"DeleteNode":           {&pb.DeleteNodeRequest{NodeId: a.Id}, sdk.BeforeDeleteNode},
		"CreateEdge":           {&pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: p.Id, ToNodeId: a.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY}}, sdk.BeforeCreateEdge},
		"DeleteEdge":           {&pb.DeleteEdgeRequest{EdgeId: edge.Id}, sdk.BeforeDeleteEdge},
		"AddPrompt":            {&pb.AddPromptRequest{SessionId: s.Id, Content: "x"}, sdk.BeforeCreateNode},
		"AddResponse":          {&pb.AddResponseRequest{PromptId: p.Id, TokenUsage: &pb.TokenUsage{}}, sdk.BeforeCreateNode},
		"AddToolInvocation":    {&pb.AddToolInvocationRequest{ToolInvocation: &pb.ToolInvocationNode{ResponseId: answer.Id, ToolName: "x"}}, sdk.BeforeCreateNode},
		"CreateTemplate":       {&pb.CreateTemplateRequest{Template: &pb.TemplateNode{Name: "t", TemplateText: "x"}}, sdk.BeforeCreateTemplate},
		"InstantiateTemplate":  {&pb.InstantiateTemplateRequest{TemplateId: tpl.Id, SessionId: s.Id}, sdk.BeforeCreateNode},
		"Import":               {&pb.ImportRequest{Nodes: agentChunk("c").Nodes}, sdk.BeforeCreateNode},
		"Query":                {&pb.QueryRequest{}, sdk.BeforeQuery},
		"Search":               {&pb.SearchRequest{Q: "x"}, sdk.BeforeQuery},
		"ListCalls":            {&pb.ListCallsRequest{}, sdk.BeforeQuery},
		"ListToolInvocations":  {&pb.ListToolInvocationsRequest{}, sdk.BeforeQuery},
		"DatasetPutDataset":    {&pb.Dataset{Name: "d", Description: new("x")}, sdk.BeforeCreateNode},
		"DatasetPutItem":       {&pb.DatasetItem{Dataset: "d", Json: &pb.DatasetItemJson{Input: "1"}}, sdk.BeforeCreateNode},
		"DatasetAddItems":      {&pb.AddDatasetItemsRequest{Dataset: "d", Ids: []string{answer.Id}}, sdk.BeforeCreateNode},
		"DatasetPutRun":        {&pb.PutDatasetRunRequest{Run: &pb.DatasetRun{Name: "r", Description: new("x")}}, sdk.BeforeCreateNode},
		"DatasetDeleteDataset": {&pb.DatasetRequest{Dataset: "d"}, sdk.BeforeDeleteNode},
		"DatasetDeleteItem":    {&pb.DatasetItemRequest{Id: "i"}, sdk.BeforeDeleteNode},
		"DatasetDeleteRun":     {&pb.DeleteDatasetRunRequest{Run: "r"}, sdk.BeforeDeleteNode},
		"ScorePut":             {score, sdk.BeforeCreateNode},
		"ScoreBatch":           {&pb.BatchScoresRequest{Scores: []*pb.Score{score}}, sdk.BeforeCreateNode},
		"ScoreSetDefinition":   {&pb.ScoreDefinition{Name: "n", Description: "x"}, sdk.BeforeCreateNode},
		"ScoreSetRule":         {&pb.ScoreRule{Judge: "j", Model: "m", Selection: &pb.ListTracesRequest{User: "x"}}, sdk.BeforeCreateNode},
		"ScoreDelete":          {&pb.ScoreRequest{Id: "s"}, sdk.BeforeDeleteNode},
		"PromptCreatePrompt":   {&pb.Prompt{Name: "p", Text: "x"}, sdk.BeforeCreateTemplate},
		"PromptLabelPrompt":    {&pb.LabelPromptRequest{Name: "p", Version: 1, Labels: []string{"l"}}, sdk.BeforeCreateNode},
		"PromptDeletePrompt":   {&pb.PromptRequest{Name: "p"}, sdk.BeforeDeleteNode},
		"PutMedia":             {&pb.PutMediaRequest{Sha256: sum[:], Data: []byte("x"), ContentType: "image/png", TraceId: "t"}, sdk.BeforeCreateSession},
		"QuarantineCreate":     {&pb.CreateQuarantineRequest{NodeId: answer.Id, Reason: "x"}, sdk.BeforeCreateNode},
		"MemoryPut":            {&pb.PutMemoryRequest{Text: "x"}, sdk.BeforeCreateNode},
		"MemoryBatch":          {&pb.BatchMemoriesRequest{Puts: []*pb.PutMemoryRequest{{Text: "x"}}}, sdk.BeforeCreateNode},
		"MemoryDelete":         {&pb.MemoryRef{Id: r.remember("k", "x").Id}, sdk.BeforeDeleteNode},
		"MemoryList":           {&pb.ListMemoriesRequest{}, sdk.BeforeQuery},
		"MemoryRecall":         {&pb.RecallRequest{Q: "x"}, sdk.BeforeQuery},
		"StreamQuery":          {&pb.QueryRequest{}, sdk.BeforeQuery},
	}
	r.web(nil).call("POST /v1/datasets", `{"name": "d"}`).want(200)
	r.web(nil).call("POST /v1/dataset-items", `{"dataset": "d", "id": "i"}`).want(200)
	r.web(nil).call("POST /v1/dataset-runs", `{"run": {"name": "r"}}`).want(200)
	r.web(nil).call("POST /v1/scores", `{"id": "s", "name": "n", "value": 1, "call_id": "c"}`).want(200)
	r.web(nil).call("POST /v1/prompts", `{"name": "p", "text": "x"}`).want(200)
	guarding.Store(true)
	writes := 0 // a refused call may commit its audit records, and nothing else
	r.log.Set(func() {
		r.log.Meddle = func(c *logpb.Command) {
			if c.GetAppendAudit() == nil {
				writes++
			}
		}
	})
	passes := strings.Fields(strings.Join(slices.Collect(maps.Values(unseen)), " "))
	walked := map[string]bool{}
	for service, info := range r.server.GRPC.GetServiceInfo() {
		for _, m := range info.Methods {
			full := "/" + service + "/" + m.Name
			name := r.server.ShortName(full)
			walked[name] = true
			c, ok := seen[name]
			if ok == slices.Contains(passes, name) {
				t.Errorf("%s: say which hook it passes, or why plugins do not see it", full)
			}
			if !ok {
				continue
			}
			if full == exportTraces || full == exportLogs { // OTLP reports a refusal as a partial success
				if rejected, message, err := r.tryExport(c.req); rejected != 1 || !strings.Contains(message, "refused by plugin guard: not now") {
					t.Errorf("%s: %d rejected, %q, %v", name, rejected, message, err)
				}
				continue
			}
			batches := map[string]interface{ String() string }{"ScoreBatch": &pb.BatchScoresResponse{}, "RecordCalls": &pb.RecordCallsResponse{}}
			batches["DatasetAddItems"] = &pb.AddDatasetItemsResponse{}
			if reply := batches[name]; reply != nil { // it reports a refusal for each item
				if err := r.conn.Invoke(r.ctx(), full, c.req, reply); !strings.Contains(reply.String(), "refused by plugin guard: not now") {
					t.Errorf("%s: %v, %v", name, reply, err)
				}
				continue
			}
			var err error
			if m.IsClientStream {
				_, err = r.importChunks(c.req.(*pb.ImportRequest))
			} else if m.IsServerStream {
				stream, open := r.StreamQuery(r.ctx(), c.req.(*pb.QueryRequest))
				if err = open; err == nil {
					_, err = stream.Recv()
				}
			} else {
				err = r.conn.Invoke(r.ctx(), full, c.req, &emptypb.Empty{})
			}
			fixture.RefusedWith(t, err, codes.FailedPrecondition, "refused by plugin guard: not now", "")
			if i := fixture.InfoOf(err); i.Reason != "PLUGIN_REFUSED" || i.Metadata["not_proposed"] != "" || i.Metadata["plugin"] != "guard" || i.Metadata["hook"] != string(c.hook) {
				t.Errorf("%s: %v", name, i)
			}
		}
	}
	r.log.Set(func() { r.log.Meddle = nil })
	if len(walked) != len(seen)+len(passes) || writes != 0 {
		t.Errorf("walked %d calls of %d, which made %d writes", len(walked), len(seen)+len(passes), writes)
	}
}

func TestRefusalsNameTheFieldOfTheRequest(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("guard", func(_ context.Context, c *sdk.Call) error {
		for name, value := range c.Texts() {
			if strings.Contains(value, "secret") {
				return sdk.Refuse(name, "has a secret")
			}
		}
		return nil
	}))))
	s := r.session()
	tpl := must[*pb.TemplateNode](t)(r.CreateTemplate(r.ctx(), &pb.CreateTemplateRequest{Template: &pb.TemplateNode{
		Name: "t", TemplateText: "x", Variables: []*pb.VariableSpec{{Name: "a"}},
	}}))
	prompt := &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: s.Id, Content: "a secret"}}}
	agent := &pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: "a", Capabilities: []string{"b", "secret"}}}}
	for field, call := range map[string]func(context.Context) error{
		"metadata.a":                 calling(r.CreateSession, &pb.CreateSessionRequest{Metadata: map[string]string{"a": "secret"}}),
		"content":                    calling(r.AddPrompt, &pb.AddPromptRequest{SessionId: s.Id, Content: "a secret"}),
		"node.prompt.content":        calling(r.CreateNode, &pb.CreateNodeRequest{Node: prompt}),
		"nodes[1].prompt.content":    calling(r.BatchCreateNodes, &pb.BatchCreateNodesRequest{Nodes: []*pb.Node{r.agent("a"), prompt}}),
		"node.agent.capabilities[1]": calling(r.CreateNode, &pb.CreateNodeRequest{Node: agent}),
		"template.template_text":     calling(r.CreateTemplate, &pb.CreateTemplateRequest{Template: &pb.TemplateNode{Name: "t", TemplateText: "secret"}}),
		// The template does not use this value, but it would be stored.
		"variable_values[a]": calling(r.InstantiateTemplate, &pb.InstantiateTemplateRequest{TemplateId: tpl.Id, SessionId: s.Id, VariableValues: map[string]string{"a": "secret"}}),
	} {
		fixture.RefusedWith(t, call(r.ctx()), codes.InvalidArgument, "refused by plugin guard: has a secret", field)
	}
}

// A plugin's invalid change to a field is reported under the field's path in the request.
func TestFailuresNameTheFieldOfTheRequest(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("spoil", func(_ context.Context, c *sdk.Call) error {
		for _, name := range []string{"content", "name"} {
			if c.Value(name) != "" {
				c.Set(name, "")
			}
		}
		return nil
	}))))
	s := r.session()
	prompt := &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: s.Id, Content: "x"}}}
	for field, call := range map[string]func(context.Context) error{
		"content":                 calling(r.AddPrompt, &pb.AddPromptRequest{SessionId: s.Id, Content: "x"}),
		"node.prompt.content":     calling(r.CreateNode, &pb.CreateNodeRequest{Node: prompt}),
		"nodes[0].prompt.content": calling(r.BatchCreateNodes, &pb.BatchCreateNodesRequest{Nodes: []*pb.Node{prompt}}),
		"template.name":           calling(r.CreateTemplate, &pb.CreateTemplateRequest{Template: &pb.TemplateNode{Name: "t", TemplateText: "x"}}),
	} {
		fixture.RefusedWith(t, call(r.ctx()), codes.FailedPrecondition, "", field)
	}
}

func TestAPluginChangesWhatIsKept(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("mask", func(_ context.Context, c *sdk.Call) error {
		for name, value := range c.Texts() {
			if strings.Contains(value, "ann") {
				c.Set(name, strings.ReplaceAll(value, "ann", "***"))
			}
		}
		if c.Type == sdk.TypePrompt && c.Hook.Before() {
			c.Set("metadata.custom.node", c.Node)
		}
		return nil
	}, sdk.BeforeQuery))))
	s := r.session()
	p := r.prompt(s.Id, "ann asks")
	if stored := must[*pb.Node](t)(r.GetNode(r.ctx(), &pb.GetNodeRequest{NodeId: p.Id})); p.Content != "*** asks" || !proto.Equal(stored.GetPrompt(), p) || p.Metadata.Custom["node"] != "n1" {
		t.Errorf("answered %v, stored %v", p, stored)
	}
	tpl := must[*pb.TemplateNode](t)(r.CreateTemplate(r.ctx(), &pb.CreateTemplateRequest{Template: &pb.TemplateNode{
		Name: "t", TemplateText: "for {{who}}", Variables: []*pb.VariableSpec{{Name: "who"}},
	}}))
	p = must[*pb.PromptNode](t)(r.InstantiateTemplate(r.ctx(), &pb.InstantiateTemplateRequest{TemplateId: tpl.Id, SessionId: s.Id, VariableValues: map[string]string{"who": "ann"}}))
	edges := must[*pb.GetEdgesResponse](t)(r.GetEdges(r.ctx(), &pb.GetEdgesRequest{NodeId: p.Id, Type: pb.EdgeType_EDGE_TYPE_INSTANTIATES.Enum()}))
	if got := edges.Edges[0].Properties["variable_bindings"]; p.Content != "for ***" || got != `{"who":"***"}` {
		t.Errorf("%q with bindings %s", p.Content, got)
	}
}

// A retention policy set by a plugin is validated like one set by the caller.
func TestAPluginNamesNoPolicyThatIsNotThere(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("file", func(_ context.Context, c *sdk.Call) error {
		if c.Hook == sdk.BeforeCreateSession {
			c.Set("metadata.retention_policy", "nosuch")
		}
		return nil
	}))))
	_, err := r.CreateSession(r.ctx(), &pb.CreateSessionRequest{})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "metadata.retention_policy")
}

// Plugins recognise these secrets by the template's words around them, which the values lack.
func TestWhatWasMaskedInATemplatedPromptIsNotOnItsEdge(t *testing.T) {
	t.Parallel()
	host := plugged(t)
	for _, open := range []func() sdk.Plugin{piiredactor.New, secretguard.New} {
		if err := host.Install(plugin.BuiltIn(open)); err != nil {
			t.Fatal(err)
		}
	}
	host.Follow([]plugin.Setting{{Name: "pii_redactor", Enabled: true}, {Name: "secret_guard", Enabled: true}})
	r := start(t, with(host))
	s := r.session()
	const token = "8f14e45fceea167a5a36dedd4bea2543"
	for text, c := range map[string]struct {
		values map[string]string
		want   string
	}{
		"{{who}} sends Authorization: Bearer {{a}}": {map[string]string{"who": "Ann", "a": token}, `{"a":"[redacted]","who":"Ann"}`},
		"write to {{a}}@{{b}}":                      {map[string]string{"a": "ann.lee", "b": "example.com"}, `{"a":"[redacted]","b":"[redacted]"}`},
		"DB_PASSWORD={{a}}":                         {map[string]string{"a": "hunter2horse"}, `{"a":"[redacted]"}`},
		"use ghp_{{a}}":                             {map[string]string{"a": "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7bC0dF3gHi"}, `{"a":"[redacted]"}`},
		// Part of the value is masked wherever it stands, the rest in the text alone.
		"DB_PASSWORD={{a}}&": {map[string]string{"a": "hunter2horse ann.lee@example.com"}, `{"a":"[redacted]"}`},
		"{{a}} as it is":     {map[string]string{"a": "hunter2horse"}, `{"a":"hunter2horse"}`},
	} {
		tpl := &pb.TemplateNode{Name: "t", TemplateText: text}
		for name := range c.values {
			tpl.Variables = append(tpl.Variables, &pb.VariableSpec{Name: name})
		}
		tpl = must[*pb.TemplateNode](t)(r.CreateTemplate(r.ctx(), &pb.CreateTemplateRequest{Template: tpl}))
		p := must[*pb.PromptNode](t)(r.InstantiateTemplate(r.ctx(), &pb.InstantiateTemplateRequest{TemplateId: tpl.Id, SessionId: s.Id, VariableValues: c.values}))
		edges := must[*pb.GetEdgesResponse](t)(r.GetEdges(r.ctx(), &pb.GetEdgesRequest{NodeId: p.Id, Type: pb.EdgeType_EDGE_TYPE_INSTANTIATES.Enum()}))
		if got := edges.Edges[0].Properties["variable_bindings"]; got != c.want {
			t.Errorf("%s became %q, with bindings %s, want %s", text, p.Content, got, c.want)
		}
	}
}

// A retry gets the first result, whatever the plugins would do now.
func TestAKeyedRetryRunsNoHooks(t *testing.T) {
	t.Parallel()
	var calls atomic.Int64
	r := start(t, with(plugged(t, on("count", func(context.Context, *sdk.Call) error { calls.Add(1); return nil }))))
	req := &pb.CreateSessionRequest{}
	first := must[*pb.Session](t)(r.CreateSession(r.ctx(keyIdempotency, "k"), req))
	again := must[*pb.Session](t)(r.CreateSession(r.ctx(keyIdempotency, "k"), req))
	if first.Id != again.Id || calls.Load() != 2 {
		t.Errorf("%d hooks for %s and %s", calls.Load(), first.Id, again.Id)
	}
}

func TestPluginsWatchWhatHappened(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var lines []string
	r := start(t, with(plugged(t, on("watch", func(_ context.Context, c *sdk.Call) error {
		mu.Lock()
		defer mu.Unlock()
		if !c.Hook.Before() {
			lines = append(lines, fmt.Sprint(c.Hook, " ", c.Type, " ", c.Value("content"), c.Value("nodes_returned")))
		}
		return errors.New("a watcher that fails") // which has no effect outside the plugin
	}, sdk.BeforeCreateSession, sdk.BeforeCreateNode, sdk.BeforeQuery, sdk.BeforeDeleteNode, sdk.BeforeCloseSession))))
	s := r.session()
	p := r.prompt(s.Id, "x")
	if _, err := r.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: "nothing"}); err == nil {
		t.Error("deleted nothing")
	}
	must[*pb.QueryResponse](t)(r.Query(r.ctx(), &pb.QueryRequest{}))
	_, err := r.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: p.Id})
	if err != nil {
		t.Fatal(err)
	}
	must[*pb.Session](t)(r.CloseSession(r.ctx(), &pb.CloseSessionRequest{SessionId: s.Id}))
	want := []string{"after_create_session session ", "after_create_node prompt x", "after_query query 2", "after_delete_node  ", "after_close_session session "}
	mu.Lock()
	defer mu.Unlock()
	if !slices.Equal(lines, want) {
		t.Errorf("got %q, want %q", lines, want)
	}
}

// After-hooks that do not finish in time are skipped. The batch commits, its caller gets the reply, and the server can
// stop.
func TestASlowAfterHookBlocksNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]slowWatcher{
		"the time of a plugin": {timeout: 50 * time.Millisecond, deadline: callTimeout},
		"the caller's time":    {timeout: callTimeout, deadline: 3 * time.Second},
		"a server that stops":  {timeout: callTimeout, deadline: callTimeout, stops: true},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, c.run) })
	}
}

type slowWatcher struct {
	timeout, deadline time.Duration
	stops             bool
}

// run writes a batch while a plugin's after-hook never finishes.
func (c slowWatcher) run(t *testing.T) {
	const nodes = 60
	looking := make(chan struct{}, nodes)
	slow := on("slow", func(ctx context.Context, _ *sdk.Call) error {
		looking <- struct{}{}
		<-ctx.Done()
		return ctx.Err()
	})
	slow.meta.Hooks = []sdk.Hook{sdk.AfterCreateNode}
	r := start(t, with(pluggedFor(t, c.timeout, slow)))
	ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
	defer cancel()
	stopped := make(chan error, 1)
	go func() {
		<-looking
		if c.stops {
			stopped <- r.server.Shutdown(t.Context())
		}
		close(stopped)
	}()
	batch := &pb.BatchCreateNodesRequest{}
	for i := range nodes {
		batch.Nodes = append(batch.Nodes, agentChunk(fmt.Sprint("a", i)).Nodes...)
	}
	began := time.Now()
	if _, err := r.BatchCreateNodes(ctx, batch); err != nil {
		t.Fatal(err)
	}
	if err := <-stopped; err != nil || time.Since(began) > callTimeout/2 {
		t.Errorf("the server stopped after %v: %v", time.Since(began), err)
	}
	if late := r.metric("memory_graph_plugin_errors_total", "plugin", "slow", "error_type", "timeout"); late != nodes {
		t.Errorf("%v hooks timed out", late)
	}
}

// The page token belongs to the query as the plugins modified it.
func TestPagesOfAChangedQuery(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("narrow", func(_ context.Context, c *sdk.Call) error {
		if c.Hook == sdk.BeforeQuery {
			c.Set("filters.content", "yes")
		}
		return nil
	}))))
	s := r.session()
	for range 3 {
		r.prompt(s.Id, "yes")
		r.prompt(s.Id, "no")
	}
	req, nodes := &pb.QueryRequest{Limit: 2}, 0
	for {
		page := must[*pb.QueryResponse](t)(r.Query(r.ctx(), req))
		nodes += len(page.Nodes)
		if page.NextPageToken == "" {
			break
		}
		req = &pb.QueryRequest{Limit: 2, PageToken: page.NextPageToken}
	}
	stream := must[interface {
		Recv() (*pb.Node, error)
	}](t)(r.StreamQuery(r.ctx(), &pb.QueryRequest{}))
	for {
		if _, err := stream.Recv(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		nodes++
	}
	if nodes != 6 {
		t.Errorf("%d nodes, want 3 of pages and 3 of a stream", nodes)
	}
}

// A plugin's panic fails the call, not the server.
func TestACrashIsContained(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("crash", func(_ context.Context, c *sdk.Call) error {
		if c.Value("content") == "boom" {
			var none []int
			none[len(c.Value("content"))]++
		}
		return nil
	}))))
	s := r.session()
	_, err := r.AddPrompt(r.ctx(), &pb.AddPromptRequest{SessionId: s.Id, Content: "boom"})
	fixture.RefusedWith(t, err, codes.FailedPrecondition, "", "")
	if i := fixture.InfoOf(err); i.Reason != "PLUGIN_FAILED" || i.Metadata["error_type"] != "trap" || i.Metadata["plugin"] != "crash" {
		t.Errorf("got %v", i)
	}
	r.prompt(s.Id, "fine")
}

// Before- and after-hooks get the caller, identified by its address.
func TestPluginsReceiveTheCaller(t *testing.T) {
	t.Parallel()
	callers := make(chan string, 4)
	r := start(t, with(plugged(t, on("ask", func(_ context.Context, c *sdk.Call) error { callers <- c.Caller; return nil }))))
	r.session()
	must[*pb.QueryResponse](t)(r.Query(r.ctx(), &pb.QueryRequest{}))
	for range cap(callers) {
		if got := <-callers; got != "bufconn" {
			t.Errorf("%q asks", got)
		}
	}
}

// The error is retryable, on another node too: these calls did not make the plugin fail.
func TestCallsThatMeetASuspendedPlugin(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("broken", func(context.Context, *sdk.Call) error { return errors.New("no table") }))))
	_, err := r.CreateSession(r.ctx(), &pb.CreateSessionRequest{})
	for tries := 0; fixture.InfoOf(err).GetReason() == "PLUGIN_FAILED" && tries < 100; tries++ {
		fixture.RefusedWith(t, err, codes.FailedPrecondition, "", "")
		_, err = r.CreateSession(r.ctx(), &pb.CreateSessionRequest{})
	}
	fixture.RefusedWith(t, err, codes.Unavailable, "", "")
	if i := fixture.InfoOf(err); i.Reason != "PLUGIN_SUSPENDED" || i.Metadata["not_proposed"] != "true" || fixture.RetryOf(err) == 0 {
		t.Errorf("got %v", i)
	}
}

// A node that lacks a configured plugin sends callers to another node.
func TestANodeWithoutAWantedPlugin(t *testing.T) {
	t.Parallel()
	host := plugged(t)
	r := start(t, with(host))
	host.Follow([]plugin.Setting{{Name: "guard", Digest: "abc", Enabled: true, Hooks: []sdk.Hook{sdk.BeforeCreateSession}}})
	_, err := r.CreateSession(r.ctx(), &pb.CreateSessionRequest{})
	fixture.RefusedWith(t, err, codes.Unavailable, "plugin guard does not run on this node: it is not installed as abc: install it on this node, or use another node", "")
	if i := fixture.InfoOf(err); i.Reason != "PLUGIN_ABSENT" || i.Metadata["not_proposed"] != "true" || fixture.RetryOf(err) == 0 {
		t.Errorf("got %v", i)
	}
	r.agent("what the plugin would not see passes")
}

// A plugin is replaced repeatedly. No call fails, none bypasses it, and each instance is shut down once.
func TestReloadUnderLoad(t *testing.T) {
	t.Parallel()
	const reloads = 20
	var ended atomic.Int64
	version := func(n int) *hooked {
		h := on("mark", func(_ context.Context, c *sdk.Call) error {
			if c.Hook.Before() {
				c.Set("metadata.mark", fmt.Sprint(n))
			}
			return nil
		})
		h.meta.Hooks, h.meta.Version, h.ended = []sdk.Hook{sdk.BeforeCreateSession}, fmt.Sprintf("1.0.%d", n), &ended
		return h
	}
	host := plugged(t, version(0))
	r := start(t, with(host))
	ctx, stop := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	var calls atomic.Int64
	for range 4 {
		callers.Go(func() {
			for ctx.Err() == nil {
				s, err := r.CreateSession(r.ctx(), &pb.CreateSessionRequest{})
				if err != nil || s.Metadata["mark"] == "" {
					t.Errorf("%v %v", s, err)
					return
				}
				calls.Add(1)
			}
		})
	}
	for n := range reloads {
		for before := calls.Load(); calls.Load() < before+5 && !t.Failed(); {
			r.session()
		}
		if err := host.Install(version(n + 1).source()); err != nil {
			t.Error(err)
		}
	}
	stop()
	callers.Wait()
	if s := r.session(); s.Metadata["mark"] != fmt.Sprint(reloads) {
		t.Errorf("the last version does not run: %v", s)
	}
	if err := host.Close(t.Context()); err != nil || ended.Load() != reloads+1 {
		t.Errorf("%d shutdowns, want %d: %v", ended.Load(), reloads+1, err)
	}
}

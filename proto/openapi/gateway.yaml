# The HTTP route of every call, as google.api.HttpRule. Add one row for a new call and run `make gen`, which writes
# openapi.json; the server takes its routes from that file. A variable is one whole path segment and a string field.
type: google.api.Service
config_version: 3

http:
  rules:
    - {selector: llm.memory.graph.v1.MemoryGraphService.CreateSession, post: "/v1/sessions", body: "*"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.ListSessions, get: "/v1/sessions"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.GetSession, get: "/v1/sessions/{session_id}"}
    - {selector: llm.memory.graph.v1.SessionService.Read, get: "/v1/sessions/{session_id}/records"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.DeleteSession, delete: "/v1/sessions/{session_id}"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.CloseSession, post: "/v1/sessions/{session_id}/close", body: "*"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.AddPrompt, post: "/v1/sessions/{session_id}/prompts", body: "*"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.AddResponse, post: "/v1/prompts/{prompt_id}/responses", body: "*"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.AddToolInvocation, post: "/v1/responses/{tool_invocation.response_id}/tool-invocations", body: "tool_invocation"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.CreateNode, post: "/v1/nodes", body: "node"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.GetNode, get: "/v1/nodes/{node_id}"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.UpdateNode, put: "/v1/nodes/{node.id}", body: "node"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.DeleteNode, delete: "/v1/nodes/{node_id}"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.BatchCreateNodes, post: "/v1/nodes:batchCreate", body: "*"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.BatchGetNodes, post: "/v1/nodes:batchGet", body: "*"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.Query, get: "/v1/nodes", additional_bindings: [{post: "/v1/nodes:query", body: "*"}]}
    - {selector: llm.memory.graph.v1.MemoryGraphService.StreamQuery, get: "/v1/nodes:stream", additional_bindings: [{post: "/v1/nodes:stream", body: "*"}]}
    - {selector: llm.memory.graph.v1.MemoryGraphService.CreateEdge, post: "/v1/edges", body: "edge"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.GetEdges, get: "/v1/nodes/{node_id}/edges"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.DeleteEdge, delete: "/v1/edges/{edge_id}"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.CreateTemplate, post: "/v1/templates", body: "template"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.InstantiateTemplate, post: "/v1/templates/{template_id}/instantiate", body: "*"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.StreamEvents, get: "/v1/events"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.SubscribeToSession, get: "/v1/sessions/{session_id}/events"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.Health, get: "/v1/health"}
    - {selector: llm.memory.graph.v1.MemoryGraphService.GetMetrics, get: "/v1/metrics"}

    - {selector: llm.memory.graph.v1.SearchService.Search, get: "/v1/search", additional_bindings: [{post: "/v1/search", body: "*"}]}
    - {selector: llm.memory.graph.v1.SearchService.Status, get: "/v1/search/status"}

    - {selector: llm.memory.graph.v1.GraphTransferService.Import, post: "/v1/import", body: "*"}
    - {selector: llm.memory.graph.v1.GraphTransferService.Export, get: "/v1/export", additional_bindings: [{post: "/v1/export", body: "*"}]}

    - {selector: llm.memory.graph.v1.ArchiveService.Archive, post: "/v1/sessions/{session_id}/archive", body: "*"}
    - {selector: llm.memory.graph.v1.ArchiveService.Show, get: "/v1/sessions/{session_id}/archive"}
    - {selector: llm.memory.graph.v1.ArchiveService.Delete, delete: "/v1/sessions/{session_id}/archive"}
    - {selector: llm.memory.graph.v1.ArchiveService.Verify, post: "/v1/sessions/{session_id}/archive/verify", body: "*"}
    - {selector: llm.memory.graph.v1.ArchiveService.Restore, post: "/v1/sessions/{session_id}/restore", body: "*"}
    - {selector: llm.memory.graph.v1.ArchiveService.Hold, put: "/v1/sessions/{session_id}/hold", body: "*"}
    - {selector: llm.memory.graph.v1.ArchiveService.List, get: "/v1/archives"}
    - {selector: llm.memory.graph.v1.ArchiveService.ArchiveIdle, post: "/v1/archives:archiveIdle", body: "*"}
    - {selector: llm.memory.graph.v1.ArchiveService.Rekey, post: "/v1/archives:rekey", body: "*"}
    - {selector: llm.memory.graph.v1.ArchiveService.ListPolicies, get: "/v1/retention/policies"}
    - {selector: llm.memory.graph.v1.ArchiveService.SetPolicy, put: "/v1/retention/policies/{name}", body: "*"}
    - {selector: llm.memory.graph.v1.ArchiveService.RemovePolicy, delete: "/v1/retention/policies/{name}"}
    - {selector: llm.memory.graph.v1.ArchiveService.ListDue, get: "/v1/retention/due"}

    - {selector: llm.memory.graph.v1.UsageService.Usage, get: "/v1/usage", additional_bindings: [{post: "/v1/usage", body: "*"}]}
    - {selector: llm.memory.graph.v1.UsageService.ListCalls, get: "/v1/calls", additional_bindings: [{post: "/v1/calls:query", body: "*"}]}
    - {selector: llm.memory.graph.v1.UsageService.ListToolInvocations, get: "/v1/tool-invocations", additional_bindings: [{post: "/v1/tool-invocations:query", body: "*"}]}
    - {selector: llm.memory.graph.v1.UsageService.ListSessionSummaries, get: "/v1/session-summaries", additional_bindings: [{post: "/v1/session-summaries:query", body: "*"}]}
    - {selector: llm.memory.graph.v1.UsageService.GetSessionSummary, get: "/v1/sessions/{session_id}/summary"}
    - {selector: llm.memory.graph.v1.UsageService.GetHealth, get: "/v1/usage/health"}
    - {selector: llm.memory.graph.v1.UsageService.ListChanges, get: "/v1/usage/changes"}
    - {selector: llm.memory.graph.v1.UsageService.Resolve, get: "/v1/resolve", additional_bindings: [{post: "/v1/resolve", body: "*"}]}
    - {selector: llm.memory.graph.v1.UsageService.ListPrices, get: "/v1/prices"}
    - {selector: llm.memory.graph.v1.UsageService.UpdatePrices, post: "/v1/prices", body: "*"}

    - {selector: llm.memory.graph.v1.ErasureService.Erase, post: "/v1/erasures", body: "*"}
    - {selector: llm.memory.graph.v1.ErasureService.Preview, post: "/v1/erasure-preview", body: "*"}
    - {selector: llm.memory.graph.v1.ErasureService.List, get: "/v1/erasures"}
    - {selector: llm.memory.graph.v1.ErasureService.Show, get: "/v1/erasures/{erasure_id}"}
    - {selector: llm.memory.graph.v1.ErasureService.Key, get: "/v1/erasure-key"}

    - {selector: llm.memory.graph.v1.KeyService.Create, post: "/v1/keys", body: "*"}
    - {selector: llm.memory.graph.v1.KeyService.List, get: "/v1/keys"}
    - {selector: llm.memory.graph.v1.KeyService.Revoke, delete: "/v1/keys/{id}"}
    - {selector: llm.memory.graph.v1.KeyService.WhoAmI, get: "/v1/whoami"}

    - {selector: llm.memory.graph.v1.TenantService.Create, post: "/v1/tenants", body: "*"}
    - {selector: llm.memory.graph.v1.TenantService.List, get: "/v1/tenants"}
    - {selector: llm.memory.graph.v1.TenantService.Update, patch: "/v1/tenants/{name}", body: "*"}
    - {selector: llm.memory.graph.v1.TenantService.Delete, delete: "/v1/tenants/{name}"}
    - {selector: llm.memory.graph.v1.TenantService.Usage, get: "/v1/tenant-usage"}
    - {selector: llm.memory.graph.v1.AuditService.List, get: "/v1/audit/records"}
    - {selector: llm.memory.graph.v1.AuditService.Verify, get: "/v1/audit/verification"}
    - {selector: llm.memory.graph.v1.AuditService.SetReadAuditing, put: "/v1/audit/read-auditing", body: "*"}

    - {selector: llm.memory.graph.v1.BackupService.Create, post: "/v1/backups", body: "*"}
    - {selector: llm.memory.graph.v1.BackupService.Follow, get: "/v1/backups/log"}

    - {selector: llm.memory.graph.v1.ClusterService.Status, get: "/v1/cluster"}
    - {selector: llm.memory.graph.v1.ClusterService.Health, get: "/v1/cluster/health"}
    - {selector: llm.memory.graph.v1.ClusterService.Members, get: "/v1/cluster/members"}
    - {selector: llm.memory.graph.v1.ClusterService.Remove, delete: "/v1/cluster/members/{node_id}"}
    - {selector: llm.memory.graph.v1.ClusterService.Promote, post: "/v1/cluster/members/{node_id}/promote", body: "*"}
    - {selector: llm.memory.graph.v1.ClusterService.Demote, post: "/v1/cluster/members/{node_id}/demote", body: "*"}
    - {selector: llm.memory.graph.v1.ClusterService.TransferLeader, post: "/v1/cluster/transfer-leader", body: "*"}
    - {selector: llm.memory.graph.v1.ClusterService.Compact, post: "/v1/cluster/compact", body: "*"}
    - {selector: llm.memory.graph.v1.ClusterService.Snapshot, post: "/v1/cluster/snapshot", body: "*"}
    - {selector: llm.memory.graph.v1.ClusterService.Digest, post: "/v1/cluster/digest", body: "*"}
    - {selector: llm.memory.graph.v1.ClusterService.Finalize, post: "/v1/cluster/finalize", body: "*"}
    - {selector: llm.memory.graph.v1.ClusterService.Expect, post: "/v1/cluster/expect", body: "*"}
    - {selector: llm.memory.graph.v1.ClusterService.Debug, post: "/v1/cluster/debug", body: "*"}
    - {selector: llm.memory.graph.v1.ClusterService.Jobs, get: "/v1/cluster/jobs"}
    - {selector: llm.memory.graph.v1.ClusterService.SetJob, patch: "/v1/cluster/jobs/{name}", body: "*"}

    - {selector: llm.memory.graph.v1.EncryptionService.Status, get: "/v1/encryption"}

    - {selector: llm.memory.graph.v1.PluginService.List, get: "/v1/plugins"}
    - {selector: llm.memory.graph.v1.PluginService.Install, post: "/v1/plugins", body: "*"}
    - {selector: llm.memory.graph.v1.PluginService.Reload, post: "/v1/plugins:reload", body: "*"}
    - {selector: llm.memory.graph.v1.PluginService.Show, get: "/v1/plugins/{name}"}
    - {selector: llm.memory.graph.v1.PluginService.Configure, patch: "/v1/plugins/{name}", body: "*"}
    - {selector: llm.memory.graph.v1.PluginService.Remove, delete: "/v1/plugins/{name}"}
    - {selector: llm.memory.graph.v1.PluginService.Enable, post: "/v1/plugins/{name}/enable", body: "*"}
    - {selector: llm.memory.graph.v1.PluginService.Disable, post: "/v1/plugins/{name}/disable", body: "*"}

    - {selector: llm.memory.graph.v1.MemoryService.Put, post: "/v1/memories", body: "*"}
    - {selector: llm.memory.graph.v1.MemoryService.List, get: "/v1/memories", additional_bindings: [{post: "/v1/memories/search", body: "*"}]}
    - {selector: llm.memory.graph.v1.MemoryService.Get, get: "/v1/memories/{id}", additional_bindings: [{get: "/v1/memory"}]}
    - {selector: llm.memory.graph.v1.MemoryService.Delete, delete: "/v1/memories/{id}", additional_bindings: [{delete: "/v1/memory"}]}
    - {selector: llm.memory.graph.v1.MemoryService.Batch, post: "/v1/memories/batch", body: "*"}
    - {selector: llm.memory.graph.v1.MemoryService.BatchGet, post: "/v1/memories/batch-get", body: "*"}
    - {selector: llm.memory.graph.v1.MemoryService.Extract, post: "/v1/memories/extract", body: "*"}
    - {selector: llm.memory.graph.v1.MemoryService.ListNamespaces, get: "/v1/namespaces"}
    - {selector: llm.memory.graph.v1.MemoryService.Recall, post: "/v1/recall", body: "*", additional_bindings: [{get: "/v1/recall"}]}
    - {selector: llm.memory.graph.v1.MemoryService.CheckRecall, post: "/v1/recall/check", body: "*"}
    - {selector: llm.memory.graph.v1.PromptService.CreatePrompt, post: "/v1/prompts", body: "*"}
    - {selector: llm.memory.graph.v1.PromptService.GetPrompt, get: "/v1/prompt", additional_bindings: [{get: "/v1/prompts/{name}"}]}
    - {selector: llm.memory.graph.v1.PromptService.ListPrompts, get: "/v1/prompts"}
    - {selector: llm.memory.graph.v1.PromptService.ListPromptVersions, get: "/v1/prompt/versions", additional_bindings: [{get: "/v1/prompts/{name}/versions"}]}
    - {selector: llm.memory.graph.v1.PromptService.LabelPrompt, post: "/v1/prompt/labels", body: "*", additional_bindings: [{post: "/v1/prompts/{name}/labels", body: "*"}]}
    - {selector: llm.memory.graph.v1.PromptService.DeletePrompt, delete: "/v1/prompt", additional_bindings: [{delete: "/v1/prompts/{name}"}]}

    - {selector: llm.memory.graph.v1.ScoreService.Put, post: "/v1/scores", body: "*"}
    - {selector: llm.memory.graph.v1.ScoreService.Batch, post: "/v1/scores/batch", body: "*"}
    - {selector: llm.memory.graph.v1.ScoreService.Get, get: "/v1/scores/{id}"}
    - {selector: llm.memory.graph.v1.ScoreService.List, get: "/v1/scores"}
    - {selector: llm.memory.graph.v1.ScoreService.Delete, delete: "/v1/scores/{id}"}
    - {selector: llm.memory.graph.v1.ScoreService.Sources, get: "/v1/score-sources"}
    - {selector: llm.memory.graph.v1.ScoreService.SetDefinition, post: "/v1/score-definitions", body: "*"}
    - {selector: llm.memory.graph.v1.ScoreService.ListDefinitions, get: "/v1/score-definitions"}
    - {selector: llm.memory.graph.v1.ScoreService.DeleteDefinition, delete: "/v1/score-definitions/{name}"}
    - {selector: llm.memory.graph.v1.ScoreService.FoldLabel, post: "/v1/score-labels:fold", body: "*"}
    - {selector: llm.memory.graph.v1.ScoreService.SetRule, post: "/v1/score-rules", body: "*"}
    - {selector: llm.memory.graph.v1.ScoreService.ListRules, get: "/v1/score-rules"}
    - {selector: llm.memory.graph.v1.ScoreService.DeleteRule, delete: "/v1/score-rules/{name}"}

    - {selector: llm.memory.graph.v1.QuarantineService.Create, post: "/v1/quarantines", body: "*"}
    - {selector: llm.memory.graph.v1.QuarantineService.Get, get: "/v1/quarantines/{id}"}
    - {selector: llm.memory.graph.v1.QuarantineService.List, get: "/v1/quarantines"}
    - {selector: llm.memory.graph.v1.QuarantineService.Delete, delete: "/v1/quarantines/{id}"}
    - {selector: llm.memory.graph.v1.QuarantineService.Check, post: "/v1/quarantines/check", body: "*"}

    - {selector: llm.memory.graph.v1.DatasetService.PutDataset, post: "/v1/datasets", body: "*"}
    - {selector: llm.memory.graph.v1.DatasetService.GetDataset, get: "/v1/datasets/{dataset}"}
    - {selector: llm.memory.graph.v1.DatasetService.ListDatasets, get: "/v1/datasets"}
    - {selector: llm.memory.graph.v1.DatasetService.DeleteDataset, delete: "/v1/datasets/{dataset}"}
    - {selector: llm.memory.graph.v1.DatasetService.PutItem, post: "/v1/dataset-items", body: "*"}
    - {selector: llm.memory.graph.v1.DatasetService.AddItems, post: "/v1/datasets/{dataset}/items", body: "*"}
    - {selector: llm.memory.graph.v1.DatasetService.GetItem, get: "/v1/dataset-items/{id}"}
    - {selector: llm.memory.graph.v1.DatasetService.ListItems, get: "/v1/dataset-items"}
    - {selector: llm.memory.graph.v1.DatasetService.DeleteItem, delete: "/v1/dataset-items/{id}"}
    - {selector: llm.memory.graph.v1.DatasetService.PutRun, post: "/v1/dataset-runs", body: "*"}
    - {selector: llm.memory.graph.v1.DatasetService.GetRun, get: "/v1/dataset-runs/{run}"}
    - {selector: llm.memory.graph.v1.DatasetService.ListRuns, get: "/v1/dataset-runs"}
    - {selector: llm.memory.graph.v1.DatasetService.CompareRuns, get: "/v1/dataset-runs/{baseline}/compare/{candidate}"}
    - {selector: llm.memory.graph.v1.DatasetService.DeleteRun, delete: "/v1/dataset-runs/{run}"}

    - {selector: llm.memory.graph.v1.CheckpointService.Put, post: "/v1/checkpoints", body: "*"}
    - {selector: llm.memory.graph.v1.CheckpointService.List, post: "/v1/checkpoints/list", body: "*"}
    - {selector: llm.memory.graph.v1.CheckpointService.GetBlobs, post: "/v1/checkpoints/blobs", body: "*"}
    - {selector: llm.memory.graph.v1.CheckpointService.Delete, post: "/v1/checkpoints/delete", body: "*"}

    - {selector: llm.memory.graph.v1.ProvenanceService.Provenance, get: "/v1/nodes/{node_id}/provenance"}
    - {selector: llm.memory.graph.v1.ProvenanceService.GetSessionGraph, get: "/v1/sessions/{session_id}/graph"}

    - {selector: llm.memory.graph.v1.RegistryService.Status, get: "/v1/registry"}
    - {selector: llm.memory.graph.v1.RegistryService.Model, get: "/v1/registry/models/{model_id}"}
    - {selector: llm.memory.graph.v1.RegistryService.Usage, get: "/v1/registry/sessions/{session_id}/usage"}

    - {selector: llm.memory.graph.v1.CallService.RecordCall, post: "/v1/calls", body: "*"}
    - {selector: llm.memory.graph.v1.CallService.RecordCalls, post: "/v1/calls:batch", body: "*"}
    - {selector: llm.memory.graph.v1.CallService.RecordAside, post: "/v1/calls:aside", body: "*"}
    - {selector: llm.memory.graph.v1.TraceService.GetTrace, get: "/v1/traces/{trace_id}"}
    - {selector: llm.memory.graph.v1.TraceService.ListSpans, get: "/v1/spans"}
    - {selector: llm.memory.graph.v1.TraceService.ListTraces, get: "/v1/traces"}
    - {selector: llm.memory.graph.v1.TraceService.PutMedia, post: "/v1/media", body: "*"}
    - {selector: llm.memory.graph.v1.TraceService.GetMedia, get: "/v1/media/{media_id}"}
    - {selector: llm.memory.graph.v1.TraceService.ListMedia, get: "/v1/media"}
    - {selector: llm.memory.graph.v1.SenderService.ListSenders, get: "/v1/senders"}
    - {selector: llm.memory.graph.v1.AlertService.ListAlerts, get: "/v1/alerts"}
    - {selector: llm.memory.graph.v1.AlertService.TestAlert, post: "/v1/alerts:test", body: "*"}
    - {selector: llm.memory.graph.v1.TraceService.GetAliases, get: "/v1/aliases"}
    - {selector: llm.memory.graph.v1.TraceService.SetAliases, post: "/v1/aliases", body: "*"}
    - {selector: llm.memory.graph.v1.CallService.GetContext, get: "/v1/responses/{response_id}/context"}
    - {selector: llm.memory.graph.v1.PromptCacheService.GetDiagnosis, get: "/v1/responses/{response_id}/cache"}
    - {selector: llm.memory.graph.v1.PromptCacheService.GetReport, get: "/v1/cache"}
    - {selector: llm.memory.graph.v1.PromptCacheService.DiffContexts, get: "/v1/responses/{response_id}/diff/{other_response_id}"}

package proto_test

import (
	"fmt"
	"os"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const apiPackage = "llm.memory.graph.v1"

// additions names every service, call, message and enum of the public API that the published contract does not have, and
// why we have it. Added fields and enum values need no entry: their number, 100 or more, marks them.
var additions = map[protoreflect.FullName]string{
	apiPackage + ".MemoryGraphService.CloseSession": "ends a session without deleting it",
	apiPackage + ".CloseSessionRequest":             "request of CloseSession",
	apiPackage + ".GraphTransferService":            "writes and reads records verbatim, for import, export and backup",
	apiPackage + ".CallService":                     "records whole model calls and returns their context",
	apiPackage + ".RecordCallRequest":               "request of CallService.RecordCall",
	apiPackage + ".RecordCallResponse":              "reply of CallService.RecordCall",
	apiPackage + ".RecordCallsRequest":              "request of CallService.RecordCalls",
	apiPackage + ".RecordCallsResponse":             "reply of CallService.RecordCalls",
	apiPackage + ".RecordAsideRequest":              "request of CallService.RecordAside",
	apiPackage + ".RecordAsideResponse":             "reply of CallService.RecordAside",
	apiPackage + ".RecordCallResult":                "the outcome of one call of a batch",
	apiPackage + ".RecordCallError":                 "why a call of a batch was refused",
	apiPackage + ".Continuation":                    "what is new in the input of a call",
	apiPackage + ".RecalledPassage":                 "a memory in the text of a message",
	apiPackage + ".SentRequest":                     "digests of a request as it was sent",
	apiPackage + ".PromptCacheService":              "explains misses of the prompt cache",
	apiPackage + ".GetCacheDiagnosisRequest":        "request of PromptCacheService.GetDiagnosis",
	apiPackage + ".CacheDiagnosis":                  "reply of PromptCacheService.GetDiagnosis",
	apiPackage + ".CacheDifference":                 "where two requests first differ",
	apiPackage + ".GetCacheReportRequest":           "request of PromptCacheService.GetReport",
	apiPackage + ".CacheReport":                     "reply of PromptCacheService.GetReport",
	apiPackage + ".DiffContextsRequest":             "request of PromptCacheService.DiffContexts",
	apiPackage + ".ContextDiff":                     "reply of PromptCacheService.DiffContexts",
	apiPackage + ".CacheCause":                      "the totals of one cause of cache misses",
	apiPackage + ".CacheBreakpoint":                 "a cache breakpoint of a request",
	apiPackage + ".CallTemplate":                    "the template of a recorded call",
	apiPackage + ".ToolExecution":                   "a tool run in a recorded call",
	apiPackage + ".RefusedMessage":                  "a message of a call that a plugin refused",
	apiPackage + ".GetContextRequest":               "request of CallService.GetContext",
	apiPackage + ".GetContextResponse":              "reply of CallService.GetContext",
	apiPackage + ".ChatRequest":                     "a context as an OpenAI chat request",
	apiPackage + ".ContextSource":                   "what a chat request can leave out",
	apiPackage + ".Recording":                       "what is known of a node from a recorded call",
	apiPackage + ".Attachment":                      "text of a node that is stored in chunks",
	apiPackage + ".MediaUsage":                      "the audio and the images that a call is billed for",
	apiPackage + ".CallReport":                      "one instrumentation's report of a call",
	apiPackage + ".ModelCall":                       "the call behind a response",
	apiPackage + ".ContextRun":                      "a part of a call's context",
	apiPackage + ".ContextEntry":                    "the place of a message in a conversation",
	apiPackage + ".MemoryService":                   "stores and recalls the memories of agents",
	apiPackage + ".Memory":                          "a value under a namespace and a key",
	apiPackage + ".MemoryRef":                       "names a memory",
	apiPackage + ".MemoryNamespace":                 "a namespace of memories",
	apiPackage + ".RecalledItem":                    "a recalled memory or turn",
	apiPackage + ".PutMemoryRequest":                "request of MemoryService.Put",
	apiPackage + ".BatchMemoriesRequest":            "request of MemoryService.Batch",
	apiPackage + ".BatchMemoriesResponse":           "reply of MemoryService.Batch and BatchGet",
	apiPackage + ".BatchGetMemoriesRequest":         "request of MemoryService.BatchGet",
	apiPackage + ".ListMemoriesRequest":             "request of MemoryService.List",
	apiPackage + ".ListMemoriesResponse":            "reply of MemoryService.List",
	apiPackage + ".ListNamespacesRequest":           "request of MemoryService.ListNamespaces",
	apiPackage + ".ListNamespacesResponse":          "reply of MemoryService.ListNamespaces",
	apiPackage + ".ExtractMemoriesRequest":          "request of MemoryService.Extract",
	apiPackage + ".ExtractMemoriesResponse":         "reply of MemoryService.Extract",
	apiPackage + ".ScoreService":                    "ratings and evaluations",
	apiPackage + ".StoredScore":                     "the stored form of Score",
	apiPackage + ".Score":                           "message of ScoreService",
	apiPackage + ".BatchScoresRequest":              "request of ScoreService",
	apiPackage + ".BatchScoresResponse":             "reply of ScoreService",
	apiPackage + ".ScoreResult":                     "message of ScoreService",
	apiPackage + ".ScoreRequest":                    "request of ScoreService",
	apiPackage + ".ListScoresRequest":               "request of ScoreService",
	apiPackage + ".ListScoresResponse":              "reply of ScoreService",
	apiPackage + ".ScoreSourcesRequest":             "request of ScoreService",
	apiPackage + ".ScoreSourcesResponse":            "reply of ScoreService",
	apiPackage + ".ScoreDefinition":                 "message of ScoreService",
	apiPackage + ".ScoreLabel":                      "message of ScoreService",
	apiPackage + ".ListScoreDefinitionsRequest":     "request of ScoreService",
	apiPackage + ".ListScoreDefinitionsResponse":    "reply of ScoreService",
	apiPackage + ".DeleteScoreDefinitionRequest":    "request of ScoreService",
	apiPackage + ".FoldScoreLabelRequest":           "request of ScoreService",
	apiPackage + ".FoldScoreLabelResponse":          "reply of ScoreService",
	apiPackage + ".ScoreRule":                       "message of ScoreService",
	apiPackage + ".ScoreRuleStatus":                 "message of ScoreService",
	apiPackage + ".StoredScoreRule":                 "the stored form of ScoreRule",
	apiPackage + ".ScoreRuleCheckpoint":             "the progress of a StoredScoreRule",
	apiPackage + ".ListScoreRulesRequest":           "request of ScoreService",
	apiPackage + ".ListScoreRulesResponse":          "reply of ScoreService",
	apiPackage + ".DeleteScoreRuleRequest":          "request of ScoreService",
	apiPackage + ".FoldedDigests":                   "what stays of expired sessions",
	apiPackage + ".ScoreSource":                     "message of ScoreService",
	apiPackage + ".QuarantineService":               "source quarantine",
	apiPackage + ".StoredQuarantine":                "the stored form of Quarantine",
	apiPackage + ".CreateQuarantineRequest":         "request of QuarantineService",
	apiPackage + ".Quarantine":                      "message of QuarantineService",
	apiPackage + ".AffectedCounts":                  "message of QuarantineService",
	apiPackage + ".AffectedNode":                    "message of QuarantineService",
	apiPackage + ".GetQuarantineRequest":            "request of QuarantineService",
	apiPackage + ".ListQuarantinesResponse":         "reply of QuarantineService",
	apiPackage + ".DeleteQuarantineRequest":         "request of QuarantineService",
	apiPackage + ".CheckQuarantineRequest":          "request of QuarantineService",
	apiPackage + ".CheckQuarantineResponse":         "reply of QuarantineService",
	apiPackage + ".DatasetService":                  "datasets and experiments",
	apiPackage + ".Dataset":                         "a named set of test cases",
	apiPackage + ".DatasetItem":                     "a test case",
	apiPackage + ".DatasetItemJson":                 "the values of a test case as text",
	apiPackage + ".DatasetRun":                      "an experiment",
	apiPackage + ".DatasetRunSummary":               "the scores and cost of a run",
	apiPackage + ".DatasetRunItem":                  "the result of a test case",
	apiPackage + ".EvidenceGap":                     "why a comparison of runs cannot decide",
	apiPackage + ".DatasetRunPair":                  "two results of a test case",
	apiPackage + ".Origin":                          "what a record is erased with",
	apiPackage + ".Ownership":                       "whose a record is",
	apiPackage + ".Rollover":                        "the day of a session",
	apiPackage + ".StoredDataset":                   "the stored form of Dataset",
	apiPackage + ".StoredDatasetItem":               "the stored form of DatasetItem",
	apiPackage + ".StoredDatasetRun":                "the stored form of DatasetRun",
	apiPackage + ".StoredDatasetRunItem":            "the stored form of DatasetRunItem",
	apiPackage + ".DatasetRequest":                  "request of DatasetService.GetDataset",
	apiPackage + ".ListDatasetsRequest":             "request of DatasetService.ListDatasets",
	apiPackage + ".ListDatasetsResponse":            "reply of DatasetService.ListDatasets",
	apiPackage + ".DatasetItemRequest":              "request of DatasetService.GetItem",
	apiPackage + ".ListDatasetItemsRequest":         "request of DatasetService.ListItems",
	apiPackage + ".ListDatasetItemsResponse":        "reply of DatasetService.ListItems",
	apiPackage + ".PutDatasetRunRequest":            "request of DatasetService.PutRun",
	apiPackage + ".DatasetRunResponse":              "reply of DatasetService.PutRun",
	apiPackage + ".GetDatasetRunRequest":            "request of DatasetService.GetRun",
	apiPackage + ".ListDatasetRunsRequest":          "request of DatasetService.ListRuns",
	apiPackage + ".ListDatasetRunsResponse":         "reply of DatasetService.ListRuns",
	apiPackage + ".CompareDatasetRunsRequest":       "request of DatasetService.CompareRuns",
	apiPackage + ".CompareDatasetRunsResponse":      "reply of DatasetService.CompareRuns",
	apiPackage + ".AddDatasetItemsRequest":          "request of DatasetService.AddItems",
	apiPackage + ".AddDatasetItemsResponse":         "reply of DatasetService.AddItems",
	apiPackage + ".DatasetVerdict":                  "how two runs differ",
	apiPackage + ".ScoreComparison":                 "how a score differs between two runs",
	apiPackage + ".DeleteDatasetRunRequest":         "request of DatasetService.DeleteRun",
	apiPackage + ".RejectedFact":                    "a fact that extraction did not store",
	apiPackage + ".Extraction":                      "the progress of extraction in a session",
	apiPackage + ".MessageRange":                    "a part of a user's message",
	apiPackage + ".ExtractionBudget":                "the tokens that extraction has spent",
	apiPackage + ".RecallRequest":                   "request of MemoryService.Recall",
	apiPackage + ".RecallResponse":                  "reply of MemoryService.Recall",
	apiPackage + ".CheckRecallRequest":              "request of MemoryService.CheckRecall",
	apiPackage + ".CheckRecallResponse":             "reply of MemoryService.CheckRecall",
	apiPackage + ".RecallRestriction":               "why a model may not get a node",
	apiPackage + ".PromptService":                   "manages the versions and labels of prompts",
	apiPackage + ".Prompt":                          "a version of a prompt",
	apiPackage + ".PromptRequest":                   "request of GetPrompt and DeletePrompt",
	apiPackage + ".ListPromptsRequest":              "request of ListPrompts",
	apiPackage + ".ListPromptsResponse":             "reply of ListPrompts",
	apiPackage + ".PromptSummary":                   "an entry of ListPrompts",
	apiPackage + ".ListPromptVersionsRequest":       "request of ListPromptVersions",
	apiPackage + ".ListPromptVersionsResponse":      "reply of ListPromptVersions",
	apiPackage + ".LabelPromptRequest":              "request of LabelPrompt",
	apiPackage + ".PromptVersion":                   "makes a template a version of a prompt",
	apiPackage + ".PromptHead":                      "what the versions of a prompt share",
	apiPackage + ".Forgotten":                       "the tombstone of a deleted memory",
	apiPackage + ".RemovalMarks":                    "digests of what was erased or deleted",
	apiPackage + ".PromptLabelMove":                 "records who moved a label",
	apiPackage + ".CheckpointService":               "stores the checkpoints of agent frameworks",
	apiPackage + ".CheckpointRecord":                "a checkpoint, or the writes of a task",
	apiPackage + ".CheckpointBlob":                  "content that checkpoints share",
	apiPackage + ".PutCheckpointsRequest":           "request of CheckpointService.Put",
	apiPackage + ".PutCheckpointsResponse":          "reply of CheckpointService.Put",
	apiPackage + ".ListCheckpointsRequest":          "request of CheckpointService.List",
	apiPackage + ".ListCheckpointsResponse":         "reply of CheckpointService.List",
	apiPackage + ".GetCheckpointBlobsRequest":       "request of CheckpointService.GetBlobs",
	apiPackage + ".GetCheckpointBlobsResponse":      "reply of CheckpointService.GetBlobs",
	apiPackage + ".DeleteCheckpointsRequest":        "request of CheckpointService.Delete",
	apiPackage + ".DeleteCheckpointsResponse":       "reply of CheckpointService.Delete",
	apiPackage + ".TraceService":                    "reads traces",
	apiPackage + ".GetTraceRequest":                 "request of TraceService.GetTrace",
	apiPackage + ".Trace":                           "reply of TraceService.GetTrace",
	apiPackage + ".Span":                            "a span of a trace",
	apiPackage + ".ListSpansRequest":                "request of TraceService.ListSpans",
	apiPackage + ".ListSpansResponse":               "reply of TraceService.ListSpans",
	apiPackage + ".ListTracesRequest":               "request of TraceService.ListTraces",
	apiPackage + ".ListTracesResponse":              "reply of TraceService.ListTraces",
	apiPackage + ".AlertService":                    "reports regressions",
	apiPackage + ".Alert":                           "part of ListAlertsResponse",
	apiPackage + ".StoredAlert":                     "the stored form of Alert",
	apiPackage + ".ListAlertsRequest":               "request of AlertService",
	apiPackage + ".ListAlertsResponse":              "reply of AlertService",
	apiPackage + ".TestAlertRequest":                "request of AlertService",
	apiPackage + ".TestAlertResponse":               "reply of AlertService",
	apiPackage + ".SenderService":                   "reports on ingestion",
	apiPackage + ".ListSendersRequest":              "request of SenderService.ListSenders",
	apiPackage + ".ListSendersResponse":             "reply of SenderService.ListSenders",
	apiPackage + ".Sender":                          "part of ListSendersResponse",
	apiPackage + ".SenderMember":                    "part of ListSendersResponse",
	apiPackage + ".SenderFinding":                   "part of ListSendersResponse",
	apiPackage + ".SenderExample":                   "part of ListSendersResponse",
	apiPackage + ".TraceSummary":                    "one trace in a list",
	apiPackage + ".TraceTurn":                       "a question and its answer in a trace",
	apiPackage + ".PutMediaRequest":                 "request of TraceService.PutMedia",
	apiPackage + ".GetMediaRequest":                 "request of TraceService.GetMedia",
	apiPackage + ".ListMediaRequest":                "request of TraceService.ListMedia",
	apiPackage + ".ListMediaResponse":               "reply of TraceService.ListMedia",
	apiPackage + ".GetAliasesRequest":               "request of TraceService.GetAliases",
	apiPackage + ".Aliases":                         "a tenant's own attribute names",
	apiPackage + ".AliasNames":                      "a list of Aliases that a request may omit",
	apiPackage + ".Media":                           "a file that spans refer to",
	apiPackage + ".ArchivedFacts":                   "what stays of an archived session",
	apiPackage + ".ArchivedRange":                   "a summary of those facts",
	apiPackage + ".ArchivedNode":                    "what was computed from archived texts",
	apiPackage + ".DailyTotal":                      "what stays of expired sessions",
	apiPackage + ".MediaPiece":                      "a piece of such a file",
	apiPackage + ".ContentForm":                     "the form in which a span had its messages",
	apiPackage + ".StoredSpan":                      "a span as it is kept",
	apiPackage + ".SharedText":                      "the text that a span shares with an earlier one",
	apiPackage + ".Warning":                         "what was not understood of a span",
	apiPackage + ".Labels":                          "where a call ran",
	apiPackage + ".Document":                        "a retrieved document",
	apiPackage + ".StoredDocument":                  "a document as it is kept",
	apiPackage + ".DocumentUse":                     "a document as one retrieval returned it",
	apiPackage + ".ProvenanceService":               "follows the dependencies between nodes",
	apiPackage + ".ProvenanceRequest":               "request of ProvenanceService.Provenance",
	apiPackage + ".ProvenanceResponse":              "reply of ProvenanceService.Provenance",
	apiPackage + ".ProvenanceNode":                  "the summary of a node in a provenance graph",
	apiPackage + ".ProvenanceEdge":                  "a dependency in a provenance graph",
	apiPackage + ".GetSessionGraphRequest":          "request of ProvenanceService.GetSessionGraph",
	apiPackage + ".SessionGraph":                    "a page of a session's graph",
	apiPackage + ".SessionGraphNode":                "a node of a session's graph",
	apiPackage + ".SessionGraphEdge":                "an edge of a session's graph",
	apiPackage + ".ImportRequest":                   "request of GraphTransferService.Import",
	apiPackage + ".ImportConversation":              "part of an ImportRequest",
	apiPackage + ".ImportConversationResult":        "part of an ImportResponse",
	apiPackage + ".ImportSessionUser":               "part of an ImportRequest",
	apiPackage + ".ImportTraffic":                   "spans and calls in an ImportRequest",
	apiPackage + ".ImportAnswer":                    "part of an ImportTraffic",
	apiPackage + ".ImportDetails":                   "part of an ImportAnswer",
	apiPackage + ".ImportTrafficResult":             "part of an ImportResponse",
	apiPackage + ".ImportWarning":                   "part of an ImportTrafficResult",
	apiPackage + ".ImportResponse":                  "reply of GraphTransferService.Import",
	apiPackage + ".ExportRequest":                   "request of GraphTransferService.Export",
	apiPackage + ".ExportResponse":                  "reply of GraphTransferService.Export",
	apiPackage + ".SessionService":                  "reads a whole session with the role reader",
	apiPackage + ".ReadSessionRequest":              "request of SessionService.Read",
	apiPackage + ".SearchService":                   "finds nodes by their text",
	apiPackage + ".SearchRequest":                   "request of SearchService.Search",
	apiPackage + ".SearchResponse":                  "reply of SearchService.Search",
	apiPackage + ".SearchHit":                       "a node that a search found",
	apiPackage + ".SearchSession":                   "the hits of one session",
	apiPackage + ".TextRange":                       "a match in a snippet",
	apiPackage + ".SearchStatusRequest":             "request of SearchService.Status",
	apiPackage + ".SearchStatusResponse":            "reply of SearchService.Status",
	apiPackage + ".KeyService":                      "manages API keys",
	apiPackage + ".ApiKey":                          "an API key without its secret",
	apiPackage + ".CreateKeyRequest":                "request of KeyService.Create",
	apiPackage + ".CreateKeyResponse":               "reply of KeyService.Create",
	apiPackage + ".ListKeysRequest":                 "request of KeyService.List",
	apiPackage + ".ListKeysResponse":                "reply of KeyService.List",
	apiPackage + ".RevokeKeyRequest":                "request of KeyService.Revoke",
	apiPackage + ".WhoAmIRequest":                   "request of KeyService.WhoAmI",
	apiPackage + ".WhoAmIResponse":                  "reply of KeyService.WhoAmI",
	apiPackage + ".ClusterService":                  "tells how a cluster is and changes who belongs to it",
	apiPackage + ".ClusterMember":                   "one node in replies of ClusterService",
	apiPackage + ".ClusterMemberUsage":              "load and disk space of one member",
	apiPackage + ".ClusterStatusRequest":            "request of ClusterService.Status",
	apiPackage + ".ClusterStatusResponse":           "reply of ClusterService.Status",
	apiPackage + ".ClusterMembersRequest":           "request of ClusterService.Members",
	apiPackage + ".ClusterMembersResponse":          "reply of ClusterService.Members",
	apiPackage + ".ClusterHealthRequest":            "request of ClusterService.Health",
	apiPackage + ".ClusterHealthResponse":           "reply of ClusterService.Health",
	apiPackage + ".ClusterRemoveRequest":            "request of ClusterService.Remove",
	apiPackage + ".ClusterPromoteRequest":           "request of ClusterService.Promote",
	apiPackage + ".ClusterDemoteRequest":            "request of ClusterService.Demote",
	apiPackage + ".ClusterChangeResponse":           "reply of ClusterService.Remove, Promote and Demote",
	apiPackage + ".ClusterTransferLeaderRequest":    "request of ClusterService.TransferLeader",
	apiPackage + ".ClusterTransferLeaderResponse":   "reply of ClusterService.TransferLeader",
	apiPackage + ".ClusterCompactRequest":           "request of ClusterService.Compact",
	apiPackage + ".ClusterCompactResponse":          "reply of ClusterService.Compact",
	apiPackage + ".ClusterSnapshotRequest":          "request of ClusterService.Snapshot",
	apiPackage + ".ClusterSnapshotResponse":         "reply of ClusterService.Snapshot",
	apiPackage + ".ClusterDigestRequest":            "request of ClusterService.Digest",
	apiPackage + ".ClusterDigestResponse":           "reply of ClusterService.Digest",
	apiPackage + ".ClusterHealthCheck":              "one part of a member's health state",
	apiPackage + ".ClusterDebugRequest":             "request of ClusterService.Debug",
	apiPackage + ".ClusterDebugResponse":            "reply of ClusterService.Debug",
	apiPackage + ".ClusterDebugFile":                "one file in the reply of ClusterService.Debug",
	apiPackage + ".ClusterExpectRequest":            "request of ClusterService.Expect",
	apiPackage + ".ClusterExpectResponse":           "reply of ClusterService.Expect",
	apiPackage + ".ClusterFinalizeRequest":          "request of ClusterService.Finalize",
	apiPackage + ".ClusterFinalizeResponse":         "reply of ClusterService.Finalize",
	apiPackage + ".ClusterJobsRequest":              "request of ClusterService.Jobs",
	apiPackage + ".ClusterJobsResponse":             "reply of ClusterService.Jobs",
	apiPackage + ".ClusterJob":                      "one job in the reply of ClusterService.Jobs",
	apiPackage + ".ClusterJob.Mode":                 "whether a job goes on",
	apiPackage + ".ClusterSetJobRequest":            "request of ClusterService.SetJob",
	apiPackage + ".ClusterSetJobResponse":           "reply of ClusterService.SetJob",
	apiPackage + ".ClusterMember.Role":              "votes or does not",
	apiPackage + ".ClusterMember.State":             "how a member is",
	apiPackage + ".ArchiveService":                  "moves sessions into a vault and back",
	apiPackage + ".SessionArchive":                  "what is known of the archive of a session",
	apiPackage + ".ArchiveSessionRequest":           "request of ArchiveService.Archive",
	apiPackage + ".RestoreSessionRequest":           "request of ArchiveService.Restore",
	apiPackage + ".RestoreSessionResponse":          "reply of ArchiveService.Restore",
	apiPackage + ".ShowArchiveRequest":              "request of ArchiveService.Show",
	apiPackage + ".ListArchivesRequest":             "request of ArchiveService.List",
	apiPackage + ".ListArchivesResponse":            "reply of ArchiveService.List",
	apiPackage + ".DeleteArchiveRequest":            "request of ArchiveService.Delete",
	apiPackage + ".DeleteArchiveResponse":           "reply of ArchiveService.Delete",
	apiPackage + ".ArchiveIdleRequest":              "request of ArchiveService.ArchiveIdle",
	apiPackage + ".ArchiveProgress":                 "reply of ArchiveService.ArchiveIdle and Rekey",
	apiPackage + ".RekeyArchivesRequest":            "request of ArchiveService.Rekey",
	apiPackage + ".VerifyArchiveRequest":            "request of ArchiveService.Verify",
	apiPackage + ".HoldSessionRequest":              "request of ArchiveService.Hold",
	apiPackage + ".RetentionPolicy":                 "says for how long sessions are kept",
	apiPackage + ".ListRetentionPoliciesRequest":    "request of ArchiveService.ListPolicies",
	apiPackage + ".ListRetentionPoliciesResponse":   "reply of ArchiveService.ListPolicies",
	apiPackage + ".RemoveRetentionPolicyRequest":    "request of ArchiveService.RemovePolicy",
	apiPackage + ".RemoveRetentionPolicyResponse":   "reply of ArchiveService.RemovePolicy",
	apiPackage + ".ListDueSessionsRequest":          "request of ArchiveService.ListDue",
	apiPackage + ".ListDueSessionsResponse":         "reply of ArchiveService.ListDue",
	apiPackage + ".DueSession":                      "one session in the reply of ArchiveService.ListDue",
	apiPackage + ".UsageService":                    "counts calls, tokens and cost, and lists sessions with their totals",
	apiPackage + ".UsageRequest":                    "request of UsageService.Usage",
	apiPackage + ".UsageResponse":                   "reply of UsageService.Usage",
	apiPackage + ".UsageRow":                        "the totals of one group",
	apiPackage + ".Latency":                         "percentiles in a UsageRow",
	apiPackage + ".ListCallsRequest":                "request of UsageService.ListCalls",
	apiPackage + ".ListCallsResponse":               "reply of UsageService.ListCalls",
	apiPackage + ".ListToolInvocationsRequest":      "request of UsageService.ListToolInvocations",
	apiPackage + ".ListToolInvocationsResponse":     "reply of UsageService.ListToolInvocations",
	apiPackage + ".CallSummary":                     "one call in a list",
	apiPackage + ".ToolInvocationSummary":           "one tool invocation in a list",
	apiPackage + ".ScoreSummary":                    "the scores of one name in a UsageRow",
	apiPackage + ".ListSessionSummariesRequest":     "request of UsageService.ListSessionSummaries",
	apiPackage + ".ListSessionSummariesResponse":    "reply of UsageService.ListSessionSummaries",
	apiPackage + ".GetSessionSummaryRequest":        "request of UsageService.GetSessionSummary",
	apiPackage + ".SessionSummary":                  "a session with its totals",
	apiPackage + ".ModelPrice":                      "the price of one model",
	apiPackage + ".MediaPrices":                     "the prices of audio and images",
	apiPackage + ".PriceTier":                       "the price of some calls of a model",
	apiPackage + ".PriceTable":                      "the prices of a tenant",
	apiPackage + ".PeriodRequest":                   "request of UsageService.GetHealth and ListChanges",
	apiPackage + ".HealthReport":                    "reply of UsageService.GetHealth",
	apiPackage + ".HealthPoint":                     "part of HealthReport",
	apiPackage + ".ListChangesResponse":             "reply of UsageService.ListChanges",
	apiPackage + ".ChangeFinding":                   "part of ListChangesResponse",
	apiPackage + ".AgentGraph":                      "part of ListTracesResponse",
	apiPackage + ".AgentEdge":                       "part of AgentGraph",
	apiPackage + ".UntestedMeasure":                 "part of ListChangesResponse",
	apiPackage + ".Rise":                            "part of ListChangesResponse",
	apiPackage + ".RiseCause":                       "part of Rise",
	apiPackage + ".TraceMeasure":                    "part of Rise",
	apiPackage + ".ResolveRequest":                  "request of UsageService.Resolve",
	apiPackage + ".ResolveResponse":                 "reply of UsageService.Resolve",
	apiPackage + ".Reference":                       "a match in a ResolveResponse",
	apiPackage + ".ListPricesRequest":               "request of UsageService.ListPrices",
	apiPackage + ".UpdatePricesRequest":             "request of UsageService.UpdatePrices",
	apiPackage + ".AuditService":                    "reads and verifies the audit log",
	apiPackage + ".AuditRecord":                     "one entry of the audit log",
	apiPackage + ".AuditChain":                      "one hash chain in the reply of AuditService.Verify",
	apiPackage + ".ListAuditRecordsRequest":         "request of AuditService.List",
	apiPackage + ".ListAuditRecordsResponse":        "reply of AuditService.List",
	apiPackage + ".VerifyAuditRequest":              "request of AuditService.Verify",
	apiPackage + ".VerifyAuditResponse":             "reply of AuditService.Verify",
	apiPackage + ".SetReadAuditingRequest":          "request of AuditService.SetReadAuditing",
	apiPackage + ".ReadAuditing":                    "reply of AuditService.SetReadAuditing",
	apiPackage + ".ErasureService":                  "has sessions be forgotten",
	apiPackage + ".EraseRequest":                    "request of ErasureService.Erase",
	apiPackage + ".ErasureDecision":                 "finishes an incomplete erasure",
	apiPackage + ".UndecidedList":                   "a stored part of the list of an incomplete erasure",
	apiPackage + ".UndecidedRecord":                 "one entry of an UndecidedList",
	apiPackage + ".PreviewErasureRequest":           "request of ErasureService.Preview",
	apiPackage + ".ErasurePreview":                  "reply of ErasureService.Preview",
	apiPackage + ".ErasureRecord":                   "what an erasure does with one record",
	apiPackage + ".ShowErasureRequest":              "request of ErasureService.Show",
	apiPackage + ".ListErasuresRequest":             "request of ErasureService.List",
	apiPackage + ".ListErasuresResponse":            "reply of ErasureService.List",
	apiPackage + ".Erasure":                         "how far an erasure is",
	apiPackage + ".ErasureKeyRequest":               "request of ErasureService.Key",
	apiPackage + ".ErasureKey":                      "reply of ErasureService.Key",
	apiPackage + ".ErasureMember":                   "a member that has dropped the bytes",
	apiPackage + ".TenantService":                   "manages tenants",
	apiPackage + ".Tenant":                          "one tenant in replies of TenantService",
	apiPackage + ".TenantQuotas":                    "the limits of a tenant",
	apiPackage + ".CreateTenantRequest":             "request of TenantService.Create",
	apiPackage + ".ListTenantsRequest":              "request of TenantService.List",
	apiPackage + ".ListTenantsResponse":             "reply of TenantService.List",
	apiPackage + ".UpdateTenantRequest":             "request of TenantService.Update",
	apiPackage + ".DeleteTenantRequest":             "request of TenantService.Delete",
	apiPackage + ".TenantUsageRequest":              "request of TenantService.Usage",
	apiPackage + ".TenantUsage":                     "reply of TenantService.Usage",
	apiPackage + ".RegistryService":                 "asks the model registry",
	apiPackage + ".RegistryStatusRequest":           "request of RegistryService.Status",
	apiPackage + ".RegistryStatusResponse":          "reply of RegistryService.Status",
	apiPackage + ".RegistryModelRequest":            "request of RegistryService.Model",
	apiPackage + ".RegistryModel":                   "reply of RegistryService.Model",
	apiPackage + ".RegistryUsageRequest":            "request of RegistryService.Usage",
	apiPackage + ".RegistryUsage":                   "reply of RegistryService.Usage",
	apiPackage + ".PluginService":                   "says which plugins run, and with which settings",
	apiPackage + ".Plugin":                          "one plugin in replies of PluginService",
	apiPackage + ".PluginMember":                    "how a member fares with a plugin",
	apiPackage + ".PluginSettings":                  "what Enable and Configure change",
	apiPackage + ".PluginReload":                    "what a member found in its folders",
	apiPackage + ".ListPluginsRequest":              "request of PluginService.List",
	apiPackage + ".ListPluginsResponse":             "reply of PluginService.List",
	apiPackage + ".ShowPluginRequest":               "request of PluginService.Show",
	apiPackage + ".EnablePluginRequest":             "request of PluginService.Enable",
	apiPackage + ".DisablePluginRequest":            "request of PluginService.Disable",
	apiPackage + ".ConfigurePluginRequest":          "request of PluginService.Configure",
	apiPackage + ".ReloadPluginsRequest":            "request of PluginService.Reload",
	apiPackage + ".ReloadPluginsResponse":           "reply of PluginService.Reload",
	apiPackage + ".InstallPluginRequest":            "request of PluginService.Install",
	apiPackage + ".RemovePluginRequest":             "request of PluginService.Remove",
	apiPackage + ".RemovePluginResponse":            "reply of PluginService.Remove",
	apiPackage + ".BackupService":                   "copies the state and the log out of a running cluster",
	apiPackage + ".CreateBackupRequest":             "request of BackupService.Create",
	apiPackage + ".CreateBackupResponse":            "reply of BackupService.Create",
	apiPackage + ".EncryptionService":               "reports on encryption at rest",
	apiPackage + ".EncryptionStatusRequest":         "request of EncryptionService.Status",
	apiPackage + ".EncryptionStatusResponse":        "reply of EncryptionService.Status",
	apiPackage + ".MemberEncryption":                "one member in the reply of EncryptionService.Status",
	apiPackage + ".MemberEncryption.State":          "whether a member's data is encrypted",
	apiPackage + ".FollowBackupRequest":             "request of BackupService.Follow",
	apiPackage + ".FollowBackupResponse":            "reply of BackupService.Follow",
	apiPackage + ".BackupEntry":                     "a log entry in a reply of BackupService.Follow and in an increment",
	apiPackage + ".BackupKind":                      "what a backup file holds",
	apiPackage + ".BackupHeader":                    "begins a backup file",
	apiPackage + ".BackupTrailer":                   "ends a backup file",
}

func TestOurContractIsThePublishedOnePlusAdditions(t *testing.T) {
	for _, difference := range compareContracts(publishedContract(t), ours(), additions) {
		t.Error(difference)
	}
}

func TestEveryListedAdditionExistsAndIsNew(t *testing.T) {
	published, now := publishedContract(t), ours()
	for name, reason := range additions {
		if reason == "" {
			t.Errorf("%s: listed without a reason", name)
		}
		if now[name] == nil {
			t.Errorf("%s: listed as an addition, but there is no such thing", name)
		}
		if published[name] != nil {
			t.Errorf("%s: listed as an addition, but the published contract has it", name)
		}
	}
}

func TestPublishedContractIsComplete(t *testing.T) {
	service, ok := publishedContract(t)[apiPackage+".MemoryGraphService"].(protoreflect.ServiceDescriptor)
	if !ok {
		t.Fatal("the published contract has no MemoryGraphService")
	}
	if got, want := service.Methods().Len(), 24; got != want {
		t.Errorf("the published contract has %d calls, want %d", got, want)
	}
}

// TestComparisonReportsDifferences breaks our contract in one place at a time and wants exactly that place reported.
func TestComparisonReportsDifferences(t *testing.T) {
	for _, c := range mutations {
		t.Run(c.name, func(t *testing.T) {
			file := protodesc.ToFileDescriptorProto(graphpb.File_llm_memory_graph_v1_memory_graph_proto)
			c.mutate(file)
			broken := build(t, file)
			want := fmt.Sprintf(c.want, apiPackage)
			var found bool
			differences := compareContracts(publishedContract(t), index(broken), additions)
			for _, d := range differences {
				found = found || d == want
			}
			if !found {
				t.Errorf("got %q\nwant among them %q", differences, want)
			}
		})
	}
}

func TestComparisonAcceptsAdditions(t *testing.T) {
	file := protodesc.ToFileDescriptorProto(graphpb.File_llm_memory_graph_v1_memory_graph_proto)
	session := message(file, "Session")
	session.Field = append(session.Field, newField("colour", 117, descriptorpb.FieldDescriptorProto_TYPE_STRING))
	kinds := enum(file, "NodeType")
	kinds.Value = append(kinds.Value, &descriptorpb.EnumValueDescriptorProto{Name: proto.String("NODE_TYPE_NOTE"), Number: proto.Int32(917)})
	if got := compareContracts(publishedContract(t), index(build(t, file)), additions); len(got) != 0 {
		t.Errorf("additions numbered from 100 are reported: %q", got)
	}
}

// mutations break a copy of our contract; want is the one report, with %s for the package.
var mutations = []struct {
	name   string
	mutate func(*descriptorpb.FileDescriptorProto)
	want   string
}{
	{"number", func(f *descriptorpb.FileDescriptorProto) {
		field(f, "Session", "metadata").Number = proto.Int32(44)
	}, "%s.Session.metadata: number is 44, published as 4"},
	{"type", func(f *descriptorpb.FileDescriptorProto) {
		field(f, "Session", "is_active").Type = descriptorpb.FieldDescriptorProto_TYPE_STRING.Enum()
	}, "%s.Session.is_active: type is string, published as bool"},
	{"same wire type", func(f *descriptorpb.FileDescriptorProto) {
		field(f, "TokenUsage", "total_tokens").Type = descriptorpb.FieldDescriptorProto_TYPE_INT32.Enum()
	}, "%s.TokenUsage.total_tokens: type is int32, published as int64"},
	{"removed field", func(f *descriptorpb.FileDescriptorProto) {
		m := message(f, "Edge")
		m.Field = m.Field[1:]
	}, "%s.Edge.id: missing"},
	{"renamed field", func(f *descriptorpb.FileDescriptorProto) {
		field(f, "Event", "payload").Name = proto.String("body")
	}, "%s.Event.payload: missing"},
	{"json name", func(f *descriptorpb.FileDescriptorProto) {
		field(f, "Event", "payload").JsonName = proto.String("body")
	}, "%s.Event.payload: json name is body, published as payload"},
	{"low new field", func(f *descriptorpb.FileDescriptorProto) {
		m := message(f, "PromptNode")
		m.Field = append(m.Field, newField("colour", 50, descriptorpb.FieldDescriptorProto_TYPE_STRING))
	}, "%s.PromptNode.colour: added with number 50, additions start at 100"},
	{"cardinality", func(f *descriptorpb.FileDescriptorProto) {
		field(f, "AgentNode", "capabilities").Label = descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum()
	}, "%s.AgentNode.capabilities: cardinality is optional, published as repeated"},
	{"map to list", func(f *descriptorpb.FileDescriptorProto) {
		for _, nested := range message(f, "Session").NestedType {
			nested.Options = nil
		}
	}, "%s.Session.metadata: map is false, published as true"},
	{"presence", func(f *descriptorpb.FileDescriptorProto) {
		makeImplicit(message(f, "ToolInvocationNode"), "result")
	}, "%s.ToolInvocationNode.result: proto3 optional is false, published as true"},
	{"oneof", func(f *descriptorpb.FileDescriptorProto) {
		field(f, "Node", "prompt").OneofIndex = nil
	}, "%s.Node.prompt: oneof is none, published as node_data"},
	{"message type", func(f *descriptorpb.FileDescriptorProto) {
		field(f, "Node", "agent").TypeName = proto.String("." + apiPackage + ".PromptNode")
	}, "%[1]s.Node.agent: refers to %[1]s.PromptNode, published as %[1]s.AgentNode"},
	{"packing", func(f *descriptorpb.FileDescriptorProto) {
		field(f, "StreamEventsRequest", "event_types").Options = &descriptorpb.FieldOptions{Packed: proto.Bool(false)}
	}, "%s.StreamEventsRequest.event_types: packed is false, published as true"},
	{"enum number", func(f *descriptorpb.FileDescriptorProto) {
		enum(f, "EdgeType").Value[9].Number = proto.Int32(19)
	}, "%s.EDGE_TYPE_REFERENCES: number is 19, published as 9"},
	{"low new enum value", func(f *descriptorpb.FileDescriptorProto) {
		e := enum(f, "EdgeType")
		e.Value = append(e.Value, &descriptorpb.EnumValueDescriptorProto{Name: proto.String("EDGE_TYPE_LIKES"), Number: proto.Int32(10)})
	}, "%s.EDGE_TYPE_LIKES: added with number 10, additions start at 100"},
	{"removed call", func(f *descriptorpb.FileDescriptorProto) {
		f.Service[0].Method = f.Service[0].Method[1:]
	}, "%s.MemoryGraphService.CreateSession: missing"},
	{"input", func(f *descriptorpb.FileDescriptorProto) {
		method(f, "GetNode").InputType = proto.String("." + apiPackage + ".GetSessionRequest")
	}, "%[1]s.MemoryGraphService.GetNode: input is %[1]s.GetSessionRequest, published as %[1]s.GetNodeRequest"},
	{"output", func(f *descriptorpb.FileDescriptorProto) {
		method(f, "GetNode").OutputType = proto.String("." + apiPackage + ".Edge")
	}, "%[1]s.MemoryGraphService.GetNode: output is %[1]s.Edge, published as %[1]s.Node"},
	{"streaming", func(f *descriptorpb.FileDescriptorProto) {
		method(f, "StreamQuery").ServerStreaming = proto.Bool(false)
	}, "%s.MemoryGraphService.StreamQuery: server streaming is false, published as true"},
	{"unlisted call", func(f *descriptorpb.FileDescriptorProto) {
		extra := proto.Clone(method(f, "GetNode")).(*descriptorpb.MethodDescriptorProto)
		extra.Name = proto.String("PeekNode")
		f.Service[0].Method = append(f.Service[0].Method, extra)
	}, "%s.MemoryGraphService.PeekNode: added, but not listed as an addition"},
	{"unlisted message", func(f *descriptorpb.FileDescriptorProto) {
		f.MessageType = append(f.MessageType, &descriptorpb.DescriptorProto{Name: proto.String("Note")})
	}, "%s.Note: added, but not listed as an addition"},
	{"removed enum value", func(f *descriptorpb.FileDescriptorProto) {
		e := enum(f, "EventType")
		e.Value = e.Value[:7]
	}, "%s.EVENT_TYPE_SESSION_CLOSED: missing"},
	{"message becomes enum", func(f *descriptorpb.FileDescriptorProto) {
		message(f, "SubscribeRequest").Name = proto.String("Unsubscribe")
		method(f, "SubscribeToSession").InputType = proto.String("." + apiPackage + ".Unsubscribe")
		f.EnumType = append(f.EnumType, &descriptorpb.EnumDescriptorProto{
			Name:  proto.String("SubscribeRequest"),
			Value: []*descriptorpb.EnumValueDescriptorProto{{Name: proto.String("NONE"), Number: proto.Int32(0)}},
		})
	}, "%s.SubscribeRequest: kind is enum, published as message"},
}

// ours indexes everything this program declares in the package of the public API.
func ours() map[protoreflect.FullName]protoreflect.Descriptor {
	all := map[protoreflect.FullName]protoreflect.Descriptor{}
	protoregistry.GlobalFiles.RangeFilesByPackage(apiPackage, func(f protoreflect.FileDescriptor) bool {
		for name, d := range index(f) {
			all[name] = d
		}
		return true
	})
	return all
}

// publishedContract indexes testdata/contract.proto; `make gen` writes the descriptor set beside it.
func publishedContract(t *testing.T) map[protoreflect.FullName]protoreflect.Descriptor {
	t.Helper()
	raw, err := os.ReadFile("testdata/contract.binpb")
	if err != nil {
		t.Fatal(err)
	}
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(raw, &set); err != nil {
		t.Fatal(err)
	}
	if len(set.File) != 1 {
		t.Fatalf("the published contract is %d files, want 1", len(set.File))
	}
	return index(build(t, set.File[0]))
}

func build(t *testing.T, file *descriptorpb.FileDescriptorProto) protoreflect.FileDescriptor {
	t.Helper()
	built, err := protodesc.NewFile(file, protoregistry.GlobalFiles)
	if err != nil {
		t.Fatal(err)
	}
	return built
}

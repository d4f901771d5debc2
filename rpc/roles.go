package rpc

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// methodRoles gives every method the lowest role that may call it. A server does not start with a method that has no
// row. Methods with auth.None need no credential. The role also decides how a method is audited: see auditModeOf.
var methodRoles = map[string]auth.Role{
	grpc_health_v1.Health_Check_FullMethodName: auth.None,
	grpc_health_v1.Health_List_FullMethodName:  auth.None,
	grpc_health_v1.Health_Watch_FullMethodName: auth.None,

	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      auth.Reader,
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": auth.Reader,

	graphgrpc.PromptService_CreatePrompt_FullMethodName:       auth.Writer,
	graphgrpc.PromptService_GetPrompt_FullMethodName:          auth.Reader,
	graphgrpc.PromptService_ListPrompts_FullMethodName:        auth.Reader,
	graphgrpc.PromptService_ListPromptVersions_FullMethodName: auth.Reader,
	graphgrpc.PromptService_LabelPrompt_FullMethodName:        auth.Writer,
	graphgrpc.PromptService_DeletePrompt_FullMethodName:       auth.Writer,

	graphgrpc.MemoryGraphService_CreateSession_FullMethodName:       auth.Writer,
	graphgrpc.MemoryGraphService_GetSession_FullMethodName:          auth.Reader,
	graphgrpc.MemoryGraphService_DeleteSession_FullMethodName:       auth.Writer,
	graphgrpc.MemoryGraphService_ListSessions_FullMethodName:        auth.Reader,
	graphgrpc.MemoryGraphService_CreateNode_FullMethodName:          auth.Writer,
	graphgrpc.MemoryGraphService_GetNode_FullMethodName:             auth.Reader,
	graphgrpc.MemoryGraphService_UpdateNode_FullMethodName:          auth.Writer,
	graphgrpc.MemoryGraphService_DeleteNode_FullMethodName:          auth.Writer,
	graphgrpc.MemoryGraphService_BatchCreateNodes_FullMethodName:    auth.Writer,
	graphgrpc.MemoryGraphService_BatchGetNodes_FullMethodName:       auth.Reader,
	graphgrpc.MemoryGraphService_CreateEdge_FullMethodName:          auth.Writer,
	graphgrpc.MemoryGraphService_GetEdges_FullMethodName:            auth.Reader,
	graphgrpc.MemoryGraphService_DeleteEdge_FullMethodName:          auth.Writer,
	graphgrpc.MemoryGraphService_Query_FullMethodName:               auth.Reader,
	graphgrpc.MemoryGraphService_StreamQuery_FullMethodName:         auth.Reader,
	graphgrpc.MemoryGraphService_AddPrompt_FullMethodName:           auth.Writer,
	graphgrpc.MemoryGraphService_AddResponse_FullMethodName:         auth.Writer,
	graphgrpc.MemoryGraphService_AddToolInvocation_FullMethodName:   auth.Writer,
	graphgrpc.MemoryGraphService_CreateTemplate_FullMethodName:      auth.Writer,
	graphgrpc.MemoryGraphService_InstantiateTemplate_FullMethodName: auth.Writer,
	graphgrpc.MemoryGraphService_StreamEvents_FullMethodName:        auth.Reader,
	graphgrpc.MemoryGraphService_SubscribeToSession_FullMethodName:  auth.Reader,
	graphgrpc.MemoryGraphService_Health_FullMethodName:              auth.None,
	graphgrpc.MemoryGraphService_GetMetrics_FullMethodName:          auth.Reader,
	graphgrpc.MemoryGraphService_CloseSession_FullMethodName:        auth.Writer,

	graphgrpc.SessionService_Read_FullMethodName: auth.Reader,

	graphgrpc.SearchService_Search_FullMethodName: auth.Reader,
	graphgrpc.SearchService_Status_FullMethodName: auth.Reader,

	graphgrpc.CallService_RecordCall_FullMethodName:  auth.Writer,
	graphgrpc.CallService_RecordCalls_FullMethodName: auth.Writer,
	graphgrpc.CallService_RecordAside_FullMethodName: auth.Writer,
	graphgrpc.CallService_GetContext_FullMethodName:  auth.Reader,
	graphgrpc.TraceService_GetTrace_FullMethodName:   auth.Reader,
	graphgrpc.TraceService_ListSpans_FullMethodName:  auth.Reader,
	graphgrpc.TraceService_ListTraces_FullMethodName: auth.Reader,
	graphgrpc.TraceService_PutMedia_FullMethodName:   auth.Writer,
	graphgrpc.TraceService_GetMedia_FullMethodName:   auth.Reader,
	graphgrpc.TraceService_GetAliases_FullMethodName: auth.Reader,
	graphgrpc.TraceService_SetAliases_FullMethodName: auth.Admin,

	graphgrpc.SenderService_ListSenders_FullMethodName: auth.Reader,

	graphgrpc.PromptCacheService_GetDiagnosis_FullMethodName: auth.Reader,
	graphgrpc.PromptCacheService_DiffContexts_FullMethodName: auth.Reader,
	graphgrpc.PromptCacheService_GetReport_FullMethodName:    auth.Reader,

	graphgrpc.ProvenanceService_Provenance_FullMethodName: auth.Reader,

	graphgrpc.ScoreService_Put_FullMethodName:     auth.Writer,
	graphgrpc.ScoreService_Batch_FullMethodName:   auth.Writer,
	graphgrpc.ScoreService_Get_FullMethodName:     auth.Reader,
	graphgrpc.ScoreService_List_FullMethodName:    auth.Reader,
	graphgrpc.ScoreService_Delete_FullMethodName:  auth.Writer,
	graphgrpc.ScoreService_Sources_FullMethodName: auth.Reader,

	graphgrpc.ScoreService_SetDefinition_FullMethodName:    auth.Admin,
	graphgrpc.ScoreService_ListDefinitions_FullMethodName:  auth.Reader,
	graphgrpc.ScoreService_DeleteDefinition_FullMethodName: auth.Admin,
	graphgrpc.ScoreService_FoldLabel_FullMethodName:        auth.Admin,

	graphgrpc.QuarantineService_Create_FullMethodName: auth.Admin,
	graphgrpc.QuarantineService_Get_FullMethodName:    auth.Admin,
	graphgrpc.QuarantineService_List_FullMethodName:   auth.Admin,
	graphgrpc.QuarantineService_Delete_FullMethodName: auth.Admin,
	graphgrpc.QuarantineService_Check_FullMethodName:  auth.Reader,

	graphgrpc.DatasetService_PutDataset_FullMethodName:    auth.Writer,
	graphgrpc.DatasetService_GetDataset_FullMethodName:    auth.Reader,
	graphgrpc.DatasetService_ListDatasets_FullMethodName:  auth.Reader,
	graphgrpc.DatasetService_DeleteDataset_FullMethodName: auth.Writer,
	graphgrpc.DatasetService_PutItem_FullMethodName:       auth.Writer,
	graphgrpc.DatasetService_AddItems_FullMethodName:      auth.Writer,
	graphgrpc.DatasetService_GetItem_FullMethodName:       auth.Reader,
	graphgrpc.DatasetService_ListItems_FullMethodName:     auth.Reader,
	graphgrpc.DatasetService_DeleteItem_FullMethodName:    auth.Writer,
	graphgrpc.DatasetService_PutRun_FullMethodName:        auth.Writer,
	graphgrpc.DatasetService_GetRun_FullMethodName:        auth.Reader,
	graphgrpc.DatasetService_ListRuns_FullMethodName:      auth.Reader,
	graphgrpc.DatasetService_CompareRuns_FullMethodName:   auth.Reader,
	graphgrpc.DatasetService_DeleteRun_FullMethodName:     auth.Writer,

	graphgrpc.MemoryService_Put_FullMethodName:            auth.Writer,
	graphgrpc.MemoryService_Delete_FullMethodName:         auth.Writer,
	graphgrpc.MemoryService_Batch_FullMethodName:          auth.Writer,
	graphgrpc.MemoryService_Extract_FullMethodName:        auth.Writer,
	graphgrpc.MemoryService_Get_FullMethodName:            auth.Reader,
	graphgrpc.MemoryService_BatchGet_FullMethodName:       auth.Reader,
	graphgrpc.MemoryService_List_FullMethodName:           auth.Reader,
	graphgrpc.MemoryService_ListNamespaces_FullMethodName: auth.Reader,
	graphgrpc.MemoryService_Recall_FullMethodName:         auth.Reader,

	graphgrpc.CheckpointService_Put_FullMethodName:      auth.Writer,
	graphgrpc.CheckpointService_Delete_FullMethodName:   auth.Writer,
	graphgrpc.CheckpointService_List_FullMethodName:     auth.Reader,
	graphgrpc.CheckpointService_GetBlobs_FullMethodName: auth.Reader,

	exportTraces:  auth.Writer,
	exportLogs:    auth.Writer,
	exportMetrics: auth.Writer,

	graphgrpc.GraphTransferService_Import_FullMethodName: auth.Admin,
	graphgrpc.GraphTransferService_Export_FullMethodName: auth.Admin,

	graphgrpc.ArchiveService_Archive_FullMethodName:      auth.Admin,
	graphgrpc.ArchiveService_ArchiveIdle_FullMethodName:  auth.Admin,
	graphgrpc.ArchiveService_Verify_FullMethodName:       auth.Admin,
	graphgrpc.ArchiveService_Rekey_FullMethodName:        auth.Admin,
	graphgrpc.ArchiveService_Restore_FullMethodName:      auth.Admin,
	graphgrpc.ArchiveService_Show_FullMethodName:         auth.Admin,
	graphgrpc.ArchiveService_List_FullMethodName:         auth.Admin,
	graphgrpc.ArchiveService_Delete_FullMethodName:       auth.Admin,
	graphgrpc.ArchiveService_Hold_FullMethodName:         auth.Admin,
	graphgrpc.ArchiveService_ListPolicies_FullMethodName: auth.Admin,
	graphgrpc.ArchiveService_SetPolicy_FullMethodName:    auth.Admin,
	graphgrpc.ArchiveService_RemovePolicy_FullMethodName: auth.Admin,
	graphgrpc.ArchiveService_ListDue_FullMethodName:      auth.Admin,

	graphgrpc.UsageService_Usage_FullMethodName:                auth.Reader,
	graphgrpc.UsageService_ListCalls_FullMethodName:            auth.Reader,
	graphgrpc.UsageService_ListToolInvocations_FullMethodName:  auth.Reader,
	graphgrpc.UsageService_ListSessionSummaries_FullMethodName: auth.Reader,
	graphgrpc.UsageService_GetSessionSummary_FullMethodName:    auth.Reader,
	graphgrpc.UsageService_GetHealth_FullMethodName:            auth.Reader,
	graphgrpc.UsageService_ListChanges_FullMethodName:          auth.Reader,
	graphgrpc.UsageService_Resolve_FullMethodName:              auth.Reader,
	graphgrpc.UsageService_ListPrices_FullMethodName:           auth.Reader,
	graphgrpc.UsageService_UpdatePrices_FullMethodName:         auth.Admin,

	graphgrpc.ErasureService_Erase_FullMethodName:   auth.Admin,
	graphgrpc.ErasureService_Preview_FullMethodName: auth.Admin,
	graphgrpc.ErasureService_Show_FullMethodName:    auth.Admin,
	graphgrpc.ErasureService_List_FullMethodName:    auth.Admin,
	graphgrpc.ErasureService_Key_FullMethodName:     auth.Admin,

	graphgrpc.TenantService_Create_FullMethodName: auth.Operator,
	graphgrpc.TenantService_List_FullMethodName:   auth.Operator,
	graphgrpc.TenantService_Update_FullMethodName: auth.Operator,
	graphgrpc.TenantService_Delete_FullMethodName: auth.Operator,
	graphgrpc.TenantService_Usage_FullMethodName:  auth.Admin,
	graphgrpc.KeyService_WhoAmI_FullMethodName:    auth.Reader,
	graphgrpc.KeyService_Create_FullMethodName:    auth.Admin,
	graphgrpc.KeyService_List_FullMethodName:      auth.Admin,
	graphgrpc.KeyService_Revoke_FullMethodName:    auth.Admin,

	graphgrpc.AuditService_List_FullMethodName:            auth.Admin,
	graphgrpc.AuditService_Verify_FullMethodName:          auth.Operator,
	graphgrpc.AuditService_SetReadAuditing_FullMethodName: auth.Operator,

	graphgrpc.BackupService_Create_FullMethodName: auth.Operator,
	graphgrpc.BackupService_Follow_FullMethodName: auth.Operator,

	graphgrpc.ClusterService_Status_FullMethodName:         auth.Operator,
	graphgrpc.ClusterService_Members_FullMethodName:        auth.Operator,
	graphgrpc.ClusterService_Health_FullMethodName:         auth.Operator,
	graphgrpc.ClusterService_Remove_FullMethodName:         auth.Operator,
	graphgrpc.ClusterService_Promote_FullMethodName:        auth.Operator,
	graphgrpc.ClusterService_Demote_FullMethodName:         auth.Operator,
	graphgrpc.ClusterService_TransferLeader_FullMethodName: auth.Operator,
	graphgrpc.ClusterService_Snapshot_FullMethodName:       auth.Operator,
	graphgrpc.ClusterService_Compact_FullMethodName:        auth.Operator,
	graphgrpc.ClusterService_Digest_FullMethodName:         auth.Operator,
	graphgrpc.ClusterService_Finalize_FullMethodName:       auth.Operator,
	graphgrpc.ClusterService_Debug_FullMethodName:          auth.Operator,
	graphgrpc.ClusterService_Expect_FullMethodName:         auth.Operator,
	graphgrpc.ClusterService_Jobs_FullMethodName:           auth.Operator,
	graphgrpc.ClusterService_SetJob_FullMethodName:         auth.Operator,

	graphgrpc.EncryptionService_Status_FullMethodName: auth.Operator,

	graphgrpc.PluginService_List_FullMethodName:      auth.Operator,
	graphgrpc.PluginService_Show_FullMethodName:      auth.Operator,
	graphgrpc.PluginService_Enable_FullMethodName:    auth.Operator,
	graphgrpc.PluginService_Disable_FullMethodName:   auth.Operator,
	graphgrpc.PluginService_Configure_FullMethodName: auth.Operator,
	graphgrpc.PluginService_Reload_FullMethodName:    auth.Operator,
	graphgrpc.PluginService_Install_FullMethodName:   auth.Operator,
	graphgrpc.PluginService_Remove_FullMethodName:    auth.Operator,

	graphgrpc.RegistryService_Status_FullMethodName: auth.Operator,
	graphgrpc.RegistryService_Model_FullMethodName:  auth.Operator,
	graphgrpc.RegistryService_Usage_FullMethodName:  auth.Operator,
}

// checkRoleTable returns an error that names the methods without a row in methodRoles.
func checkRoleTable(services map[string]grpc.ServiceInfo) error {
	var missing []string
	for service, info := range services {
		for _, m := range info.Methods {
			name := "/" + service + "/" + m.Name
			if _, ok := methodRoles[name]; !ok {
				missing = append(missing, name)
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing)
	return fmt.Errorf("the role table has no row for %s", strings.Join(missing, ", "))
}

package conformance

import (
	"testing"

	"google.golang.org/grpc/codes"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func archiveCases() []Case {
	return []Case{{
		Name: "what_is_erased_is_forgotten", Section: "archives", Run: erased,
		Calls: []string{
			graphgrpc.ErasureService_Erase_FullMethodName, graphgrpc.ErasureService_Show_FullMethodName, graphgrpc.ErasureService_List_FullMethodName,
			graphgrpc.ErasureService_Key_FullMethodName, graphgrpc.ErasureService_Preview_FullMethodName,
		},
	}, {
		Name: "holds_and_policies_keep_sessions", Section: "archives", Run: keptSessions,
		Calls: []string{
			graphgrpc.ArchiveService_Hold_FullMethodName, graphgrpc.ArchiveService_ListPolicies_FullMethodName, graphgrpc.ArchiveService_SetPolicy_FullMethodName,
			graphgrpc.ArchiveService_RemovePolicy_FullMethodName, graphgrpc.ArchiveService_ListDue_FullMethodName,
		},
	}, {
		Name: "without_a_vault_nothing_leaves", Section: "archives", Run: noVault,
		Calls: []string{
			graphgrpc.ArchiveService_Archive_FullMethodName, graphgrpc.ArchiveService_Restore_FullMethodName, graphgrpc.ArchiveService_Show_FullMethodName,
			graphgrpc.ArchiveService_List_FullMethodName, graphgrpc.ArchiveService_Delete_FullMethodName, graphgrpc.ArchiveService_ArchiveIdle_FullMethodName,
			graphgrpc.ArchiveService_Verify_FullMethodName, graphgrpc.ArchiveService_Rekey_FullMethodName,
		},
	}}
}

func erased(t *testing.T, e *Env) {
	client, id := graphgrpc.NewErasureServiceClient(e.Conn), e.session(t).GetId()
	refusal(client.Erase(t.Context(), &graphpb.EraseRequest{}))(t, codes.InvalidArgument)
	refusal(client.Show(t.Context(), &graphpb.ShowErasureRequest{ErasureId: "none"}))(t, codes.NotFound)
	preview := must(client.Preview(t.Context(), &graphpb.PreviewErasureRequest{Erasure: &graphpb.EraseRequest{SessionId: id}}))(t)
	wantEqual(t, "previewed records", 1, len(preview.GetRecords()))
	begun := must(client.Erase(t.Context(), &graphpb.EraseRequest{SessionId: id}))(t)
	eventually(t, "the erasure is done", func() bool {
		now := must(client.Show(t.Context(), &graphpb.ShowErasureRequest{ErasureId: begun.GetErasureId()}))(t)
		return now.GetState() == "done" && len(now.GetReceipt()) > 0
	})
	refusal(e.Graph.GetSession(t.Context(), &graphpb.GetSessionRequest{SessionId: id}))(t, codes.NotFound)
	if all := must(client.List(t.Context(), &graphpb.ListErasuresRequest{}))(t).GetErasures(); len(all) == 0 {
		t.Error("it is not remembered")
	}
	if key := must(client.Key(t.Context(), &graphpb.ErasureKeyRequest{}))(t).GetEd25519PublicKey(); len(key) != 32 {
		t.Errorf("the key is %x", key)
	}
}

func keptSessions(t *testing.T, e *Env) {
	client, id := graphgrpc.NewArchiveServiceClient(e.Conn), e.session(t).GetId()
	must(client.Hold(t.Context(), &graphpb.HoldSessionRequest{SessionId: id, Reason: "case 12"}))(t)
	refusal(e.Graph.DeleteSession(t.Context(), &graphpb.DeleteSessionRequest{SessionId: id}))(t, codes.FailedPrecondition)
	must(client.Hold(t.Context(), &graphpb.HoldSessionRequest{SessionId: id}))(t)

	const name = "conformance"
	refusal(client.SetPolicy(t.Context(), &graphpb.RetentionPolicy{Name: name, Level: "strict"}))(t, codes.InvalidArgument)
	must(client.SetPolicy(t.Context(), &graphpb.RetentionPolicy{Name: name, Days: 36525}))(t)
	under := map[string]string{"retention_policy": name}
	must(e.Graph.CreateSession(t.Context(), &graphpb.CreateSessionRequest{Metadata: under}))(t)
	if all := must(client.ListPolicies(t.Context(), &graphpb.ListRetentionPoliciesRequest{}))(t).GetPolicies(); len(all) != 1 || all[0].GetDays() != 36525 {
		t.Errorf("policies: %v", all)
	}
	if due := must(client.ListDue(t.Context(), &graphpb.ListDueSessionsRequest{}))(t).GetSessions(); len(due) != 0 {
		t.Errorf("due before their time: %v", due)
	}
	must(client.RemovePolicy(t.Context(), &graphpb.RemoveRetentionPolicyRequest{Name: name}))(t)
	refusal(e.Graph.CreateSession(t.Context(), &graphpb.CreateSessionRequest{Metadata: under}))(t, codes.InvalidArgument)
	must(e.Graph.DeleteSession(t.Context(), &graphpb.DeleteSessionRequest{SessionId: id}))(t)
}

func noVault(t *testing.T, e *Env) {
	client, id := graphgrpc.NewArchiveServiceClient(e.Conn), e.session(t).GetId()
	refusal(client.Archive(t.Context(), &graphpb.ArchiveSessionRequest{SessionId: id}))(t, codes.FailedPrecondition)
	refusal(client.Archive(t.Context(), &graphpb.ArchiveSessionRequest{}))(t, codes.InvalidArgument)
	refusal(client.Restore(t.Context(), &graphpb.RestoreSessionRequest{SessionId: id}))(t, codes.FailedPrecondition)
	refusal(client.Delete(t.Context(), &graphpb.DeleteArchiveRequest{SessionId: id}))(t, codes.FailedPrecondition)
	refusal(client.Verify(t.Context(), &graphpb.VerifyArchiveRequest{SessionId: id}))(t, codes.FailedPrecondition)
	all := must(client.ArchiveIdle(t.Context(), &graphpb.ArchiveIdleRequest{}))(t)
	refusal(all.Recv())(t, codes.FailedPrecondition)
	all = must(client.Rekey(t.Context(), &graphpb.RekeyArchivesRequest{}))(t)
	refusal(all.Recv())(t, codes.FailedPrecondition)
	refusal(client.Show(t.Context(), &graphpb.ShowArchiveRequest{SessionId: id}))(t, codes.NotFound)
	refusal(client.List(t.Context(), &graphpb.ListArchivesRequest{Limit: -1}))(t, codes.InvalidArgument)
	must(client.List(t.Context(), &graphpb.ListArchivesRequest{Limit: 1}))(t)
	must(e.Graph.GetSession(t.Context(), &graphpb.GetSessionRequest{SessionId: id}))(t)
}

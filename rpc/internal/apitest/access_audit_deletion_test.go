package apitest

import (
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/audit"
)

// deleteOneOfEach creates and deletes a run, a dataset and a session. It returns the id of the session.
func (a *auditRig) deleteOneOfEach() string {
	run := &pb.DatasetRun{Dataset: "refunds", Name: "v1"}
	session := a.session().Id
	must[int](a.t)(a.send(graphgrpc.DatasetService_PutDataset_FullMethodName, &pb.Dataset{Name: "refunds"}))
	must[int](a.t)(a.send(graphgrpc.DatasetService_PutRun_FullMethodName, &pb.PutDatasetRunRequest{Run: run}))
	must[int](a.t)(a.send(graphgrpc.DatasetService_DeleteRun_FullMethodName, &pb.DeleteDatasetRunRequest{Dataset: "refunds", Run: "v1"}))
	must[int](a.t)(a.send(graphgrpc.DatasetService_DeleteDataset_FullMethodName, &pb.DatasetRequest{Dataset: "refunds"}))
	must[int](a.t)(a.send(graphgrpc.MemoryGraphService_DeleteSession_FullMethodName, &pb.DeleteSessionRequest{SessionId: session}))
	return session
}

func TestDeletionsOfSessionsDatasetsAndRunsAreAudited(t *testing.T) {
	t.Parallel()
	operator := startAuditRig(t)
	writer := operator.caller("acme", "writer")
	session := writer.deleteOneOfEach()
	operator.want(&pb.ListAuditRecordsRequest{CredentialId: writer.id, Id: session},
		"acme DeleteSession STARTED session_id="+session, "acme DeleteSession OK session_id="+session)
	dataset := "dataset=" + audit.Opaque("refunds")
	run := "run=" + audit.Opaque("v1") + " " + dataset
	operator.want(&pb.ListAuditRecordsRequest{CredentialId: writer.id, Id: "refunds"},
		"acme DatasetDeleteRun STARTED "+run, "acme DatasetDeleteRun OK "+run,
		"acme DatasetDeleteDataset STARTED "+dataset, "acme DatasetDeleteDataset OK "+dataset)
}

func TestAuditedDeletionOfAHeldSessionIsStillARefusal(t *testing.T) {
	t.Parallel()
	a := startAuditRig(t)
	session := a.session().Id
	must[int](t)(a.send(graphgrpc.ArchiveService_Hold_FullMethodName, &pb.HoldSessionRequest{SessionId: session, Reason: "a case"}))
	_, _ = a.DeleteSession(a.ctx(), &pb.DeleteSessionRequest{SessionId: session})
	a.want(&pb.ListAuditRecordsRequest{Chain: "refusal"}, "default DeleteSession FAILED_PRECONDITION session_id="+session)
}

func TestOpenServerAuditsNoDeletion(t *testing.T) {
	t.Parallel()
	r := start(t)
	a := &auditRig{rig: r, AuditServiceClient: graphgrpc.NewAuditServiceClient(r.conn)}
	a.deleteOneOfEach()
	a.want(&pb.ListAuditRecordsRequest{})
}

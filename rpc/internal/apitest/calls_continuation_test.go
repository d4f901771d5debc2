package apitest

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func continued(earlier *pb.RecordCallResponse) obj {
	return obj{"session_key": "k", "output": "r2", "continuation": obj{"token": earlier.ContinuationToken, "input": say("a:r", "q2")}}
}

func TestAContinuationOfACallThatIsGoneStoresNothing(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*forgetful, *pb.RecordCallResponse){
		"erased":   func(f *forgetful, c *pb.RecordCallResponse) { f.eraseNow(&pb.EraseRequest{SessionId: c.SessionId}) },
		"archived": func(f *forgetful, c *pb.RecordCallResponse) { f.archiveNow(c.SessionId) },
		"closed": func(f *forgetful, c *pb.RecordCallResponse) {
			must[*pb.Session](t)(f.CloseSession(f.ctx(), &pb.CloseSessionRequest{SessionId: c.SessionId}))
		},
		"deleted": func(f *forgetful, c *pb.RecordCallResponse) {
			must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: c.SessionId}))
		},
	} {
		f := startForgetful(t)
		earlier := f.turn("k", "q", "a:r")
		f.record(continued(earlier)) // the node's cache now has the earlier input
		remove(f, earlier)
		call := continued(earlier)
		call["output"] = "zebra"
		_, err := f.tryRecord(call)
		wantRefusal(t, err, codes.FailedPrecondition, "CONTINUATION_UNKNOWN", "whole request")
		if f.logged("zebra") > 0 {
			t.Errorf("%s: the call was stored", name)
		}
	}
}

func TestAContinuationWorksOnAnyNodeButOnlyInItsTenant(t *testing.T) {
	t.Parallel()
	nodes := startNodes(t, 2)
	earlier := nodes[0].turn("k", "q", "a:r")
	nodes[1].wantContext(nodes[1].record(continued(earlier)).ResponseId, "q", "a:r", "q2")
	r := start(t)
	r.createTenant("acme", nil)
	acme := r.sending("memory-graph-tenant", "acme")
	acme.turn("k", "q", "a:r")
	_, err := acme.tryRecord(continued(r.turn("k", "q", "a:r")))
	wantRefusal(t, err, codes.FailedPrecondition, "CONTINUATION_UNKNOWN", "whole request")
}

package apitest

import (
	"testing"

	"google.golang.org/grpc/codes"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

func TestPageTokensOfCheckpointsAndArchivesBelongToTheirTenant(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	for _, id := range []string{"1", "2"} {
		a.hold(a.putCheckpoints(checkpointOf(id, id, "text")), "a case")
	}
	acme := a.twin("acme")
	for name, list := range map[string]func(r *archiveRig, token string) (string, error){
		"checkpoints": func(r *archiveRig, token string) (string, error) {
			page, err := r.checkpoints().List(r.ctx(), &pb.ListCheckpointsRequest{Limit: 1, PageToken: token})
			return page.GetNextPageToken(), err
		},
		"archives": func(r *archiveRig, token string) (string, error) {
			page, err := r.List(r.ctx(), &pb.ListArchivesRequest{Limit: 1, PageToken: token})
			return page.GetNextPageToken(), err
		},
	} {
		token := must[string](t)(list(a, ""))
		if next := must[string](t)(list(a, token)); token == "" || next != "" {
			t.Errorf("%s: the tokens of two pages are %q and %q", name, token, next)
		}
		_, err := list(acme, token)
		fixture.RefusedWith(t, err, codes.InvalidArgument, "", "page_token")
		_, err = list(a, token[:len(token)-4])
		fixture.RefusedWith(t, err, codes.InvalidArgument, "", "page_token")
	}
}

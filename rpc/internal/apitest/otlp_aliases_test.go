//test:norace-file

package apitest

import (
	"context"
	"fmt"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

func (r *rig) setAliases(names *pb.Aliases) error {
	_, err := graphgrpc.NewTraceServiceClient(r.conn).SetAliases(r.ctx(), names)
	return err
}

func TestOTLPAliasesAreMaskedAndStillSelect(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("masker", func(_ context.Context, c *sdk.Call) error {
		for name := range c.Texts() {
			if c.Hook.Before() && strings.Contains(name, "user_id") {
				c.Set(name, "[mail]")
			}
		}
		return nil
	}))))
	if err := r.setAliases(&pb.Aliases{User: []string{"customer"}, Session: []string{"ticket"}}); err != nil {
		t.Fatal(err)
	}
	r.ingest(spans(chatSpanWith(obj{"shop.ticket": "t", "metadata": obj{"customer": dave}, "llm.invocation_parameters": obj{"user": dave}})))
	r.wantQuestions(&pb.ListTracesRequest{User: dave, SessionKey: "t"}, "q")
	if _, nodes, _ := r.export(); strings.Contains(fmt.Sprint(nodes), dave) {
		t.Errorf("not masked: %v", nodes)
	}
}

package checkpoint_test

import (
	"fmt"
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func TestAListCostsTheSameInALongThread(t *testing.T) {
	id := func(i int) string { return fmt.Sprintf("1f0a0000-%04x-6000-8000-000000000000", i) }
	costs := map[string][]float64{}
	for _, length := range []int{100, 1000} {
		r, put := start(t), &pb.PutCheckpointsRequest{Thread: "t"}
		for i := range length {
			put.Records = append(put.Records, &pb.CheckpointRecord{CheckpointId: id(i * 7 % length), Namespace: []string{"", "sub"}[i*7%length%2]})
		}
		r.putCheckpoints(put)
		for name, c := range map[string]struct {
			req  *pb.ListCheckpointsRequest
			want []int
		}{
			"an old before":        {&pb.ListCheckpointsRequest{Thread: "t", Namespace: new(""), Before: id(30)}, []int{28, 26, 24}},
			"no namespace":         {&pb.ListCheckpointsRequest{Thread: "t"}, []int{length - 1, length - 2, length - 3}},
			"no namespace, before": {&pb.ListCheckpointsRequest{Thread: "t", Before: id(30)}, []int{29, 28, 27}},
			"no namespace, an id":  {&pb.ListCheckpointsRequest{Thread: "t", CheckpointId: id(length / 2)}, []int{length / 2}},
			"no thread":            {&pb.ListCheckpointsRequest{Before: id(30)}, []int{29, 28, 27}},
		} {
			c.req.Limit = 3
			var page *pb.ListCheckpointsResponse
			costs[name] = append(costs[name], testing.AllocsPerRun(3, func() { page = txntest.Must(r.service.List(t.Context(), c.req))(t) }))
			if !slices.EqualFunc(page.Records, c.want, func(r *pb.CheckpointRecord, i int) bool { return r.CheckpointId == id(i) }) {
				t.Errorf("%s: got %v, want %v", name, page.Records, c.want)
			}
		}
	}
	for name, c := range costs {
		t.Logf("%s: %.0f allocations at 100 checkpoints, %.0f at 1,000", name, c[0], c[1])
		if c[1] > 2*c[0] {
			t.Errorf("%s: ten times the checkpoints cost more than twice as much", name)
		}
	}
}

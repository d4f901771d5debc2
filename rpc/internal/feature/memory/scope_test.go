package memory_test

import (
	"slices"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

// The rows are those of the table under "Recall" in docs/reference/rules/memory.md.
func TestWhatEachScopeReads(t *testing.T) {
	r := start(t)
	names := map[string]string{}
	for name, put := range map[string]*pb.PutMemoryRequest{
		"public": {}, "ada": {User: "ada"}, "bob": {User: "bob"},
		"team/public": {Namespace: []string{"team"}},
		"team/ada":    {Namespace: []string{"team", "a"}, Metadata: map[string]string{"user": "ada"}},
		"team/bob":    {Namespace: []string{"team"}, Metadata: map[string]string{"user": "bob"}},
	} {
		put.Text = "kayak " + name
		names[r.putMemory(put).Id] = name
	}
	for name, entry := range map[string]string{"visitor": "app=desk", "ada": "user_id=ada", "bob": "user_id=bob"} {
		names[r.exchange(name, entry, "kayak of "+name, "Fine").PromptId] = "turn of " + name
	}
	team := []string{"team"}
	for _, tt := range []struct {
		req  *pb.RecallRequest
		want []string
	}{
		{&pb.RecallRequest{}, []string{"public", "team/public", "turn of visitor"}},
		{&pb.RecallRequest{Namespace: team}, []string{"team/ada", "team/bob", "team/public"}},
		{&pb.RecallRequest{User: "ada"}, []string{"ada", "team/ada", "turn of ada"}},
		{&pb.RecallRequest{Metadata: map[string]string{"app": "desk"}}, []string{"turn of visitor"}},
		{&pb.RecallRequest{Namespace: team, User: "ada"}, []string{"team/ada", "team/public", "turn of ada"}},
		{&pb.RecallRequest{Namespace: team, Metadata: map[string]string{"user_id": "ada"}}, []string{"team/ada", "team/public", "turn of ada"}},
	} {
		tt.req.Q = "kayak"
		check := &pb.CheckRecallRequest{Namespace: tt.req.Namespace, Metadata: tt.req.Metadata, User: tt.req.User}
		var got []string
		for _, item := range r.recall(tt.req).Items {
			if name := names[item.Id]; name != "" {
				got = append(got, name)
				check.NodeIds = append(check.NodeIds, item.Id)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, tt.want) {
			t.Errorf("%v: got %q, want %q", tt.req, got, tt.want)
		}
		if refused := txntest.Must(r.service.CheckRecall(t.Context(), check))(t).Restrictions; len(refused) > 0 {
			t.Errorf("%v: CheckRecall refuses what Recall returns: %v", tt.req, refused)
		}
	}
}

func TestTheTextOfAnUnsetVariableIsNoUser(t *testing.T) {
	r := start(t)
	for user, isUnset := range map[string]bool{
		"undefined": true, "None": true, "null": true, "none": false, "Null": false, "default": false, "nullah": false,
	} {
		for _, req := range []*pb.RecallRequest{
			{User: user}, {Metadata: map[string]string{"user_id": user}}, {Metadata: map[string]string{"user": user}},
			{Namespace: []string{"users", user}},
		} {
			req.Q = "kayak"
			_, recallErr := r.service.Recall(t.Context(), req)
			_, checkErr := r.service.CheckRecall(t.Context(), &pb.CheckRecallRequest{Namespace: req.Namespace, Metadata: req.Metadata, User: req.User})
			for _, err := range []error{recallErr, checkErr} {
				if isUnset {
					r.WantRefusal(err, graph.Invalid, "")
				} else if err != nil {
					t.Errorf("%v: %v", req, err)
				}
			}
		}
	}
	r.wantRecalled(&pb.RecallRequest{Q: "kayak", User: "ada", Namespace: []string{"teams", "null"}, Metadata: map[string]string{"plan": "None"}})
}

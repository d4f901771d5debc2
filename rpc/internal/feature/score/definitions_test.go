package score_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func TestAScoreHasOneDefinition(t *testing.T) {
	f := newFixture(t)
	set := func(key, fields string) *pb.ScoreDefinition {
		return txntest.Must(f.scores.SetDefinition(f.Keyed(key), parse(t, &pb.ScoreDefinition{}, "%s", fields)))(t)
	}
	set("1", `"name": "tone", "description": "replaced"`)
	tone := set("2", `"name": "tone", "labels": [{"label": "polite", "good": true}]`)
	const numeric = `"name": "risk", "direction": "lower", "min": 0, "max": 1, "threshold": 0`
	risk := set("3", numeric)
	if retried := set("3", numeric); !proto.Equal(retried, risk) || risk.Threshold == nil || tone.Description != "" {
		t.Errorf("got %v and %v, and on a retry %v", tone, risk, retried)
	}
	want := &pb.ListScoreDefinitionsResponse{Definitions: []*pb.ScoreDefinition{risk, tone}}
	if got := txntest.Must(f.scores.ListDefinitions(t.Context(), nil))(t); !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	deletion := &pb.DeleteScoreDefinitionRequest{Name: "tone"}
	txntest.Must(f.scores.DeleteDefinition(t.Context(), deletion))(t)
	_, err := f.scores.DeleteDefinition(t.Context(), deletion)
	f.WantRefusal(err, graph.NotFound, "")
	set("4", `"name": "tone"`)
}

func TestABadDefinitionIsRefusedByItsField(t *testing.T) {
	f := newFixture(t)
	for _, c := range []struct{ fields, want string }{
		{fields: `"direction": "up"`, want: "direction"},
		{fields: `"min": 1, "max": 1`, want: "min"},
		{fields: `"max": "NaN"`, want: "max"},
		{fields: `"threshold": 1`, want: "threshold"},
		{fields: `"direction": "lower", "max": 0, "threshold": 1`, want: "threshold"},
		{fields: `"labels": [{}]`, want: "labels[0].label"},
		{fields: `"labels": [{"label": "a"}, {"label": "a"}]`, want: "labels[1].label"},
		{fields: `"description": "` + strings.Repeat("x", 4097) + `"`, want: "description"},
	} {
		_, err := f.scores.SetDefinition(t.Context(), parse(t, &pb.ScoreDefinition{}, `"name": "n", %s`, c.fields))
		f.WantRefusal(err, graph.Invalid, c.want)
	}
}

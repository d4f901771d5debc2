package promptcache_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

var firstAndSecond = &pb.DiffContextsRequest{ResponseId: "1", OtherResponseId: "2"}

func TestADiffCoversTheModelToolsCallsAndMediaOfAnySessions(t *testing.T) {
	const picture = `{"role":"user","content":[{"type":"image_url","image_url":{"url":"data:image/png;base64,AAAA"}}]}`
	r := miss(t, (*rig).record, func(_, c *call) {
		c.session, c.model, c.tools = "other", "small", []string{search, strings.Replace(refund, "back", "out", 1)}
		c.turns = []string{"Q1", `{"role":"assistant","tool_calls":[{"id":"c","function":{"name":"search","arguments":"{}"}}]}`, picture}
	})
	var got []string
	for _, line := range txntest.Must(r.service.DiffContexts(t.Context(), firstAndSecond))(t).Lines {
		if line.Op == "+" || line.Op == "-" {
			got = append(got, line.Op+line.Text)
		}
	}
	want := []string{
		"-  large", "+  small",
		`-  {"function":{"description":"Pays back","name":"refund"},"type":"function"}`,
		`+  {"function":{"description":"Pays out","name":"refund"},"type":"function"}`,
		"+[assistant]", "+  calls search({}) c", "+[user]", "+  image: image/png, digest 63c1dd95",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	_, err := r.service.DiffContexts(t.Context(), &pb.DiffContextsRequest{ResponseId: "1"})
	r.WantRefusal(err, graph.Invalid, "other_response_id")
}

func TestALongDiffSaysThatItIsCut(t *testing.T) {
	r := miss(t, (*rig).record, func(_, c *call) { c.turns[2] = strings.Repeat("€", 1000) + strings.Repeat("\nline", 30_000) })
	got := txntest.Must(r.service.DiffContexts(t.Context(), firstAndSecond))(t)
	if len(got.Lines) > 30_000 || len(got.Warnings) != 1 || !strings.Contains(got.String(), "€…") {
		t.Errorf("got %d lines and the warnings %q", len(got.Lines), got.Warnings)
	}
}

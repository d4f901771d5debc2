package prompt

import (
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func TestAWriteCannotBreakALabelledVersion(t *testing.T) {
	f := newFixture(t)
	f.create("policy", "Refuse.", production)
	f.create("policy", include("absent", "label=production"))
	f.create("rules", include("policy", "label=production"))
	f.create("p", include("rules", "version=1"), "staging")
	create := func(name, text string, labels ...string) error {
		_, err := f.CreatePrompt(t.Context(), &pb.Prompt{Name: name, Text: text, Labels: labels})
		return err
	}
	label := func(req *pb.LabelPromptRequest) error {
		_, err := f.LabelPrompt(t.Context(), req)
		return err
	}
	remove := func(req *pb.PromptRequest) error {
		_, err := f.DeletePrompt(t.Context(), req)
		return err
	}
	const outer = `version 1 of "p", which has the label "staging"`
	for i, c := range []struct {
		err  error
		want string
	}{
		{label(&pb.LabelPromptRequest{Name: "policy", Version: 1, RemoveLabels: []string{production}}), outer},
		{remove(&pb.PromptRequest{Name: "policy", Version: new(int32(1))}), outer},
		{remove(&pb.PromptRequest{Name: "policy"}), outer},
		{remove(&pb.PromptRequest{Name: "rules"}), outer},
		{label(&pb.LabelPromptRequest{Name: "policy", Version: 2, Labels: []string{"next"}}), `version 2 of "policy"`},
		{create("policy", include("p", "label=staging"), production), "includes itself"},
		{create("new", include("polcy", "label=production"), production), `version 1 of "new"`},
	} {
		f.g.WantRefusal(c.err, graph.Precondition, reasonUnresolved)
		if !strings.Contains(c.err.Error(), c.want) {
			t.Errorf("%d: got %v, want %s", i, c.err, c.want)
		}
	}
	f.want(txntest.Must(f.resolved("p"))(t).Text, "Refuse.")

	f.want(create("policy", "Agree.", production), "<nil>")
	f.want(remove(&pb.PromptRequest{Name: "policy", Version: new(int32(1))}), "<nil>")
	f.want(create("p", include("p", "version=1"), production), "<nil>")
	f.want(txntest.Must(f.resolved("p"))(t).Text, "Agree.")
	for _, name := range []string{"p", "policy", "rules"} { // only `latest` needs policy by then
		f.want(remove(&pb.PromptRequest{Name: name}), "<nil>")
	}
}

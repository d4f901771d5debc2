package compose

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestReplaceKeepsWhatTheApplicationAdded(t *testing.T) {
	version := func(system, user string) *pb.Prompt {
		return &pb.Prompt{Messages: []*structpb.Struct{Message("system", system), Message("user", user)}}
	}
	old, next := version("Be kind.", "Q: {{q}}"), version("Be brief.", "Question: {{q}}")
	values := Values{Recorded: Members(`{"q": "Why?"}`)}
	conversation := []*structpb.Struct{
		Message("system", "Be kind. A document."), Message("user", "Q: Why?"), Message("user", "Q: Why?"), Message("tool", "Be kind."),
	}
	changed, ok := Replace(old, next, values, conversation)
	var got []string
	for _, m := range changed {
		got = append(got, field(m, "content"))
	}
	if want := []string{"Be brief. A document.", "Q: Why?", "Question: Why?", "Be kind."}; !ok || !slices.Equal(got, want) {
		t.Errorf("got %q and %t, want %q", got, ok, want)
	}
	for _, unfit := range []*pb.Prompt{nil, {Text: "Be kind."}, version("Other.", "Q: {{q}}"), version("Be kind.", "Q: {{unknown}}")} {
		if _, ok := Replace(unfit, next, values, conversation); ok {
			t.Errorf("%v was replaced", unfit)
		}
	}
}

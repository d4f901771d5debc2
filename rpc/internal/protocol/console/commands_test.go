package console

import (
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestCommandsAreQuotedAndNameTheServerAndTenant(t *testing.T) {
	v := &visit{origin: "http://[::1]:50051", Base: Path + "t/acme/", Who: &pb.WhoAmIResponse{Tenant: "acme"}}
	want := `memory-graph replay 'it'\''s $(id)' --address 'http://[::1]:50051' --tenant acme`
	if got := v.Command("replay", "it's $(id)"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

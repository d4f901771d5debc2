package txn

import (
	"net"
	"testing"

	"google.golang.org/grpc/peer"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestPluginsKnowACallerByItsAddress(t *testing.T) {
	ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv6loopback, Port: 50051}})
	if got := callerOf(ctx).Name; got != "::1" {
		t.Errorf("%q asks, want an address without its port", got)
	}
}

// A new command without hooks defined panics here rather than in a call.
func TestPluginsKnowEveryCommand(t *testing.T) {
	operations := (&logpb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("operation").Fields()
	for i := range operations.Len() {
		c := &logpb.Command{}
		m := c.ProtoReflect()
		m.Set(operations.Get(i), m.NewField(operations.Get(i)))
		if u := c.GetUpdateNode(); u != nil {
			u.Node = &pb.Node{NodeData: &pb.Node_Agent{}}
		}
		if in := c.GetInstantiate(); in != nil {
			in.VariableBindings = "{}"
		}
		if _, err := hookRecords(c); err != nil {
			t.Errorf("%s: %v", operations.Get(i).Name(), err)
		}
	}
}

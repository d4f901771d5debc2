package recorded

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// FindNode returns the node with an id or, if there is none, the newest response with that call id, or the
// answer of the trace with that id; or nil. A trace without a call is an error.
func FindNode(v graph.View, id string) (*pb.Node, error) {
	r := stored.NewCache(v)
	n := r.Node(id)
	if n == nil {
		for at, err := range v.Lookup(0, CallKey(id, 0)) {
			n = r.NodeAt(at)
			if !r.OK(err) || n != nil {
				break
			}
		}
	}
	for _, traceID := range slices.Compact([]string{id, strings.ToLower(id)}) {
		if n == nil && r.Err == nil {
			n, r.Err = Trace{v, traceID}.requireAnswer()
		}
	}
	return n, r.Err
}

// FindResponse is FindNode for a response. It returns an error if there is none.
func FindResponse(v graph.View, id string) (*pb.Node, error) {
	n, err := FindNode(v, id)
	switch {
	case err != nil:
		return nil, err
	case n == nil:
		return nil, stored.NotFound("response", "Response", id)
	case n.GetResponse() == nil:
		return nil, graph.Invalidf("response_id", "%s is %v, not a response", id, n.Type)
	}
	return n, nil
}

// ResponsesOf returns the responses of all choices of the call with a response id or a call id.
func ResponsesOf(v graph.View, id string) (all []*pb.Node, err error) {
	n, err := stored.In(v)(id)
	if n == nil && err == nil {
		n, err = ResponseOfCall(v, id)
	}
	for n.GetResponse() != nil && len(all) < MaxOutputs {
		if all != nil && n.SessionId != all[0].SessionId {
			break
		}
		all = append(all, n)
		n, err = stored.First(stored.Lookup(v, CallKey(stored.Call(n).GetCallId(), len(all))))
	}
	return all, err
}

// ResponseOfCall returns the newest response with a call id, or nil.
func ResponseOfCall(v graph.View, callID string) (*pb.Node, error) {
	return stored.First(stored.Lookup(v, CallKey(callID, 0)))
}

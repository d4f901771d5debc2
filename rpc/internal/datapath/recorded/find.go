package recorded

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// FindNode returns the node with an id or, if there is none, the [ResponseOfCall] with that id, or the
// answer of the trace with that id; or nil. A trace without a call is an error.
func FindNode(v graph.View, id string) (*pb.Node, error) {
	r := stored.NewCache(v)
	n := r.Node(id)
	if n == nil && r.Err == nil {
		n, r.Err = ResponseOfCall(v, id)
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
		n, err = stored.First(stored.Lookup(v, CallKey(id, 0)))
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

// ResponseOfCall returns the newest response with a call id, or nil. An id that [AnswersWithID] finds twice is an error.
func ResponseOfCall(v graph.View, callID string) (*pb.Node, error) {
	answers, err := AnswersWithID(v, callID)
	if err != nil || len(answers) == 0 {
		return nil, err
	}
	if len(answers) == 1 {
		return answers[0], nil
	}
	var ids []string
	for _, n := range answers {
		ids = append(ids, n.Id)
	}
	return nil, graph.Invalidf("call_id", "%.200q is the id of answers in several imported chats; use the id of a response, such as %s",
		callID, strings.Join(ids, " or "))
}

// maxAnswersWithID bounds the responses that AnswersWithID reads.
const maxAnswersWithID = 5

// AnswersWithID returns the newest response with a call id, and the first few of other conversations that have that id too.
// Unrelated files use the same ids, such as "m2". Only a chat's file chooses ids, so live calls with one id are one call.
func AnswersWithID(v graph.View, callID string) (answers []*pb.Node, err error) {
	read := 0
	for n, err := range stored.Lookup(v, CallKey(callID, 0)) {
		if err != nil {
			return nil, err
		}
		isVersionOf := func(newer *pb.Node) bool {
			return newer.SessionId == n.SessionId || !IsFromChat(newer) && !IsFromChat(n.Node)
		}
		if !slices.ContainsFunc(answers, isVersionOf) {
			answers = append(answers, n.Node)
		}
		read++
		if read == maxAnswersWithID {
			break
		}
	}
	return answers, nil
}

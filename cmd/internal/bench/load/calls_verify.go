package load

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/traffic"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const callsPerSession = traffic.TurnsPerSession * traffic.CallsPerTurn

// A callVerifier generates a client's sessions again. It lists the calls of each, and compares their contexts.
type callVerifier struct {
	queue turnQueue
	total int // acknowledged calls
	// listed are the calls of the current session that are still to be compared, oldest first.
	listed []string
}

func (v *callVerifier) next(b []byte) (method, []byte) {
	if len(v.listed) > 0 {
		return methodGetContext, appendRequest(b, &pb.GetContextRequest{ResponseId: v.listed[0]})
	}
	turn, _ := v.queue.nextCall()
	return methodListCalls, appendRequest(b, &pb.ListCallsRequest{SessionKey: turn.Session})
}

func (v *callVerifier) took(data []byte) error {
	if len(v.listed) > 0 {
		return v.compareContext(data)
	}
	var reply pb.ListCallsResponse
	if err := proto.Unmarshal(data, &reply); err != nil {
		return err
	}
	// The last session may also have calls of an export that was refused half way.
	want := min(callsPerSession, v.total-v.queue.done)
	if got := len(reply.Calls); got < want || got > callsPerSession {
		turn, _ := v.queue.nextCall()
		return fmt.Errorf("%s has %d calls, but %d were acknowledged", turn.Session, got, want)
	}
	for _, call := range slices.Backward(reply.Calls) {
		v.listed = append(v.listed, call.ResponseId)
	}
	return nil
}

func (v *callVerifier) compareContext(data []byte) error {
	var reply pb.GetContextResponse
	if err := proto.Unmarshal(data, &reply); err != nil {
		return err
	}
	var contents []string
	for _, message := range append(reply.Messages, reply.Output) {
		contents = append(contents, message.GetFields()["content"].GetStringValue())
	}
	turn, call := v.queue.nextCall()
	if !slices.Equal(contents, turn.Contents(call)) {
		return fmt.Errorf("the messages of call %s differ from those that were sent", v.listed[0])
	}
	v.listed = v.listed[1:]
	v.queue.advance(1)
	return nil
}

func (v *callVerifier) operations() int64 { return 1 }

func (v *callVerifier) more() bool { return v.queue.done < v.total }

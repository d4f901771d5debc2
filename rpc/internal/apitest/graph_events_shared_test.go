package apitest

import (
	"bufio"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestEachInterfaceGetsASharedEventInItsOwnFormat(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	session := w.session().Id
	all, _ := w.events(&pb.StreamEventsRequest{})
	ofSession := must[grpc.ServerStreamingClient[pb.SessionEvent]](t)(w.SubscribeToSession(w.ctx(), &pb.SubscribeRequest{SessionId: session}))
	if _, err := ofSession.Header(); err != nil {
		t.Fatal(err)
	}
	paths := []string{"/v1/events", "/v1/sessions/" + session + "/events", "/v1/events"}
	var lines, sse []*bufio.Reader
	for i, path := range paths {
		lines = append(lines, bufio.NewReader(w.open("GET "+path, nil).Body))
		sse = append(sse, bufio.NewReader(w.open("GET "+path, nil, "Accept", "text/event-stream").Body))
		nextEvent(t, sse[i]) // the cursor
	}
	w.prompt(session, "x")
	for _, e := range take(t, all, 2) {
		inSession := &pb.SessionEvent{Event: e, SessionId: session}
		if got := must[*pb.SessionEvent](t)(ofSession.Recv()); !proto.Equal(got, inSession) {
			t.Errorf("SubscribeToSession sends %v, want %v", got, inSession)
		}
		for i, want := range []proto.Message{e, inSession, e} {
			fields := nextEvent(t, sse[i])
			for _, text := range []string{fields["data"], must[string](t)(lines[i].ReadString('\n'))} {
				got := want.ProtoReflect().New().Interface()
				if err := protojson.Unmarshal([]byte(text), got); err != nil || !proto.Equal(got, want) || fields["id"] != e.Id {
					t.Errorf("%s sends %q with id %q, want %v: %v", paths[i], text, fields["id"], want, err)
				}
			}
		}
	}
}

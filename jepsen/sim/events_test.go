package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// changeRecords causes opt-in events, among them the later expiry of a memory. It returns the type and subject of each,
// the expiry last, and a memory that is left.
func (c *distantCluster) changeRecords(ctx context.Context, node int, name string) (events []string, left string) {
	memories := graphgrpc.NewMemoryServiceClient(c.conns[node])
	put := func(req *pb.PutMemoryRequest) string {
		req.Namespace = []string{name}
		m, err := memories.Put(ctx, req)
		c.check(err)
		return m.Id
	}
	old := put(&pb.PutMemoryRequest{Text: "Lives in Oslo"})
	corrected := put(&pb.PutMemoryRequest{Text: "Lives in Bergen", Supersedes: old})
	_, err := memories.Delete(ctx, &pb.MemoryRef{Id: old})
	c.check(err)
	expiring := put(&pb.PutMemoryRequest{Text: "Is away", TtlSeconds: 1})
	session, err := graphgrpc.NewMemoryGraphServiceClient(c.conns[node]).CreateSession(ctx, &pb.CreateSessionRequest{})
	c.check(err)
	scores := graphgrpc.NewScoreServiceClient(c.conns[node])
	_, err = scores.Put(ctx, &pb.Score{Id: name, Name: "good", Value: structpb.NewBoolValue(true), SessionId: session.Id})
	c.check(err)
	_, err = scores.Delete(ctx, &pb.ScoreRequest{Id: name})
	c.check(err)
	_, err = graphgrpc.NewPromptServiceClient(c.conns[node]).CreatePrompt(ctx, &pb.Prompt{Name: name, Text: "Hi", Labels: []string{"live"}})
	c.check(err)
	return []string{
		"MEMORY_PUT " + old, "MEMORY_CORRECTED " + corrected, "MEMORY_DELETED " + old, "MEMORY_PUT " + expiring,
		"SCORE_PUT " + name, "SCORE_DELETED " + name, "LABEL_MOVED " + name, "MEMORY_EXPIRED " + expiring,
	}, corrected
}

// forget writes a memory of the default tenant as an extraction does for a request to forget.
func (c *distantCluster) forget(node int, id string) {
	n, err := graphgrpc.NewMemoryGraphServiceClient(c.conns[node]).GetNode(c.t.Context(), &pb.GetNodeRequest{NodeId: id})
	c.check(err)
	n.Recording.Memory.SupersededBy = id
	n.Recording.Memory.Version = 0
	records := &logpb.WriteRecords{Writes: []*logpb.RecordWrite{{Operation: &logpb.RecordWrite_Replace{Replace: n}}}}
	command, err := fsm.EncodeCommand(&logpb.Command{
		Tenant: uint32(graph.DefaultTenant), RequestId: []byte(id[len(id)-fsm.RequestIDBytes:]), Fingerprint: make([]byte, fsm.RequestIDBytes),
		Operation: &logpb.Command_WriteRecords{WriteRecords: records},
	})
	c.check(err)
	_, err = c.members[node].node().Propose(c.t.Context(), command)
	c.check(err)
}

// receive returns the type and subject of up to most opt-in events that a node sends within 5 s, and advances the request.
func (c *distantCluster) receive(node int, req *pb.StreamEventsRequest, most int) (events []string) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
	defer cancel()
	stream, err := graphgrpc.NewMemoryGraphServiceClient(c.conns[node]).StreamEvents(ctx, req)
	c.check(err)
	for len(events) < most {
		e, err := stream.Recv()
		if err != nil {
			break // the caller finds what is missing
		}
		var payload map[string]any
		c.check(json.Unmarshal([]byte(e.Payload), &payload))
		subject := payload["node_id"]
		for _, key := range []string{"score_id", "prompt_name"} {
			if payload[key] != nil {
				subject = payload[key]
			}
		}
		events = append(events, fmt.Sprint(strings.TrimPrefix(e.Type.String(), "EVENT_TYPE_"), " ", subject))
		req.AfterEventId = e.Id
		req.FromBeginning = false
	}
	return events
}

func TestASubscriberGetsEachOptInEventOnceThroughAKilledLeader(t *testing.T) {
	withDistantCluster(t, func(c *distantCluster) {
		_, err := graphgrpc.NewTenantServiceClient(c.conns[0]).Create(c.t.Context(), &pb.CreateTenantRequest{Name: "other"})
		c.check(err)
		other := metadata.AppendToOutgoingContext(c.t.Context(), "memory-graph-tenant", "other")
		req := &pb.StreamEventsRequest{FromBeginning: true}
		for number := range pb.EventType_name {
			if graph.IsOptIn(pb.EventType(number)) {
				req.EventTypes = append(req.EventTypes, pb.EventType(number))
			}
		}
		var want, expiries []string
		change := func(node int, name string) {
			c.changeRecords(other, node, "other-"+name)
			events, left := c.changeRecords(c.t.Context(), node, name)
			c.forget(node, left)
			last := len(events) - 1
			want = append(append(want, events[:last]...), "MEMORY_FORGOTTEN "+left)
			expiries = append(expiries, events[last])
		}

		change(0, "before")
		got := c.receive(0, req, 3)
		c.members[0].crash(false)
		change(1, "after")
		got = append(got, c.receive(1, req, 9)...)
		pass(time.Minute) // both nodes delete the expired memories
		got = append(got, c.receive(2, req, 100)...)
		if diff := cmp.Diff(append(want, expiries...), got); diff != "" {
			t.Errorf("events (-want +got):\n%s", diff)
		}
	})
}

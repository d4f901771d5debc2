package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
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

// A promptWatcher reads the ids of new prompts, and resumes on the next node when its stream fails.
type promptWatcher struct {
	req *pb.StreamEventsRequest
	mu  sync.Mutex
	ids []string
}

// watch runs until ctx ends. It reads nothing before reads is closed.
func (w *promptWatcher) watch(ctx context.Context, conns []*grpc.ClientConn, node int, reads <-chan struct{}) {
	for ; ctx.Err() == nil; node++ {
		stream, err := graphgrpc.NewMemoryGraphServiceClient(conns[node%len(conns)]).StreamEvents(ctx, w.req)
		<-reads
		for err == nil {
			err = w.receive(stream)
		}
		pass(100 * time.Millisecond)
	}
}

func (w *promptWatcher) receive(stream grpc.ServerStreamingClient[pb.Event]) error {
	e, err := stream.Recv()
	if err != nil {
		return err
	}
	w.req = &pb.StreamEventsRequest{SessionId: w.req.SessionId, EventTypes: w.req.EventTypes, AfterEventId: e.Id}
	var payload struct {
		NodeID string `json:"node_id"`
	}
	err = json.Unmarshal([]byte(e.Payload), &payload)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ids = append(w.ids, payload.NodeID)
	return err
}

func (w *promptWatcher) received() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.ids)
}

// addPrompts returns the ids of new prompts, whose events take 400 bytes each.
func (c *distantCluster) addPrompts(node int, session string, count int) (ids []string) {
	req := &pb.BatchCreateNodesRequest{}
	for range count {
		prompt := &pb.PromptNode{SessionId: session, Content: "x", Metadata: &pb.PromptMetadata{Model: strings.Repeat("m", 100)}}
		req.Nodes = append(req.Nodes, &pb.Node{NodeData: &pb.Node_Prompt{Prompt: prompt}})
	}
	reply, err := graphgrpc.NewMemoryGraphServiceClient(c.conns[node]).BatchCreateNodes(c.t.Context(), req)
	c.check(err)
	for _, n := range reply.Nodes {
		ids = append(ids, n.Id)
	}
	return ids
}

func TestSubscribersGetEachEventOnceThroughAKilledLeaderBesideAStalledOne(t *testing.T) {
	withDistantCluster(t, func(c *distantCluster) {
		// A static window, so that the server cannot send the stalled subscriber more than 64 KiB.
		l := &load{process: c.network.boot("subscribers")}
		var conns []*grpc.ClientConn
		for _, m := range c.members {
			conn, err := l.dial(m.apiAddress(), grpc.WithStaticStreamWindowSize(64<<10))
			c.check(err)
			defer conn.Close()
			conns = append(conns, conn)
		}
		var sessions [2]string
		for i := range sessions {
			s, err := graphgrpc.NewMemoryGraphServiceClient(c.conns[0]).CreateSession(c.t.Context(), &pb.CreateSessionRequest{})
			c.check(err)
			sessions[i] = s.Id
		}
		var watching sync.WaitGroup
		defer watching.Wait()
		ctx, cancel := context.WithCancel(c.t.Context())
		defer cancel()
		start := func(node int, session *string, reads <-chan struct{}) *promptWatcher {
			types := []pb.EventType{pb.EventType_EVENT_TYPE_NODE_CREATED}
			w := &promptWatcher{req: &pb.StreamEventsRequest{SessionId: session, EventTypes: types, FromBeginning: true}}
			watching.Go(func() { w.watch(ctx, conns, node, reads) })
			return w
		}
		atOnce := make(chan struct{})
		close(atOnce)
		later, resume := context.WithCancel(ctx)
		defer resume()
		stalled := start(1, nil, later.Done())
		var ofAll, ofQuiet []*promptWatcher
		for node := range conns {
			ofAll = append(ofAll, start(node, nil, atOnce))
			ofQuiet = append(ofQuiet, start(node, &sessions[1], atOnce))
		}
		pass(time.Second)

		var all, quiet []string
		write := func(node, busy int) {
			all = append(all, c.addPrompts(node, sessions[0], busy)...)
			quiet = append(quiet, c.addPrompts(node, sessions[1], 1)...)
			all = append(all, quiet[len(quiet)-1])
		}
		want := func(name string, ids []string, watchers ...*promptWatcher) {
			for i, w := range watchers {
				if diff := cmp.Diff(ids, w.received()); diff != "" {
					c.t.Errorf("%s, subscriber %d (-want +got):\n%s", name, i, diff)
				}
			}
		}
		write(0, 500)
		c.members[0].crash(false)
		write(1, 3)
		write(2, 3)
		pass(time.Minute)
		want("all sessions", all, ofAll...)
		want("the quiet session", quiet, ofQuiet...)
		resume()
		pass(5 * time.Second)
		want("stalled", all, stalled)
	})
}

package composite

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// events is the workload that makes changes with known events, while watchers follow the events of all workloads.
type events struct {
	mu      sync.Mutex
	session string
	made    int
	// prompts holds some existing prompts.
	prompts []string

	watchers []*watcher
	watching sync.WaitGroup
	unwatch  context.CancelFunc
	// upTo maps each node to the last event that its final reads reached.
	upTo map[string]string
}

const (
	// eventsOfSession is the number of changes after which a session is closed and replaced.
	eventsOfSession = 100
	// maxPrompts is how many prompts are remembered, to be changed and deleted.
	maxPrompts = 16
	// The range of time that a watcher stays at one node.
	shortestStay, longestStay = 300 * time.Millisecond, 4 * time.Second
	// chainBytes is the recorded prefix of each event's hash chain, long enough to show a difference.
	chainBytes = 8
)

func (e *events) open(ctx context.Context, c *client) (err error) {
	e.upTo = map[string]string{}
	strategies := []func(*watcher) check.FeedRequest{
		(*watcher).resumes, (*watcher).resumes, (*watcher).begins, (*watcher).filters,
	}
	for i, how := range strategies {
		sibling := c.sibling("watcher-" + strconv.Itoa(i))
		e.watchers = append(e.watchers, &watcher{client: sibling, events: e, next: how})
	}
	e.session, err = c.session(ctx)
	return err
}

// begin starts the watchers, which run until end is called.
func (e *events) begin(ctx context.Context) {
	if e.unwatch != nil {
		return
	}
	ctx, e.unwatch = context.WithCancel(ctx)
	for _, w := range e.watchers {
		e.watching.Go(func() { w.watch(ctx) })
	}
}

func (e *events) end() {
	if e.unwatch == nil {
		return
	}
	e.unwatch()
	e.watching.Wait()
	e.unwatch = nil
}

func (e *events) step(ctx context.Context, c *client) error {
	e.mu.Lock()
	e.made++
	session := e.session
	full := e.made%eventsOfSession == 0
	prompt := ""
	if n := len(e.prompts); n > 0 {
		prompt = e.prompts[c.random.IntN(n)]
	}
	e.mu.Unlock()
	if full {
		return e.close(ctx, c, session)
	}
	id := c.unique()
	w := call{What: history.What{F: check.FeedWrite}, refusals: []codes.Code{codes.NotFound, codes.FailedPrecondition}}
	made := []string{id}
	switch n := c.random.IntN(100); {
	case n < 20 && prompt != "":
		w.RPC, w.Value = "UpdateNode", eventsOf("NODE_UPDATED", prompt)
		node := &pb.Node{Id: prompt, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: id}}}
		w.do = send(graph.UpdateNode, &pb.UpdateNodeRequest{Node: node})
		made = nil
	case n < 35 && prompt != "":
		w.RPC, w.Value = "DeleteNode", eventsOf("NODE_DELETED", prompt)
		w.do = send(graph.DeleteNode, &pb.DeleteNodeRequest{NodeId: prompt})
		e.forget(prompt)
		made = nil
	case n < 50:
		made = []string{id, id + "b", id + "c"}
		request := &pb.BatchCreateNodesRequest{}
		for _, id := range made {
			request.Nodes = append(request.Nodes, promptNode(id, session))
		}
		w.RPC, w.Value = "BatchCreateNodes", eventsOf("NODE_CREATED", made...)
		w.do = func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			reply, err := g.BatchCreateNodes(ctx, request, o...)
			return created(made, reply.GetNodes()...), err
		}
	default:
		w.RPC, w.Value = "CreateNode", eventsOf("NODE_CREATED", id)
		w.do = func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			node, err := g.CreateNode(ctx, &pb.CreateNodeRequest{Node: promptNode(id, session)}, o...)
			return created(made, node), err
		}
	}
	a, err := c.write(ctx, w)
	if a.Type == history.OK {
		e.mu.Lock()
		e.prompts = append(e.prompts, made...)
		e.prompts = e.prompts[max(0, len(e.prompts)-maxPrompts):]
		e.mu.Unlock()
	}
	return err
}

func (e *events) forget(prompt string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.prompts = slices.DeleteFunc(e.prompts, func(p string) bool { return p == prompt })
}

func eventsOf(kind string, about ...string) []check.FeedEvent {
	var all []check.FeedEvent
	for _, id := range about {
		all = append(all, check.FeedEvent{Type: kind, About: id})
	}
	return all
}

// created returns the expected events of new records, with the revisions from the reply. No other client knows the ids
// before the reply arrives, so none can have changed the records.
func created(ids []string, answer ...*pb.Node) []check.FeedEvent {
	all := eventsOf("NODE_CREATED", ids...)
	for i := range min(len(all), len(answer)) {
		all[i].Made = answer[i].GetRevision()
	}
	return all
}

// close closes a session and replaces it with a new one.
func (e *events) close(ctx context.Context, c *client, session string) error {
	next, err := c.session(ctx)
	if err != nil {
		return err
	}
	e.mu.Lock()
	first := e.session == session
	if first {
		e.session, e.prompts = next, nil
	}
	e.mu.Unlock()
	if !first { // another client has closed it, and closing it again emits no event
		return nil
	}
	_, err = c.write(ctx, call{
		What: history.What{F: check.FeedWrite, Value: eventsOf("SESSION_CLOSED", session), RPC: "CloseSession"},
		do:   send(graph.CloseSession, &pb.CloseSessionRequest{SessionId: session}),
	})
	return err
}

// last creates a record and reads a node's events up to it: all since the previous final read, then those of one type,
// then those of one session.
func (e *events) last(ctx context.Context, c *client, address string) error {
	e.mu.Lock()
	session := e.session
	e.mu.Unlock()
	end := c.unique()
	err := c.must(ctx, "CreateNode", send(graph.CreateNode, &pb.CreateNodeRequest{Node: promptNode(end, session)}))
	if err != nil {
		return err
	}
	since := check.FeedRequest{After: e.upTo[address], FromBeginning: e.upTo[address] == ""}
	ofType := since
	ofType.Types = []string{"NODE_CREATED"}
	for _, asked := range []check.FeedRequest{since, ofType, {Session: session, FromBeginning: true}} {
		e.upTo[address], err = c.followUntil(ctx, address, asked, end)
		if err != nil {
			return err
		}
	}
	return nil
}

// feedWithin is how long a node may take to deliver all of its events.
const feedWithin = 2 * time.Minute

// followUntil follows a node's events up to the one about a record, reconnecting as needed, and returns its id.
func (c *client) followUntil(ctx context.Context, address string, asked check.FeedRequest, about string) (upTo string, err error) {
	ctx, cancel := context.WithTimeout(ctx, feedWithin)
	defer cancel()
	for {
		received, err := c.follow(ctx, address, asked, func(e check.FeedEvent) bool { return e.About == about })
		if n := len(received.Events); n > 0 {
			asked.After, asked.FromBeginning = received.Events[n-1].ID, false
		}
		if err == nil || !isTransient(err) {
			return asked.After, err
		}
		if ended := workload.Pause(ctx, retryDelay); ended != nil {
			return "", fmt.Errorf("the event about %s is not told to who asks for %+v: %w: %w", about, asked, ended, err)
		}
	}
}

// A watcher follows the events, and switches from node to node.
type watcher struct {
	*client
	events *events
	// next returns the request for the next stream.
	next func(*watcher) check.FeedRequest
	// seen is the id of the last event received.
	seen string
}

// resumes continues where the previous stream ended.
func (w *watcher) resumes() check.FeedRequest {
	return check.FeedRequest{After: w.seen, FromBeginning: w.seen == ""}
}

// begins asks for new events only.
func (w *watcher) begins() check.FeedRequest { return check.FeedRequest{} }

// filters asks for the events of one session, or of certain types.
func (w *watcher) filters() check.FeedRequest {
	if w.random.IntN(2) == 0 {
		return check.FeedRequest{Types: []string{"NODE_UPDATED", "SESSION_CLOSED"}}
	}
	w.events.mu.Lock()
	defer w.events.mu.Unlock()
	return check.FeedRequest{Session: w.events.session, FromBeginning: true}
}

func (w *watcher) watch(ctx context.Context) {
	for ctx.Err() == nil {
		stay, cancel := context.WithTimeout(ctx, shortestStay+time.Duration(w.random.Int64N(int64(longestStay-shortestStay))))
		received, err := w.follow(stay, w.node(), w.next(w), func(check.FeedEvent) bool { return false })
		cancel()
		if n := len(received.Events); n > 0 {
			w.seen = received.Events[n-1].ID
		}
		if err != nil && !isTransient(err) {
			w.load.fail(fmt.Errorf("%s: %w", w.name, err))
			return
		}
		_ = workload.Pause(ctx, retryDelay) // do not spin on a node that refuses the stream
	}
}

// follow records one stream from start to end. The events received count, however the stream ends.
func (c *client) follow(ctx context.Context, address string, asked check.FeedRequest, until func(check.FeedEvent) bool) (received check.FeedAnswer, err error) {
	rpc := "StreamEvents"
	if asked.Session != "" && c.random.IntN(2) == 0 { // either RPC can follow a session
		rpc = "SubscribeToSession"
	}
	pending := c.worker.Call(history.What{F: check.FeedStream, Value: asked, Node: address, RPC: rpc})
	opened := false
	defer func() {
		if opened {
			c.load.count(workload.Counts{Events: len(received.Events)})
			pending.Answered(history.Reply{Value: received}, nil)
		} else {
			pending.Answered(history.Reply{}, err)
		}
	}()
	g, err := c.load.config.To(address)
	if err != nil {
		return received, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, next, err := subscribe(ctx, g, rpc, asked)
	if err != nil {
		return received, err
	}
	header, err := stream.Header()
	if err == nil && header.Len() == 0 {
		_, err = next()
	}
	if err == nil {
		received.Opened, err = revisionOf(header)
	}
	if err != nil {
		return received, err
	}
	opened = true
	received.Events = []check.FeedEvent{}
	for {
		e, err := next()
		if err != nil {
			return received, err
		}
		seen, err := parseEvent(e)
		if err != nil {
			return received, err
		}
		received.Events = append(received.Events, seen)
		c.load.noteEventTime(time.Until(e.GetTimestamp().AsTime()))
		if until(seen) {
			return received, nil
		}
	}
}

// subscribe opens a stream.
func subscribe(ctx context.Context, g graph, rpc string, asked check.FeedRequest) (stream grpc.ClientStream, next func() (*pb.Event, error), err error) {
	if rpc == "SubscribeToSession" {
		s, err := g.SubscribeToSession(ctx, &pb.SubscribeRequest{SessionId: asked.Session, AfterEventId: asked.After, FromBeginning: asked.FromBeginning})
		return s, func() (*pb.Event, error) { e, err := s.Recv(); return e.GetEvent(), err }, err
	}
	request := &pb.StreamEventsRequest{AfterEventId: asked.After, FromBeginning: asked.FromBeginning}
	if asked.Session != "" {
		request.SessionId = &asked.Session
	}
	for _, name := range asked.Types {
		request.EventTypes = append(request.EventTypes, pb.EventType(pb.EventType_value[eventPrefix+name]))
	}
	s, err := g.StreamEvents(ctx, request)
	return s, func() (*pb.Event, error) { return s.Recv() }, err
}

const eventPrefix = "EVENT_TYPE_"

func parseEvent(e *pb.Event) (check.FeedEvent, error) {
	payload, err := receive.PayloadOf(e)
	if err != nil {
		return check.FeedEvent{}, err
	}
	return check.FeedEvent{
		ID: e.GetId(), Type: strings.TrimPrefix(e.GetType().String(), eventPrefix), Session: payload.SessionID,
		About: payload.About(),
		Chain: hex.EncodeToString(e.GetChain()[:min(chainBytes, len(e.GetChain()))]),
	}, nil
}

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

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/workload"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// events are changes whose events are known, and watchers that are told the events of everybody.
type events struct {
	mu      sync.Mutex
	session string
	made    int
	// prompts are some that are there.
	prompts []string

	watchers []*watcher
	watching sync.WaitGroup
	unwatch  context.CancelFunc
	// upTo is the last event that the last reads of each node came to.
	upTo map[string]string
}

const (
	// eventsOfSession is after how many changes a session is closed and another one taken.
	eventsOfSession = 100
	// maxPrompts is how many prompts are remembered, to be changed and deleted.
	maxPrompts = 16
	// A watcher stays at a node for a time between these.
	shortestStay, longestStay = 300 * time.Millisecond, 4 * time.Second
	// chainBytes is how much of the hash of all events before is kept of each: enough to differ.
	chainBytes = 8
)

func (e *events) open(ctx context.Context, c *client) (err error) {
	e.upTo = map[string]string{}
	for i, how := range []func(*watcher) check.FeedRequest{(*watcher).resumes, (*watcher).resumes, (*watcher).begins, (*watcher).filters} {
		twin := c.twin("watcher-" + strconv.Itoa(i))
		e.watchers = append(e.watchers, &watcher{client: twin, events: e, next: how})
	}
	e.session, err = c.session(ctx)
	return err
}

// begin lets the watchers watch until end.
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
	session, full, prompt := e.session, e.made%eventsOfSession == 0, ""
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
		w.RPC, w.Value = "UpdateNode", told("NODE_UPDATED", prompt)
		node := &pb.Node{Id: prompt, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: id}}}
		w.do = send(graph.UpdateNode, &pb.UpdateNodeRequest{Node: node})
		made = nil
	case n < 35 && prompt != "":
		w.RPC, w.Value = "DeleteNode", told("NODE_DELETED", prompt)
		w.do = send(graph.DeleteNode, &pb.DeleteNodeRequest{NodeId: prompt})
		e.forget(prompt)
		made = nil
	case n < 50:
		made = []string{id, id + "b", id + "c"}
		request := &pb.BatchCreateNodesRequest{}
		for _, id := range made {
			request.Nodes = append(request.Nodes, promptNode(id, session))
		}
		w.RPC, w.Value = "BatchCreateNodes", told("NODE_CREATED", made...)
		w.do = func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			reply, err := g.BatchCreateNodes(ctx, request, o...)
			return created(made, reply.GetNodes()...), err
		}
	default:
		w.RPC, w.Value = "CreateNode", told("NODE_CREATED", id)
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

func told(kind string, about ...string) []check.FeedEvent {
	var all []check.FeedEvent
	for _, id := range about {
		all = append(all, check.FeedEvent{Type: kind, About: id})
	}
	return all
}

// created are the events of records that were to be made, with the revisions that an answer shows: nobody else knows their ids before it has come.
func created(ids []string, answer ...*pb.Node) []check.FeedEvent {
	all := told("NODE_CREATED", ids...)
	for i := range min(len(all), len(answer)) {
		all[i].Made = answer[i].GetRevision()
	}
	return all
}

// close closes a session and takes another one.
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
	if !first { // another client has closed it meanwhile, and a second time is told to nobody
		return nil
	}
	_, err = c.write(ctx, call{
		What: history.What{F: check.FeedWrite, Value: told("SESSION_CLOSED", session), RPC: "CloseSession"},
		do:   send(graph.CloseSession, &pb.CloseSessionRequest{SessionId: session}),
	})
	return err
}

// last has a node tell all events since the last time, up to one that is made now; then all of one type, and all of one session.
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
		if e.upTo[address], err = c.hear(ctx, address, asked, end); err != nil {
			return err
		}
	}
	return nil
}

// toldWithin is how long a node may take to tell all that it has.
const toldWithin = 2 * time.Minute

// hear follows the events at a node up to one about a record, in as many streams as that takes, and returns the id of that event.
func (c *client) hear(ctx context.Context, address string, asked check.FeedRequest, about string) (upTo string, err error) {
	ctx, cancel := context.WithTimeout(ctx, toldWithin)
	defer cancel()
	for {
		told, err := c.follow(ctx, address, asked, func(e check.FeedEvent) bool { return e.About == about })
		if n := len(told.Events); n > 0 {
			asked.After, asked.FromBeginning = told.Events[n-1].ID, false
		}
		if err == nil || !absent(err) {
			return asked.After, err
		}
		if ended := workload.Pause(ctx, again); ended != nil {
			return "", fmt.Errorf("the event about %s is not told to who asks for %+v: %w: %w", about, asked, ended, err)
		}
	}
}

// watcher follows the events at one node after the other.
type watcher struct {
	*client
	events *events
	// next says what the next stream asks for.
	next func(*watcher) check.FeedRequest
	// seen is the last event that it was told.
	seen string
}

// resumes goes on where the stream before ended.
func (w *watcher) resumes() check.FeedRequest {
	return check.FeedRequest{After: w.seen, FromBeginning: w.seen == ""}
}

// begins asks for what comes.
func (w *watcher) begins() check.FeedRequest { return check.FeedRequest{} }

// filters asks for what happens in one session, or for what is of some types.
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
		told, err := w.follow(stay, w.node(), w.next(w), func(check.FeedEvent) bool { return false })
		cancel()
		if n := len(told.Events); n > 0 {
			w.seen = told.Events[n-1].ID
		}
		if err != nil && !absent(err) {
			w.load.fail(fmt.Errorf("%s: %w", w.name, err))
			return
		}
		_ = workload.Pause(ctx, again) // a node that has no stream for it is not asked all the time
	}
}

// follow records one stream, from its beginning to its end. What it was told counts however it ended.
func (c *client) follow(ctx context.Context, address string, asked check.FeedRequest, until func(check.FeedEvent) bool) (told check.FeedAnswer, err error) {
	rpc := "StreamEvents"
	if asked.Session != "" && c.random.IntN(2) == 0 { // there are two calls for these
		rpc = "SubscribeToSession"
	}
	pending := c.worker.Call(history.What{F: check.FeedStream, Value: asked, Node: address, RPC: rpc})
	opened := false
	defer func() {
		if opened {
			c.load.count(workload.Counts{Events: len(told.Events)})
			pending.Answered(history.Reply{Value: told}, nil)
		} else {
			pending.Answered(history.Reply{}, err)
		}
	}()
	g, err := c.load.config.To(address)
	if err != nil {
		return told, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, next, err := subscribe(ctx, g, rpc, asked)
	if err != nil {
		return told, err
	}
	header, err := stream.Header()
	if err == nil && header.Len() == 0 {
		_, err = next()
	}
	if err == nil {
		told.Opened, err = revisionOf(header)
	}
	if err != nil {
		return told, err
	}
	opened, told.Events = true, []check.FeedEvent{}
	for {
		e, err := next()
		if err != nil {
			return told, err
		}
		seen, err := parseEvent(e)
		if err != nil {
			return told, err
		}
		told.Events = append(told.Events, seen)
		c.load.date(time.Until(e.GetTimestamp().AsTime()))
		if until(seen) {
			return told, nil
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

package composite

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// branches is how many conversations race to create the session of a key, and then grow in it side by side.
	branches = 3
	// stepsOfKey is the number of steps after which a new key is used.
	stepsOfKey = 6
	// recentCalls is the number of newest calls from which a step picks one to read.
	recentCalls = 8
	// maxLarge bounds the large texts under load: each stays in every export, snapshot and purge of a long cell.
	maxLarge = 2
)

// modelCalls records conversations with RecordCall or OTLP, each branch through a sibling client, and reads them back.
// A conversation continues regardless of a call's outcome, so calls also arrive late or never.
type modelCalls struct {
	// variant is empty for RecordCall, and check.SpanPrefix for OTLP, which sends no large texts.
	variant string
	// sent counts the calls of each session key.
	sent map[string]int
	// prefix begins the session keys of this load.
	prefix   string
	steps    int
	branches []*conversation
	// ids lists the ids of all calls.
	ids []string
	// large counts the large texts under load, and largeAt is when the last one was sent.
	large   int
	largeAt time.Time
}

// open sends a large text with RecordCall before any fault. It returns errNotOffered if the cluster lacks the calls.
func (m *modelCalls) open(ctx context.Context, c *client) error {
	m.prefix = c.name + "."
	m.largeAt = time.Now()
	m.sent = map[string]int{}
	err := c.probe(ctx, recordCall(plainCall("probe-"+c.unique())))
	if err == nil && m.variant == check.SpanPrefix { // spans require the same feature level as scores
		return new(scores).probe(ctx, c)
	}
	if err != nil {
		return err
	}
	w, err := m.next(c, newConversation(c.unique()), true)
	if err != nil {
		return err
	}
	_, err = c.write(ctx, w)
	return err
}

// probe sends a change until it is decided. It returns errNotOffered if the cluster lacks the call.
func (c *client) probe(ctx context.Context, change over) error {
	err := c.until(ctx, call{What: history.What{RPC: "probe", Request: c.unique()}, over: change})
	if status.Code(err) == codes.Unimplemented || strings.HasPrefix(history.Describe(err), "FAILED_PRECONDITION FEATURE_LEVEL") {
		return errNotOffered
	}
	return err
}

// plainCall returns a call without labels, in a session of its own.
func plainCall(id string) *pb.RecordCallRequest {
	return &pb.RecordCallRequest{
		SessionKey: id, CallId: id, Input: structpb.NewStringValue("question"), Output: structpb.NewStringValue("answer"),
	}
}

// next returns the next call of a conversation.
func (m *modelCalls) next(c *client, v *conversation, large bool) (call, error) {
	request, sent, err := v.next(c, large)
	if err != nil {
		return call{}, err
	}
	m.ids = append(m.ids, sent.Call)
	sent.Tokens = 1 << m.sent[v.key]
	m.sent[v.key]++
	if m.variant == check.SpanPrefix {
		return exportSpans(request, sent), nil
	}
	request.Usage, err = structpb.NewStruct(map[string]any{"prompt_tokens": sent.Tokens})
	return call{What: history.What{F: check.CallRecord, RPC: "RecordCall", Value: sent}, over: recordCall(request)}, err
}

func (m *modelCalls) step(ctx context.Context, c *client) error {
	writes, err := m.plan(c)
	if err != nil {
		return err
	}
	if err := c.writeAtOnce(ctx, writes); err != nil {
		return err
	}
	if c.random.IntN(3) == 0 { // a retry under a new idempotency key, which only its call id makes harmless
		if _, err := c.write(ctx, writes[0]); err != nil {
			return err
		}
	}
	recent := m.ids[max(0, len(m.ids)-recentCalls):]
	_, err = c.read(ctx, m.getContext(recent[c.random.IntN(len(recent))], ""))
	if err == nil && len(m.branches) > 0 {
		_, err = c.read(ctx, m.usage(m.branches[0].key, ""))
	}
	return err
}

// plan returns the calls that a step sends at once: the first of each branch of a new key, or the next of two branches.
// Sometimes one of them is sent twice.
func (m *modelCalls) plan(c *client) ([]call, error) {
	every := c.load.config.LargeEvery
	largeAllowed := every > 0 && m.variant == "" && m.large < maxLarge
	if largeAllowed && time.Since(m.largeAt) >= every {
		m.large++
		m.largeAt = time.Now()
		w, err := m.next(c, newConversation(c.unique()), true)
		return []call{w}, err
	}
	active := c.random.Perm(branches)
	m.steps++
	if m.steps%stepsOfKey == 1 {
		key := c.unique()
		m.branches = nil
		for range branches {
			m.branches = append(m.branches, newConversation(key))
		}
	} else {
		active = active[:2]
	}
	var writes []call
	for _, i := range active {
		w, err := m.next(c, m.branches[i], false)
		if err != nil {
			return nil, err
		}
		writes = append(writes, w)
	}
	if c.random.IntN(3) == 0 {
		writes = append(writes, writes[0])
	}
	return writes, nil
}

// last reads the context of every call and the usage of every key from a node, and counts what the node stores.
func (m *modelCalls) last(ctx context.Context, c *client, address string) error {
	ids := make(chan string, len(m.ids))
	errs := make([]error, branches)
	for _, id := range m.ids {
		ids <- id
	}
	close(ids)
	var readers sync.WaitGroup
	for i := range errs { // concurrent reads share a read index
		reader := c.sibling(c.name)
		readers.Go(func() {
			for id := range ids {
				q := m.getContext(id, address)
				q.within = exportWithin
				errs[i] = reader.ask(ctx, q)
				if errs[i] != nil {
					return
				}
			}
		})
	}
	readers.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(m.sent)) {
		if err := c.ask(ctx, m.usage(key, address)); err != nil {
			return err
		}
	}
	scan := history.What{F: m.variant + check.CallScan, Node: address, RPC: "Export"}
	return c.ask(ctx, call{What: scan, within: exportWithin, over: m.scan})
}

func recordCall(request *pb.RecordCallRequest) over {
	return func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
		reply, err := graphgrpc.NewCallServiceClient(conn).RecordCall(ctx, request, o...)
		return check.CallValue{Call: request.GetCallId(), Session: reply.GetSessionId(), Response: reply.GetResponseId()}, err
	}
}

// exportSpans returns a model call as an OTLP export, whose parent span is labelled.
func exportSpans(recorded *pb.RecordCallRequest, sent check.CallValue) call {
	spans := rawcall.Spans(recorded, sent.Tokens)
	sent.Labels = append(sent.Labels, spans[1].Name)
	return call{
		What: history.What{F: check.SpanPrefix + check.CallRecord, RPC: check.SpanExport, Value: sent},
		over: func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			return check.CallValue{Call: sent.Call}, rawcall.Export(ctx, conn, spans, o...)
		},
	}
}

func (m *modelCalls) getContext(id, address string) call {
	return call{
		What:     history.What{F: m.variant + check.CallContext, Node: address, RPC: "GetContext", Value: check.CallValue{Call: id}},
		refusals: []codes.Code{codes.NotFound},
		over: func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			reply, err := graphgrpc.NewCallServiceClient(conn).GetContext(ctx, &pb.GetContextRequest{ResponseId: id}, o...)
			got := check.CallValue{Call: id, Session: reply.GetSessionId(), Response: reply.GetResponseId()}
			if err != nil {
				return got, err
			}
			for _, message := range append(reply.GetMessages(), reply.GetOutput()) {
				got.Messages = append(got.Messages, digestOf(message.AsMap()))
			}
			return got, nil
		},
	}
}

func (m *modelCalls) usage(key, address string) call {
	return call{
		What: history.What{F: m.variant + check.CallUsage, Node: address, RPC: "Usage", Value: check.CallTotals{Key: key}},
		over: func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			total, err := usageOf(ctx, conn, key, o)
			return check.CallTotals{Key: key, Calls: int(total.GetCalls()), Tokens: uint64(total.GetPromptTokens())}, err
		},
	}
}

func usageOf(ctx context.Context, conn grpc.ClientConnInterface, key string, o []grpc.CallOption) (*pb.UsageRow, error) {
	request := &pb.UsageRequest{Metadata: map[string]string{"session_key": key}}
	reply, err := graphgrpc.NewUsageServiceClient(conn).Usage(ctx, request, o...)
	return reply.GetTotal(), err
}

// scan counts this workload's sessions by key and its nodes by label, in an export, which includes hidden nodes.
func (m *modelCalls) scan(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
	store := check.CallStore{Sessions: map[string][]string{}, Nodes: map[string]int{}}
	stream, err := graphgrpc.NewGraphTransferServiceClient(conn).Export(ctx, &pb.ExportRequest{}, o...)
	err = receive.Each(stream, err, func(part *pb.ExportResponse) {
		for _, n := range part.GetNodes() {
			m.count(n, store)
		}
	})
	if err != nil {
		return nil, err
	}
	return store, nil
}

func (m *modelCalls) count(n *pb.Node, store check.CallStore) {
	if key := n.GetSession().GetMetadata()["session_key"]; strings.HasPrefix(key, m.prefix) {
		store.Sessions[key] = append(store.Sessions[key], n.GetId())
	}
	text := n.GetPrompt().GetContent() + n.GetResponse().GetContent() + n.GetToolInvocation().GetParameters()
	if n.GetType() == pb.NodeType_NODE_TYPE_MESSAGE {
		text = n.GetRecording().GetText()
	}
	if text == "" {
		text = n.GetRecording().GetSpan().GetName()
	}
	if label := labelOf(text); strings.Contains(label, m.prefix) {
		store.Nodes[label]++
	}
}

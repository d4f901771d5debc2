package conformance

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func idempotencyCases() []Case {
	return []Case{
		{Name: "a_retry_of_any_write_takes_effect_once", Section: "idempotency", Run: retriesOnce,
			Calls: []string{createSession, createNode, batchCreateNodes, updateNode, addPrompt, addResponse, addToolInvocation,
				createTemplate, instantiate, createEdge, deleteEdge, deleteNode, closeSession, deleteSession}},
		{Name: "a_key_with_another_request_is_refused", Section: "idempotency", Run: keyReused,
			Calls: []string{createSession, addPrompt, addResponse, batchCreateNodes, deleteNode}},
		{Name: "a_retry_answers_with_the_record_as_it_now_is", Section: "idempotency", Run: retryAfterChange,
			Calls: []string{addPrompt, updateNode, createSession, closeSession}},
		{Name: "a_retry_whose_result_is_deleted_says_so", Section: "idempotency", Run: retryAfterDeletion,
			Calls: []string{addPrompt, createSession, createEdge, deleteNode, deleteSession, deleteEdge}},
		{Name: "refusals_are_remembered", Section: "idempotency", Run: refusalsRemembered, Calls: []string{addResponse, createNode}},
		{Name: "concurrent_duplicates_take_effect_once", Section: "idempotency", Run: concurrentDuplicates,
			Calls: []string{addPrompt, instantiate, createSession}},
		{Name: "keys_of_different_calls_do_not_meet", Section: "idempotency", Run: keysPerMethod, Calls: []string{createSession, addPrompt}},
		{Name: "idempotency_keys_survive_a_restart_and_a_crash", Section: "idempotency", Durable: true, Run: keysSurvive,
			Calls: []string{createSession, addPrompt, addResponse, batchCreateNodes, deleteNode}},
	}
}

// write is a mutating call that can be resent.
type write struct {
	name string
	send func(context.Context, graphgrpc.MemoryGraphServiceClient) (proto.Message, error)
}

type graphClient = graphgrpc.MemoryGraphServiceClient

// writeOf returns the write that sends request with a method of the client.
func writeOf[Q any, A proto.Message](
	name string, method func(graphClient, context.Context, Q, ...grpc.CallOption) (A, error), request Q,
) write {
	send := func(ctx context.Context, g graphClient) (proto.Message, error) { return method(g, ctx, request) }
	return write{name, send}
}

// writes returns one call of each mutating method, each on its own records.
func (e *Env) writes(t *testing.T) []write {
	t.Helper()
	made := e.talk(t, 2)
	session := made.session.GetId()
	toDelete := e.session(t).GetId()
	closing := e.session(t).GetId()
	agent, victim := e.agent(t, "a").GetId(), e.agent(t, "v").GetId()
	edge := e.edge(t, graphpb.EdgeType_EDGE_TYPE_REFERENCES, agent, session).GetId()
	template := e.template(t, &graphpb.TemplateNode{Name: "n", TemplateText: "hi"}).GetId()
	return append(creations(made, template, agent), []write{
		writeOf("UpdateNode", graphClient.UpdateNode, &graphpb.UpdateNodeRequest{Node: agentNode(agent, "renamed")}),
		writeOf("DeleteEdge", graphClient.DeleteEdge, &graphpb.DeleteEdgeRequest{EdgeId: edge}),
		writeOf("DeleteNode", graphClient.DeleteNode, &graphpb.DeleteNodeRequest{NodeId: victim}),
		writeOf("CloseSession", graphClient.CloseSession, &graphpb.CloseSessionRequest{SessionId: closing}),
		writeOf("DeleteSession", graphClient.DeleteSession, &graphpb.DeleteSessionRequest{SessionId: toDelete}),
	}...)
}

func creations(made talk, template, agent string) []write {
	session := made.session.GetId()
	prompt := made.prompts[0].GetId()
	response := made.responses[0].GetId()
	return []write{
		writeOf("CreateSession", graphClient.CreateSession,
			&graphpb.CreateSessionRequest{Metadata: map[string]string{"a": "b", "c": "d"}}),
		writeOf("CreateNode", graphClient.CreateNode, &graphpb.CreateNodeRequest{Node: promptNode("", session, "made by CreateNode")}),
		writeOf("BatchCreateNodes", graphClient.BatchCreateNodes, &graphpb.BatchCreateNodesRequest{Nodes: []*graphpb.Node{
			agentNode("", "x"), promptNode("", session, "made in a batch"),
		}}),
		writeOf("AddPrompt", graphClient.AddPrompt, &graphpb.AddPromptRequest{SessionId: session, Content: "again"}),
		writeOf("AddResponse", graphClient.AddResponse, &graphpb.AddResponseRequest{PromptId: prompt, TokenUsage: usage()}),
		writeOf("AddToolInvocation", graphClient.AddToolInvocation, &graphpb.AddToolInvocationRequest{
			ToolInvocation: &graphpb.ToolInvocationNode{ResponseId: response, ToolName: "x"},
		}),
		writeOf("CreateTemplate", graphClient.CreateTemplate, &graphpb.CreateTemplateRequest{
			Template: &graphpb.TemplateNode{Name: "n", TemplateText: "t"},
		}),
		writeOf("InstantiateTemplate", graphClient.InstantiateTemplate,
			&graphpb.InstantiateTemplateRequest{TemplateId: template, SessionId: session}),
		writeOf("CreateEdge", graphClient.CreateEdge, &graphpb.CreateEdgeRequest{Edge: &graphpb.Edge{
			Type: handledBy, FromNodeId: prompt, ToNodeId: agent,
		}}),
	}
}

func retriesOnce(t *testing.T, e *Env) {
	own := e.own(t)
	all := own.writes(t)
	for _, w := range all {
		ctx := keyed(t.Context(), unique("key"))
		first, err := w.send(ctx, own.Graph)
		if err != nil {
			t.Errorf("%s with a key: %v", w.name, err)
			continue
		}
		before, feed := own.metrics(t), own.lastEvent(t)
		for range 2 {
			again, err := w.send(ctx, own.Graph)
			if err != nil {
				t.Errorf("%s sent again: %v", w.name, err)
				continue
			}
			wantEqual(t, w.name+" sent again", first, again)
		}
		after := own.metrics(t)
		wantEqual(t, w.name+": nodes after retries", before.GetTotalNodes(), after.GetTotalNodes())
		wantEqual(t, w.name+": edges after retries", before.GetTotalEdges(), after.GetTotalEdges())
		wantEqual(t, w.name+": newest event after retries", feed, own.lastEvent(t))
	}
}

func keyReused(t *testing.T, e *Env) {
	made := e.talk(t, 1)
	session, prompt := made.session.GetId(), made.prompts[0].GetId()
	one, two := e.agent(t, "1").GetId(), e.agent(t, "2").GetId()
	// Each pair is one call with two different requests.
	var pairs [5][2]write
	for i, victim := range []string{one, two} {
		text := fmt.Sprint("text ", i)
		agents := []*graphpb.Node{agentNode("", "1"), agentNode("", "2")}[:i+1]
		metadata := []map[string]string{nil, {"a": "b"}}[i]
		response := &graphpb.AddResponseRequest{PromptId: prompt, Content: text, TokenUsage: usage()}
		pairs[0][i] = writeOf("CreateSession", graphClient.CreateSession, &graphpb.CreateSessionRequest{Metadata: metadata})
		pairs[1][i] = writeOf("AddPrompt", graphClient.AddPrompt, &graphpb.AddPromptRequest{SessionId: session, Content: text})
		pairs[2][i] = writeOf("AddResponse", graphClient.AddResponse, response)
		pairs[3][i] = writeOf("BatchCreateNodes", graphClient.BatchCreateNodes, &graphpb.BatchCreateNodesRequest{Nodes: agents})
		pairs[4][i] = writeOf("DeleteNode", graphClient.DeleteNode, &graphpb.DeleteNodeRequest{NodeId: victim})
	}
	for _, pair := range pairs {
		name := pair[0].name
		ctx := keyed(t.Context(), unique("key"))
		if _, err := pair[0].send(ctx, e.Graph); err != nil {
			t.Fatalf("%s with a key: %v", name, err)
		}
		nodes := e.query(t, &graphpb.QueryRequest{SessionId: &session}).GetTotalCount()
		wantReason(t, refusal(pair[1].send(ctx, e.Graph))(t, codes.InvalidArgument), "IDEMPOTENCY_KEY_REUSED")
		wantEqual(t, name+": nodes after the refusal", nodes, e.query(t, &graphpb.QueryRequest{SessionId: &session}).GetTotalCount())
	}
	e.node(t, two)
}

func retryAfterChange(t *testing.T, e *Env) {
	session := e.session(t).GetId()
	ctx := keyed(t.Context(), unique("key"))
	request := &graphpb.AddPromptRequest{SessionId: session, Content: "first words"}
	prompt := must(e.Graph.AddPrompt(ctx, request))(t)
	e.update(t, promptNode(prompt.GetId(), "", "other words"))
	again := must(e.Graph.AddPrompt(ctx, request))(t)
	wantEqual(t, "id", prompt.GetId(), again.GetId())
	wantEqual(t, "content as it now is", "other words", again.GetContent())

	ctx = keyed(t.Context(), unique("key"))
	made := must(e.Graph.CreateSession(ctx, &graphpb.CreateSessionRequest{}))(t)
	closed := e.closeSession(t, made.GetId())
	wantEqual(t, "session as it now is", closed, must(e.Graph.CreateSession(ctx, &graphpb.CreateSessionRequest{}))(t))
}

func retryAfterDeletion(t *testing.T, e *Env) {
	session := e.session(t).GetId()
	ctx := keyed(t.Context(), unique("key"))
	request := &graphpb.AddPromptRequest{SessionId: session, Content: "x"}
	prompt := must(e.Graph.AddPrompt(ctx, request))(t)
	e.deleteNode(t, prompt.GetId())
	wantReason(t, refusal(e.Graph.AddPrompt(ctx, request))(t, codes.NotFound), "RESULT_SINCE_DELETED")

	made := must(e.Graph.CreateSession(ctx, &graphpb.CreateSessionRequest{}))(t)
	e.deleteSession(t, made.GetId())
	wantReason(t, refusal(e.Graph.CreateSession(ctx, &graphpb.CreateSessionRequest{}))(t, codes.NotFound), "RESULT_SINCE_DELETED")

	agent := e.agent(t, "a").GetId()
	link := &graphpb.CreateEdgeRequest{Edge: &graphpb.Edge{
		Type: references, FromNodeId: agent, ToNodeId: session,
	}}
	edge := must(e.Graph.CreateEdge(ctx, link))(t)
	must(e.Graph.DeleteEdge(t.Context(), &graphpb.DeleteEdgeRequest{EdgeId: edge.GetId()}))(t)
	wantReason(t, refusal(e.Graph.CreateEdge(ctx, link))(t, codes.NotFound), "RESULT_SINCE_DELETED")
}

func refusalsRemembered(t *testing.T, e *Env) {
	session := e.session(t).GetId()
	later := unique("later")
	ctx := keyed(t.Context(), unique("key"))
	request := &graphpb.AddResponseRequest{PromptId: later, TokenUsage: usage()}
	first := refusal(e.Graph.AddResponse(ctx, request))(t, codes.NotFound)
	e.create(t, promptNode(later, session, "now it is there"))
	again := refusal(e.Graph.AddResponse(ctx, request))(t, codes.NotFound)
	wantEqual(t, "remembered refusal", first.Proto(), again.Proto())
	must(e.Graph.AddResponse(keyed(t.Context(), unique("key")), request))(t)
}

func concurrentDuplicates(t *testing.T, e *Env) {
	session := e.session(t).GetId()
	template := e.template(t, &graphpb.TemplateNode{Name: "n", TemplateText: "hi"}).GetId()
	prompts := duplicates(t, 16, func(ctx context.Context) (string, error) {
		m, err := e.Graph.AddPrompt(ctx, &graphpb.AddPromptRequest{SessionId: session, Content: "once"})
		return m.GetId(), err
	})
	wantEqual(t, "prompts with one key", 1, len(prompts))
	rendered := duplicates(t, 16, func(ctx context.Context) (string, error) {
		m, err := e.tryInstantiate(ctx, template, session, nil)
		return m.GetId(), err
	})
	wantEqual(t, "instances with one key", 1, len(rendered))
	wantEqual(t, "usage_count", int64(1), e.node(t, template).GetTemplate().GetUsageCount())
	sessions := duplicates(t, 16, func(ctx context.Context) (string, error) {
		m, err := e.Graph.CreateSession(ctx, &graphpb.CreateSessionRequest{})
		return m.GetId(), err
	})
	wantEqual(t, "sessions with one key", 1, len(sessions))
	wantEqual(t, "nodes of the session", int64(3), e.query(t, &graphpb.QueryRequest{SessionId: &session}).GetTotalCount())
}

// duplicates sends one call many times at once under one key and returns the ids that came back.
func duplicates(t *testing.T, times int, send func(context.Context) (string, error)) map[string]bool {
	t.Helper()
	ctx := keyed(t.Context(), unique("key"))
	var mu sync.Mutex
	ids := make(map[string]bool)
	var all sync.WaitGroup
	for range times {
		all.Go(func() {
			id, err := send(ctx)
			if err != nil {
				t.Errorf("duplicate: %v", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			ids[id] = true
		})
	}
	all.Wait()
	return ids
}

func keysPerMethod(t *testing.T, e *Env) {
	ctx := keyed(t.Context(), uuid.NewString())
	session := must(e.Graph.CreateSession(ctx, &graphpb.CreateSessionRequest{}))(t)
	must(e.Graph.AddPrompt(ctx, &graphpb.AddPromptRequest{SessionId: session.GetId(), Content: "same key, other call"}))(t)
}

func keysSurvive(t *testing.T, e *Env) {
	own := e.own(t, compacting...)
	key := unique("key")
	all := own.writes(t)
	replies := make(map[string]proto.Message)
	for _, w := range all {
		reply, err := w.send(keyed(t.Context(), key), own.Graph)
		if err != nil {
			t.Fatalf("%s with a key: %v", w.name, err)
		}
		replies[w.name] = reply
	}
	refusal(own.tryResponse(keyed(t.Context(), "refused"), "later", "", nil))(t, codes.NotFound)
	session := own.session(t).GetId()
	own.create(t, promptNode("later", session, "now it is there"))
	for _, again := range []func(*testing.T){own.restart, own.crash, own.compact} {
		again(t)
		before := own.metrics(t)
		for _, w := range all {
			reply, err := w.send(keyed(t.Context(), key), own.Graph)
			if err != nil {
				t.Errorf("%s sent again: %v", w.name, err)
				continue
			}
			wantEqual(t, w.name+" sent again", replies[w.name], reply)
		}
		refusal(own.tryResponse(keyed(t.Context(), "refused"), "later", "", nil))(t, codes.NotFound)
		wantEqual(t, "nodes after retries", before.GetTotalNodes(), own.metrics(t).GetTotalNodes())
	}
}

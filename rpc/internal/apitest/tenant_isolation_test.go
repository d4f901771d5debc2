package apitest

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/events"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

const victimText = "canary-of-the-victim"

// newTenantAdmin creates a tenant, and returns the key of its admin.
func (r *rig) newTenantAdmin(name string) string {
	r.t.Helper()
	must[*pb.Tenant](r.t)(graphgrpc.NewTenantServiceClient(r.conn).Create(r.withKey(staticKey), &pb.CreateTenantRequest{Name: name}))
	return r.newKey(name, "admin").Key
}

// createEachType creates one record of each type, and returns their ids by the names of the fields that take them.
func (r *rig) createEachType(ctx context.Context, text string) map[string]string {
	t := r.t
	session := must[*pb.Session](t)(r.CreateSession(ctx, &pb.CreateSessionRequest{Metadata: map[string]string{"user": text}}))
	prompt := must[*pb.PromptNode](t)(r.AddPrompt(ctx, &pb.AddPromptRequest{SessionId: session.Id, Content: text}))
	response := must[*pb.ResponseNode](t)(r.AddResponse(ctx, &pb.AddResponseRequest{PromptId: prompt.Id, Content: text, TokenUsage: &pb.TokenUsage{}}))
	tool := must[*pb.ToolInvocationNode](t)(r.AddToolInvocation(ctx,
		&pb.AddToolInvocationRequest{ToolInvocation: &pb.ToolInvocationNode{ResponseId: response.Id, ToolName: text}}))
	template := must[*pb.TemplateNode](t)(r.CreateTemplate(ctx, &pb.CreateTemplateRequest{Template: &pb.TemplateNode{Name: text, TemplateText: text}}))
	agent := must[*pb.Node](t)(r.CreateNode(ctx, &pb.CreateNodeRequest{Node: &pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: text}}}}))
	edge := must[*pb.Edge](t)(r.CreateEdge(ctx,
		&pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: prompt.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY}}))
	remembered := must[*pb.Memory](t)(r.memories().Put(ctx, putAt(text, text)))
	return map[string]string{
		"memory":     remembered.Id,
		"session_id": session.Id, "prompt_id": prompt.Id, "from_node_id": prompt.Id, "response_id": response.Id, "node_id": tool.Id,
		"template_id": template.Id, "to_node_id": agent.Id, "edge_id": edge.Id,
	}
}

// A fieldPath leads from a request to a string field.
type fieldPath []protoreflect.FieldDescriptor

var takesID = regexp.MustCompile(`(^|_)ids?$|^filters$`)

// idFields returns the paths of all fields that take an id, also inside lists and nested messages.
func idFields(m protoreflect.MessageDescriptor, at fieldPath) (paths []fieldPath) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		path := append(slices.Clone(at), f)
		if takesID.MatchString(string(f.Name())) && (f.IsMap() || f.Kind() == protoreflect.StringKind) {
			paths = append(paths, path)
		} else if f.Message() != nil && !f.IsMap() && len(path) < 4 {
			paths = append(paths, idFields(f.Message(), path)...)
		}
	}
	return paths
}

// fill sets the field at path to id. It gives the other fields on the way the caller's own ids and some text, so that
// the request passes validation wherever possible.
func fill(m protoreflect.Message, path fieldPath, id string, own map[string]string) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		name := string(f.Name())
		switch {
		case f.IsList() || f.IsMap():
		case f.Kind() == protoreflect.StringKind && own[name] != "":
			m.Set(f, protoreflect.ValueOfString(own[name]))
		case f.Kind() == protoreflect.StringKind && slices.Contains([]string{"content", "name", "tool_name", "template_text", "reason"}, name):
			m.Set(f, protoreflect.ValueOfString("x"))
		case f.Enum() != nil && f.Enum().Name() == "EdgeType" && m.Descriptor().Name() == "Edge":
			m.Set(f, protoreflect.ValueOfEnum(pb.EdgeType_EDGE_TYPE_REFERENCES.Number()))
		case name == "token_usage":
			m.Mutable(f)
		}
	}
	switch f, value := path[0], protoreflect.ValueOfString(id); {
	case len(path) > 1 && f.IsList():
		fill(m.Mutable(f).List().AppendMutable().Message(), path[1:], id, own)
	case len(path) > 1:
		fill(m.Mutable(f).Message(), path[1:], id, own)
	case f.IsMap():
		m.Mutable(f).Map().Set(protoreflect.ValueOfString("prompt_id").MapKey(), value)
	case f.IsList():
		m.Mutable(f).List().Append(value)
	default:
		m.Set(f, value)
	}
}

var anyUUID = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|key-[0-9a-f]{16}`)

// observe makes a call. shape is its status, the lengths of its lists and its counts; text is all that it returned.
func (r *rig) observe(key, name string, m protoreflect.MethodDescriptor, req proto.Message) (shape, text string) {
	ctx, cancel := context.WithCancel(r.withKey(key))
	defer cancel()
	var replies []proto.Message
	var err error
	if r.server.IsSubscription(name) { // it does not end, and sends its headers once it has accepted the request
		stream := must[grpc.ClientStream](r.t)(r.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, name))
		_ = stream.SendMsg(req)
		if header, _ := stream.Header(); len(header.Get(events.HeaderLastEvent)) == 0 {
			err = stream.RecvMsg(dynamicpb.NewMessage(m.Output()))
		}
	} else {
		replies, err = r.invokeAny(ctx, name, m, req)
	}
	parts := []string{}
	for _, reply := range replies {
		reply.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			if f.IsList() {
				parts = append(parts, fmt.Sprintf("%s=%d", f.Name(), v.List().Len()))
			} else if strings.Contains(string(f.Name()), "count") {
				parts = append(parts, fmt.Sprintf("%s=%v", f.Name(), v))
			}
			return true
		})
	}
	slices.Sort(parts)
	shape = fmt.Sprint(status.Code(err), " ", anyUUID.ReplaceAllString(status.Convert(err).Message(), "ID"), fixture.InfoOf(err).Reason, parts)
	return shape, fmt.Sprint(replies, err)
}

// Two new tenants make the same calls: one with the ids of a third tenant, the other with ids that do not exist. They
// must learn the same, and the third tenant's data must not change.
//
//test:norace
func TestAnotherTenantsIDsLookMissingInEveryField(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t, requireKeys)
	r := a.rig
	victimKey := r.newTenantAdmin("victim")
	victim := r.withKey(victimKey)
	ids := r.createEachType(victim, victimText)
	archived := r.createEachType(victim, victimText)["session_id"]
	must[*pb.SessionArchive](t)(a.Archive(victim, &pb.ArchiveSessionRequest{SessionId: archived}))
	erasure := must[*pb.Erasure](t)(graphgrpc.NewErasureServiceClient(r.conn).Erase(victim,
		&pb.EraseRequest{SessionId: r.createEachType(victim, victimText)["session_id"]}))
	keyID, _ := auth.KeyID(victimKey)
	_, missingKeyID, _ := auth.NewKey()
	missing := map[string]string{keyID: missingKeyID}
	for _, id := range append(slices.Collect(maps.Values(ids)), archived, erasure.ErasureId) {
		missing[id] = uuid.NewString()
	}
	methods := r.servedMethods()
	victimState := func() string {
		var state []any
		for _, name := range []string{
			graphgrpc.GraphTransferService_Export_FullMethodName, graphgrpc.ArchiveService_List_FullMethodName,
			graphgrpc.KeyService_List_FullMethodName, graphgrpc.ErasureService_List_FullMethodName,
		} {
			for _, reply := range must[[]proto.Message](t)(r.invokeAny(r.withKey(victimKey), name, methods[name], dynamicpb.NewMessage(methods[name].Input()))) {
				reply.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
					for i := 0; f.IsList() && i < v.List().Len(); i++ {
						state = append(state, v.List().Get(i).Message().Interface())
					}
					return true
				})
			}
		}
		slices.SortFunc(state, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		return fmt.Sprint(state)
	}
	before, tried := victimState(), 0
	for i, name := range slices.Sorted(maps.Keys(methods)) {
		m := methods[name]
		if role := specifiedRole(name); role == auth.None || role == auth.Operator || !strings.HasPrefix(name, ownServices) {
			continue
		}
		curious, control := r.newTenantAdmin(fmt.Sprint("curious-", i)), r.newTenantAdmin(fmt.Sprint("control-", i))
		curiousIDs, controlIDs := r.createEachType(r.withKey(curious), "own"), r.createEachType(r.withKey(control), "own")
		compare := func(what string, with, without proto.Message) {
			got, text := r.observe(curious, name, m, with)
			want, controlText := r.observe(control, name, m, without)
			if got != want {
				t.Errorf("%s, %s: got %q, but for a missing record %q", name, what, got, want)
			}
			listed := slices.ContainsFunc(anyUUID.FindAllString(controlText, -1), func(id string) bool { return missing[id] != "" })
			if listed || strings.Contains(text+controlText, "victim") {
				t.Errorf("%s, %s shows the victim's data:\n%s\n%s", name, what, text, controlText)
			}
		}
		compare("empty request", dynamicpb.NewMessage(m.Input()), dynamicpb.NewMessage(m.Input()))
		for _, path := range idFields(m.Input(), nil) {
			for _, id := range slices.Sorted(maps.Keys(missing)) {
				with, without := dynamicpb.NewMessage(m.Input()), dynamicpb.NewMessage(m.Input())
				fill(with, path, id, curiousIDs)
				fill(without, path, missing[id], controlIDs)
				compare(string(path[len(path)-1].FullName()), with, without)
				tried++
			}
		}
	}
	if after := victimState(); after != before || !strings.Contains(before, victimText) || tried < 500 {
		t.Errorf("after %d requests, the victim's data is\n%s\nand it was\n%s", tried, after, before)
	}
	// The comparison does notice a record that is visible.
	const get = graphgrpc.MemoryGraphService_GetNode_FullMethodName
	found, text := r.observe(victimKey, get, methods[get], &pb.GetNodeRequest{NodeId: ids["node_id"]})
	if absent, _ := r.observe(victimKey, get, methods[get], &pb.GetNodeRequest{NodeId: uuid.NewString()}); found == absent || !strings.Contains(text, victimText) {
		t.Errorf("the owner sees %q for its record and %q for a missing one", found, absent)
	}
}

func TestAnotherTenantsTokensEventIDsAndIdempotencyKeys(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	victimKey, curiousKey := r.newTenantAdmin("victim"), r.newTenantAdmin("curious")
	victim, curious := r.withKey(victimKey), r.withKey(curiousKey)
	events := must[grpc.ServerStreamingClient[pb.Event]](t)(r.StreamEvents(victim, &pb.StreamEventsRequest{}))
	if _, err := events.Header(); err != nil {
		t.Fatal(err)
	}
	r.createEachType(victim, victimText)
	r.createEachType(victim, victimText)
	firstEvent := must[*pb.Event](t)(events.Recv()).Id
	own := r.createEachType(curious, "own")

	sessions := must[*pb.ListSessionsResponse](t)(r.ListSessions(victim, &pb.ListSessionsRequest{Limit: 1}))
	_, err := r.ListSessions(curious, &pb.ListSessionsRequest{Limit: 1, PageToken: sessions.NextPageToken})
	if fixture.FieldOf(err) != "page_token" {
		t.Errorf("ListSessions with another tenant's token: %v", err)
	}
	nodes := must[*pb.QueryResponse](t)(r.Query(victim, &pb.QueryRequest{Limit: 1}))
	if _, err := r.Query(curious, &pb.QueryRequest{Limit: 1, PageToken: nodes.NextPageToken}); fixture.FieldOf(err) != "page_token" {
		t.Errorf("Query with another tenant's token: %v", err)
	}

	// An event id is a position in the cluster's feed. From there, the caller's first event is its own.
	replay := must[grpc.ServerStreamingClient[pb.Event]](t)(r.StreamEvents(curious, &pb.StreamEventsRequest{AfterEventId: firstEvent}))
	if e := must[*pb.Event](t)(replay.Recv()); !strings.Contains(e.String(), own["session_id"]) {
		t.Errorf("after another tenant's event id: got %v, want the creation of session %s", e, own["session_id"])
	}

	create := func(key, user string) *pb.Session {
		return must[*pb.Session](t)(r.CreateSession(r.withKey(key, keyIdempotency, "shared"),
			&pb.CreateSessionRequest{Metadata: map[string]string{"user": user}}))
	}
	first := create(victimKey, victimText)
	if same, other := create(victimKey, victimText), create(curiousKey, "own"); same.Id != first.Id || other.Id == first.Id {
		t.Errorf("idempotency key: sessions %s, %s on retry, %s in another tenant", first.Id, same.Id, other.Id)
	}
}

func TestBatchWithAnotherTenantsSessionChangesNothing(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	foreign := r.createEachType(r.withKey(r.newTenantAdmin("victim")), victimText)["session_id"]
	ctx := r.withKey(r.newTenantAdmin("curious"))
	own := r.createEachType(ctx, "own")["session_id"]
	count := func() int64 { return must[*pb.QueryResponse](t)(r.Query(ctx, &pb.QueryRequest{})).TotalCount }
	before, batch := count(), &pb.BatchCreateNodesRequest{}
	for _, session := range []string{own, foreign} {
		batch.Nodes = append(batch.Nodes, &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: session, Content: "x"}}})
	}
	if _, err := r.BatchCreateNodes(ctx, batch); fixture.InfoOf(err).Reason != "NOT_FOUND" || count() != before {
		t.Errorf("got %v and %d nodes, want NOT_FOUND and %d", err, count(), before)
	}
}

package apitest

import (
	"context"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// servedMethods returns the descriptor of every method that the server has registered, by full name.
func (r *rig) servedMethods() map[string]protoreflect.MethodDescriptor {
	all := map[string]protoreflect.MethodDescriptor{}
	for name := range r.server.GRPC.GetServiceInfo() {
		service := must[protoreflect.Descriptor](r.t)(protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name)))
		methods := service.(protoreflect.ServiceDescriptor).Methods()
		for i := range methods.Len() {
			all["/"+name+"/"+string(methods.Get(i).Name())] = methods.Get(i)
		}
	}
	return all
}

// invokeAny sends one request to a method of any kind, and returns the replies until the call ends.
func (r *rig) invokeAny(ctx context.Context, name string, m protoreflect.MethodDescriptor, req proto.Message) (replies []proto.Message, err error) {
	stream, err := r.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, name)
	if err != nil {
		return nil, err
	}
	_ = stream.SendMsg(req) // RecvMsg returns the status
	_ = stream.CloseSend()
	for {
		reply := dynamicpb.NewMessage(m.Output())
		if err := stream.RecvMsg(reply); err == io.EOF {
			return replies, nil
		} else if err != nil {
			return replies, err
		}
		replies = append(replies, reply)
	}
}

// specifiedRole restates docs/operate/access.md independently of the role table. What it does not name is for operators.
func specifiedRole(method string) auth.Role {
	for _, rule := range []struct {
		role    auth.Role
		pattern string
	}{
		{auth.None, `grpc\.health\.v1\.Health/.*|MemoryGraphService/Health`},
		{auth.Reader, `MemoryGraphService/(Get|List|BatchGet|Query|Stream|Subscribe).*|ServerReflection/.*|SessionService/Read|KeyService/WhoAmI|CallService/GetContext|TraceService/GetTrace`},
		{auth.Reader, `UsageService/(Usage|Resolve|List.*|Get.*)`},
		{auth.Writer, `DatasetService/(Put|Delete)(Dataset|Item|Run)`},
		{auth.Writer, `DatasetService/AddItems`},
		{auth.Reader, `DatasetService/(Get|List|Compare)(Dataset|Item|Run)s?`},
		{auth.Writer, `MemoryService/(Put|Delete|Batch|Extract)|CheckpointService/(Put|Delete)`},
		{auth.Reader, `MemoryService/(Get|BatchGet|List|ListNamespaces|Recall|CheckRecall)|CheckpointService/(List|GetBlobs)`},
		{auth.Writer, `ScoreService/(Put|Batch|Delete)|PromptService/(Create|Label|Delete)Prompt|TraceService/PutMedia`},
		{auth.Reader, `ScoreService/(Get|List|Sources|ListDefinitions)|PromptService/(Get|List).*|TraceService/(GetMedia|ListMedia|ListSpans|ListTraces)`},
		{auth.Reader, `PromptCacheService/.*|QuarantineService/Check`},
		{auth.Reader, `ProvenanceService/(Provenance|GetSessionGraph)`},
		{auth.Reader, `SearchService/.*`},
		{auth.Writer, `MemoryGraphService/.*|CallService/Record(Calls?|Aside)|(Trace|Logs|Metrics)Service/Export`},
		{auth.Admin, `(GraphTransfer|Archive|Erasure|Key|Quarantine)Service/.*|TenantService/Usage|AuditService/List|UsageService/UpdatePrices`},
		{auth.Reader, `TraceService/GetAliases|SenderService/ListSenders|AlertService/ListAlerts`},
		{auth.Admin, `TraceService/SetAliases|ScoreService/(SetDefinition|DeleteDefinition|FoldLabel|SetRule|ListRules|DeleteRule)`},
	} {
		if regexp.MustCompile(`(` + rule.pattern + `)$`).MatchString(method) {
			return rule.role
		}
	}
	return auth.Operator
}

func TestEveryServiceOfTheAPIIsServed(t *testing.T) {
	t.Parallel()
	served := start(t, requireKeys).server.GRPC.GetServiceInfo()
	protoregistry.GlobalFiles.RangeFilesByPackage("llm.memory.graph.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			if name := string(f.Services().Get(i).FullName()); served[name].Methods == nil {
				t.Errorf("%s is not registered, so the access tests do not try it", name)
			}
		}
		return true
	})
}

func TestEveryCallWithEveryCredential(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	revoked := r.newKey("", "operator")
	must[*pb.ApiKey](t)(r.keys().Revoke(r.withKey(staticKey), &pb.RevokeKeyRequest{Id: revoked.Id}))
	expired := must[*pb.CreateKeyResponse](t)(r.keys().Create(r.withKey(staticKey),
		&pb.CreateKeyRequest{Role: "operator", ExpiresAt: timestamppb.New(r.server.cfg.Clock().Add(time.Hour))}))
	r.log.Set(func() { r.log.Stamp += int64(time.Hour) })
	unknown, _, _ := auth.NewKey()
	valid := map[string]auth.Role{staticKey: auth.Operator}
	for role := auth.Reader; role <= auth.Operator; role++ {
		valid[r.newKey("", role.String()).Key] = role
	}

	// A second server on the same state stops each call where its handler would begin.
	r = startOn(t, r.log, requireKeys)
	reached := status.Error(codes.Aborted, "reached the handler")
	r.server.Intercept("stop", "", func(context.Context, *txn.Call, func() error) error { return reached })
	methods := r.servedMethods()
	if got, want := slices.Sorted(maps.Keys(r.server.Roles)), slices.Sorted(maps.Keys(methods)); !slices.Equal(got, want) {
		t.Errorf("the role table has\n%v\nbut the server has\n%v", got, want)
	}
	for name, m := range methods {
		need := specifiedRole(name)
		expect := func(who string, ctx context.Context, code codes.Code, message string) {
			if need == auth.None {
				code, message = codes.Aborted, "reached the handler"
			}
			_, err := r.invokeAny(ctx, name, m, dynamicpb.NewMessage(m.Input()))
			if st := status.Convert(err); st.Code() != code || !strings.Contains(st.Message(), message) {
				t.Errorf("%s with %s: got %v, want %v %q", name, who, err, code, message)
			}
		}
		expect("no key", r.ctx(), codes.Unauthenticated, "Missing authorization header")
		for who, key := range map[string]string{"a wrong key": "wrong", "an unknown key": unknown, "a revoked key": revoked.Key, "an expired key": expired.Key} {
			expect(who, r.withKey(key), codes.Unauthenticated, "Invalid API key")
		}
		for key, role := range valid {
			if role >= need {
				expect(role.String(), r.withKey(key), codes.Aborted, "reached the handler")
			} else {
				expect(role.String(), r.withKey(key), codes.PermissionDenied, "needs the role "+need.String())
			}
		}
	}
}

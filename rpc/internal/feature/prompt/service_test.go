package prompt

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
)

type fixture struct {
	*testing.T
	*Service
	g *txntest.Graph
}

func newFixture(t *testing.T) fixture {
	g := txntest.New(t)
	return fixture{t, &Service{Graph: g}, g}
}

func (f fixture) create(name, text string, labels ...string) *pb.Prompt {
	f.Helper()
	return txntest.Must(f.CreatePrompt(f.Context(), &pb.Prompt{Name: name, Text: text, Labels: labels}))(f)
}

func (f fixture) want(got any, want string) {
	f.Helper()
	if fmt.Sprint(got) != want {
		f.Errorf("got %v, want %s", got, want)
	}
}

// state lists the versions of the prompt p with their labels, and then the moves.
func (f fixture) state() (lines []string) {
	reply := txntest.Must(f.ListPromptVersions(f.Context(), &pb.ListPromptVersionsRequest{Name: "p"}))(f)
	for _, p := range reply.Versions {
		lines = append(lines, fmt.Sprintf("%d%v", p.Version, p.Labels))
	}
	for _, m := range reply.LabelMoves {
		lines = append(lines, fmt.Sprintf("%s:%d>%d", m.Label, m.FromVersion, m.ToVersion))
	}
	return lines
}

func (f fixture) record(id string, template *pb.CallTemplate) *pb.Node {
	req := &pb.RecordCallRequest{}
	body := fmt.Sprintf(`{"session_key": %q, "call_id": %q, "input": [{"role": "user", "content": "Hi"}], "output": "Hello"}`, id, id)
	if err := protojson.Unmarshal([]byte(body), req); err != nil {
		f.Fatal(err)
	}
	req.Template = template
	recorder := &calls.Service{Graph: f.g, Cache: request.NewCache(1 << 20)}
	return f.node(txntest.Must(recorder.RecordCall(f.Context(), req))(f).ResponseId)
}

func (f fixture) node(id string) *pb.Node {
	st := txntest.Must(f.g.BeginRead(f.Context()))(f)
	defer st.Close()
	return txntest.Must(stored.Decode(st.Graph.NodeByID(id)))(f).Node
}

func TestALabelIsOnOneVersion(t *testing.T) {
	f := newFixture(t)
	f.create("p", "one", "production", "a")
	f.want(f.create("p", "two", "production", "latest").Labels, "[production latest]")
	rollback := &pb.LabelPromptRequest{
		Name: "p", Version: 1, Labels: []string{"production"}, RemoveLabels: []string{"a"}, ExpectedVersion: proto.Int32(2),
	}
	txntest.Must(f.LabelPrompt(t.Context(), rollback))(t)
	_, err := f.LabelPrompt(t.Context(), rollback)
	f.g.WantRefusal(err, graph.Stale, "expected_version")
	f.want(f.state(), "[2[latest] 1[production] production:2>1 a:1>0 production:1>2 a:0>1 production:0>1]")
	f.want(txntest.Must(f.GetPrompt(t.Context(), &pb.PromptRequest{Name: "p"}))(t).Text, "one")
}

func TestARetryCreatesNoVersion(t *testing.T) {
	f := newFixture(t)
	for range 2 {
		f.want(txntest.Must(f.CreatePrompt(f.g.Keyed("k"), &pb.Prompt{Name: "p", Text: "one"}))(t).Version, "1")
		f.create("p", "other")
	}
	f.want(f.state(), "[3[latest] 2[] 1[]]")
}

func TestTheNumberOfADeletedVersionIsNotReused(t *testing.T) {
	f := newFixture(t)
	f.create("p", "one")
	f.create("p", "two", "a")
	for _, none := range []*pb.PromptRequest{{Name: "p", Version: proto.Int32(0)}, {Name: "p", Label: proto.String("")}, {Name: "q"}} {
		_, err := f.DeletePrompt(t.Context(), none)
		f.g.WantRefusal(err, graph.NotFound, "")
	}
	txntest.Must(f.DeletePrompt(t.Context(), &pb.PromptRequest{Name: "p", Label: proto.String("a")}))(t)
	f.want(f.state(), "[1[latest] a:2>0 a:0>2]")
	f.want(f.create("p", "three").Version, "3")
	txntest.Must(f.DeletePrompt(t.Context(), &pb.PromptRequest{Name: "p"}))(t)
	f.want(f.g.Count(stored.TemplateType)+f.g.Count(stored.PromptHeadType), "0")
	f.want(f.create("p", "again").Version, "1")
}

func TestInvalidPromptsAreRefused(t *testing.T) {
	f := newFixture(t)
	f.create("p", "text")
	for field, req := range map[string]*pb.Prompt{
		"name":             {Text: "x"},
		"text":             {Name: "q", Text: strings.Repeat("x", maxTextBytes+1)},
		"type":             {Name: "p", Type: "chat", Text: `[{"role": "user"}]`},
		"messages":         {Name: "q", Type: "chat", Text: "x"},
		"messages[0].role": {Name: "q", Type: "chat", Text: `[1]`},
		"messages[0].name": {Name: "q", Type: "chat", Text: `[{"type": "placeholder"}]`},
		"config":           {Name: "q", Text: "x", ConfigJson: strings.Repeat("[", 100) + strings.Repeat("]", 100)},
		"labels":           {Name: "q", Text: "x", Labels: []string{"a b"}},
		"tags":             {Name: "q", Text: "x", Tags: []string{""}},
	} {
		_, err := f.CreatePrompt(t.Context(), req)
		f.g.WantRefusal(err, graph.Invalid, field)
	}
	f.want(f.g.Count(stored.TemplateType), "1")
}

func TestPagesListEachNameOnce(t *testing.T) {
	f := newFixture(t)
	for i, name := range []string{"a", "b", "a"} {
		f.create(name, "text")
		f.record(fmt.Sprint(i), &pb.CallTemplate{Name: "plain-" + name, Text: fmt.Sprint(i)})
	}
	var names []string
	for req := (&pb.ListPromptsRequest{IncludeTemplates: true, Limit: 1}); names == nil || req.PageToken != ""; {
		reply := txntest.Must(f.ListPrompts(t.Context(), req))(t)
		names, req.PageToken = append(names, reply.Prompts[0].Name), reply.NextPageToken
	}
	f.want(names, "[b a plain-a plain-b]")
}

func TestACallLinksToItsVersion(t *testing.T) {
	f := newFixture(t)
	p := f.create("p", "Hi {{ name }}")
	f.record("late", nil)
	for id, template := range map[string]*pb.CallTemplate{
		"by id": {Id: p.Id}, "by name": {Name: "p", Version: "1"}, "late": {Name: "p", Version: "1"},
	} {
		call := stored.Call(f.record(id, template))
		f.want(call.PromptName+"@"+call.PromptVersion, "p@1")
		commands := len(f.g.Commands)
		f.record(id, template)
		f.want(len(f.g.Commands)-commands, "0")
	}
	f.want(f.node(p.Id).GetTemplate().UsageCount, "3")
	f.want(stored.Call(f.record("unknown", &pb.CallTemplate{Name: "p", Version: "7"})).PromptVersion, "7")
	text, _, err := Render(f.node(p.Id), map[string]string{"name": "Ada"})
	f.want([]any{text, err}, "[Hi Ada <nil>]")
}

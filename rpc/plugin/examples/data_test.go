package examples_test

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

var findings = flag.String("findings", "", "write what the plugins find in the real data to this file")

// reader is a server that hands each node that is imported to a function, and keeps none. It ignores spans.
type reader struct {
	graphgrpc.GraphTransferServiceClient
	grpc.ClientStreamingClient[pb.ImportRequest, pb.ImportResponse]
	node func(*pb.Node)
}

func (r reader) Import(context.Context, ...grpc.CallOption) (grpc.ClientStreamingClient[pb.ImportRequest, pb.ImportResponse], error) {
	return r, nil
}

func (r reader) Send(chunk *pb.ImportRequest) error {
	for _, n := range chunk.Nodes {
		r.node(n)
	}
	for _, answer := range chunk.Traffic.GetAnswers() {
		if err := r.call(cmp.Or(answer.Call, answer.Unanswered)); err != nil {
			return err
		}
	}
	return nil
}

const anyID = "01a2fb67-adeb-7d45-a37b-8cff47ded85d"

// call passes on the texts of a chat's call. As in a server, those of a tool are in an invocation: content_validator
// limits the length of a prompt, and not that of a tool's result.
func (r reader) call(call *pb.RecordCallRequest) error {
	r.metadata(call.SessionMetadata)
	r.metadata(call.Metadata)
	for _, run := range call.ToolExecutions {
		r.tool(run.Arguments, run.GetResult())
	}
	chat := slices.Concat(call.Input.GetListValue().AsSlice(), call.Output.GetListValue().AsSlice())
	messages, err := message.Parse(chat, message.User)
	for _, m := range messages {
		for _, part := range m.Parts {
			if m.Role == message.Tool {
				r.tool("", part.Text)
			} else {
				r.prompt(part.Text)
			}
		}
		for _, toolCall := range m.ToolCalls {
			r.tool(toolCall.Arguments, "")
		}
	}
	return err
}

func (r reader) metadata(entries map[string]string) {
	if len(entries) > 0 {
		r.node(&pb.Node{Id: anyID, NodeData: &pb.Node_Session{Session: &pb.Session{Id: anyID, Metadata: entries}}})
	}
}

func (r reader) prompt(text string) {
	if text == "" {
		return
	}
	prompt := &pb.PromptNode{Id: anyID, SessionId: anyID, Content: text, Metadata: &pb.PromptMetadata{Model: "m"}}
	r.node(&pb.Node{Id: anyID, Type: pb.NodeType_NODE_TYPE_PROMPT, NodeData: &pb.Node_Prompt{Prompt: prompt}})
}

func (r reader) tool(arguments, result string) {
	tool := &pb.ToolInvocationNode{Id: anyID, ResponseId: anyID, ToolName: "t", Parameters: arguments, Status: "success", Result: &result}
	r.node(&pb.Node{Id: anyID, Type: pb.NodeType_NODE_TYPE_TOOL_INVOCATION, NodeData: &pb.Node_ToolInvocation{ToolInvocation: tool}})
}

func (r reader) CloseAndRecv() (*pb.ImportResponse, error) {
	return &pb.ImportResponse{Traffic: &pb.ImportTrafficResult{}}, nil
}

// watched is a plugin with somebody who looks at what it does.
type watched struct {
	sdk.Plugin
	looked  func()
	changed func(field, before, after string)
}

func (w *watched) Hook(ctx context.Context, call *sdk.Call) error {
	before := slices.Clone(call.Fields)
	err := w.Plugin.Hook(ctx, call)
	for _, f := range before {
		if !f.Fixed {
			w.looked()
			if now := call.Value(f.Name); now != f.Value {
				w.changed(f.Name, f.Value, now)
			}
		}
	}
	return err
}

func TestGuardsFindTheSecretAndTheAddressInTheFixtures(t *testing.T) {
	got := runGuards(t, samples.Fixtures(t))
	if got.changed["secret_guard"] != 1 || got.changed["pii_redactor"] != 1 {
		t.Errorf("changed texts: %v, want one for each guard:\n%s", got.changed, got.findings)
	}
}

// TestRealData compares what the guards find in the published data sets with the figures in README.md. With -findings it
// writes each finding with its context, for review.
func TestRealData(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	got := runGuards(t, samples.Published(t))
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		fmt.Sprintf("%d records with %d texts", got.records, got.texts),
		fmt.Sprintf("| `secret_guard` | %d |", got.changed["secret_guard"]), fmt.Sprintf("| `pii_redactor` | %d |", got.changed["pii_redactor"]),
	} {
		if !strings.Contains(string(readme), line) {
			t.Errorf("README.md does not say %q: write the findings to a file (-findings), judge them and say it", line)
		}
	}
	if *findings != "" {
		if err := os.WriteFile(*findings, []byte(got.findings), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

type guardResults struct {
	records, texts int
	changed        map[string]int // texts, by plugin
	findings       string
}

// runGuards passes every record of a directory through the guards, as a server would. None may be refused.
func runGuards(t *testing.T, root string) guardResults {
	host, err := plugin.New(plugin.Options{Timeout: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := host.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	var out strings.Builder
	texts, changed := 0, map[string]int{}
	var settings []plugin.Setting
	for i, open := range examples.All()[:3] {
		name := open().Metadata().Name
		w := func() sdk.Plugin {
			return &watched{open(), func() {
				if i == 0 {
					texts++
				}
			}, func(field, before, after string) {
				changed[name]++
				for _, line := range differences(before, after) {
					fmt.Fprintf(&out, "%s %s %s\n", name, field, line)
				}
			}}
		}
		if err := host.Install(plugin.BuiltIn(w)); err != nil {
			t.Fatal(err)
		}
		settings = append(settings, plugin.Setting{Name: name, Enabled: true, Digest: plugin.BuiltIn(open).Digest(), Config: json.RawMessage(`{}`), Priority: i})
	}
	host.Follow(settings)
	sources, done, err := importer.Sources([]string{root}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = done() }()
	records := 0
	_, err = importer.Import(t.Context(), reader{node: func(n *pb.Node) {
		records++
		hook, record := sdk.BeforeCreateNode, proto.Clone(n)
		if s := n.GetSession(); s != nil {
			hook, record = sdk.BeforeCreateSession, proto.Clone(s)
		}
		err := host.Before(t.Context(), hook, &plugin.Caller{Tenant: "default"}, &plugin.Record{Message: record})
		if err != nil {
			t.Errorf("record %d: %v", records, err)
		}
	}}, sources, importer.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return guardResults{records, texts, changed, out.String()}
}

// masks are what the guards put in the place of findings.
var masks = regexp.MustCompile(`\[(?:mail|phone|card|iban|secret)(?::[a-z-]+)?\]|\*\*\*`)

// differences shows each mask of a text with what it stands for and what is around it.
func differences(before, after string) []string {
	const around, same = 30, 10
	var lines []string
	at, i := 0, 0 // in after and in before
	for _, m := range masks.FindAllStringIndex(after, -1) {
		i += m[0] - at
		at = m[1]
		next := after[at:min(len(after), at+same)]
		if i > len(before) {
			break
		}
		end := len(before)
		if n := strings.Index(before[i:], next); n >= 0 && next != "" {
			end = i + n
		}
		if before[i:end] == after[m[0]:m[1]] {
			i = end
			continue
		}
		lines = append(lines, fmt.Sprintf("%s %q in %q", after[m[0]:m[1]], before[i:end], before[max(0, i-around):min(len(before), end+around)]))
		i = end
	}
	return lines
}

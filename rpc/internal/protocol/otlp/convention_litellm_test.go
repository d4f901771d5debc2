package otlp

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// readCapture returns the readings of all spans in a file.
func readCapture(t *testing.T, file string) (all []reading) {
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	req := &tracecollector.ExportTraceServiceRequest{}
	if err := proto.Unmarshal(data, req); err != nil {
		t.Fatal(err)
	}
	for _, resource := range req.ResourceSpans {
		for _, scope := range resource.ScopeSpans {
			for _, raw := range scope.Spans {
				r := &Request{}
				r.counter.sender = senderOf(nil, scope.Scope)
				all = append(all, r.read(raw, nil))
			}
		}
	}
	return all
}

// outlineCall describes what the scripted provider saw and returned. The callback langfuse has the provider in the model's name.
func outlineCall(got reading) string {
	c := got.call
	if c == nil {
		return fmt.Sprint(filepath.Base(got.kept.Model), " embeds ", got.kept.TokenUsage.PromptTokens)
	}
	text := filepath.Base(c.Model) + " "
	for _, m := range c.Input {
		text += string(m.Role[0])
		for _, p := range m.Parts {
			if p.Kind != message.Text {
				text += "[" + p.MediaType + "]"
			}
		}
	}
	for _, m := range c.Output {
		text += " > " + m.Text()
		for _, call := range m.ToolCalls {
			text += call.Name
		}
	}
	if u := c.Usage; u != nil && u.Prompt > 0 {
		text += fmt.Sprint(" ", []int64{u.Prompt, u.Cached, u.CacheCreation, u.Completion})
	}
	if c.Cost != nil {
		text += fmt.Sprintf(" $%.6f", *c.Cost)
	}
	return strings.TrimSpace(text + " " + strings.Join(message.ToolNames(c.Tools), ","))
}

func TestLiteLLMsCallbacksAgree(t *testing.T) {
	want := []string{
		"gpt-4o su > stock [1200 1024 0 20] $0.001920 stock",
		"gpt-4o suat > Four lamps. [1200 1024 0 20] $0.001920 stock",
		"claude-sonnet-4-5 u > Thirty days. [2350 2000 300 10] $0.002025",
		"shop-7b u > Hello. [30 0 0 3]",
		"gpt-4o u > Good morning. [1200 1024 0 20] $0.001920",
		"gpt-4o u[image/png][application/pdf] > A red dot. [1200 1024 0 20] $0.001920",
		"gpt-4o u",
		"text-embedding-3-small embeds 4",
		"gpt-4o u > At nine. [1500 1024 0 7] $0.002540",
		"claude-sonnet-4-5 su > Thirty days. [2350 2000 300 10] $0.002025",
	}
	for _, callback := range []string{"otel", "otel-v2", "langfuse", "langfuse_otel", "langfuse_otel-v2"} {
		var calls []string
		for _, got := range readCapture(t, "testdata/litellm/"+callback+".traces.pb") {
			if got.call != nil || got.kept.TokenUsage != nil {
				calls = append(calls, outlineCall(got))
			}
			if len(got.span.warnings) > 0 {
				t.Errorf("%s: %s has the warnings %v", callback, got.span.name, got.span.warnings)
			}
		}
		want := slices.Clone(want)
		if callback == "langfuse_otel" { // it does not send the system prompt of Anthropic's API
			want[9] = strings.Replace(want[9], " su ", " u ", 1)
		}
		if diff := gocmp.Diff(want, calls); diff != "" {
			t.Errorf("%s (-want +got):\n%s", callback, diff)
		}
	}
}

func TestLiteLLMsCallOnAnEnclosingSpanHasAWarning(t *testing.T) {
	for _, c := range []struct {
		instrumentation, name string
		warned                bool
	}{
		{"shop", "turn", true},
		{"litellm", "Received Proxy Server Request", false},
		{"renamed", "litellm_request", false},
		{"renamed", "chat gpt-4o", false},
	} {
		raw := spanOf(chatting("q", "a", 1) + "\nlitellm.call_id=c")
		raw.Name = c.name
		r := &Request{}
		r.counter.sender.Instrumentation = c.instrumentation
		if got := r.read(raw, nil).span.warnings; ingest.HasReason(got, sharedSpan) != c.warned {
			t.Errorf("%+v: got the warnings %v", c, got)
		}
	}
}

package prompt

import (
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func include(name, selector string) string {
	return "@@@langfusePrompt:name=" + name + "|" + selector + "@@@"
}

func (f fixture) resolved(name string) (*pb.Prompt, error) {
	return f.GetPrompt(f.Context(), &pb.PromptRequest{Name: name, Label: new(latest), Resolve: true})
}

func TestResolveReplacesNestedReferences(t *testing.T) {
	f := newFixture(t)
	f.create("règle", `Say "no" to {{who}}.`, production)
	f.create("règle", include("règle", "version=1")+"\nBe brief.")
	text := `[{"role":"system","content":"{{task}} ` + include(`r\u00e8gle`, "label=latest") + `"}]`
	chat := txntest.Must(f.CreatePrompt(t.Context(), &pb.Prompt{Name: "chat", Type: "chat", Text: text}))(t)
	p := txntest.Must(f.resolved("chat"))(t)
	f.want(p.Messages[0].Fields["content"].GetStringValue(), "{{task}} Say \"no\" to {{who}}.\nBe brief.")
	f.want(p.Variables, "[task who]")
	f.want(txntest.Must(f.GetPrompt(t.Context(), &pb.PromptRequest{Id: chat.Id, Resolve: true}))(t).Text, p.Text)
	f.want(txntest.Must(f.GetPrompt(t.Context(), &pb.PromptRequest{Id: chat.Id}))(t).Text, text)

	_, err := f.DeletePrompt(t.Context(), &pb.PromptRequest{Name: "chat", Resolve: true})
	f.g.WantRefusal(err, graph.Invalid, "resolve")
}

func TestResolveNamesWhatItCannotInclude(t *testing.T) {
	f := newFixture(t)
	f.create("a", include("b", "label=latest"))
	f.create("b", include("a", "label=latest"))
	f.create("small", "x")
	f.create("large", strings.Repeat("x", maxTextBytes))
	txntest.Must(f.CreatePrompt(t.Context(), &pb.Prompt{Name: "chat", Type: "chat", Text: `[{"role":"user"}]`}))(t)
	for _, c := range []struct{ text, want string }{
		{include("a", "label=latest"), `"a", which includes "b", which includes "a", so that prompt includes itself`},
		{include("absent", "label=latest"), `"absent" with the label latest, which does not exist`},
		{include("small", "version=2"), `"small" with the version 2, which does not exist`},
		{include("small", "version=one"), `"small" with the version "one", which is not a whole number`},
		{include("a\tb", "version=1"), `"a\tb", which is not a valid name`},
		{include("chat", "version=1"), `"chat", which is not a text prompt`},
		{strings.Repeat(include("small", "version=1"), maxReferences+1), "more than 50 prompts or 4 MiB"},
		{strings.Repeat(include("large", "version=1"), 10), "more than 50 prompts or 4 MiB"},
	} {
		f.create("p", c.text)
		_, err := f.resolved("p")
		f.g.WantRefusal(err, graph.Precondition, reasonUnresolved)
		f.want(err, `the prompt "p" includes `+c.want)
	}
	f.create("p", strings.Repeat(include("small", "version=1"), maxReferences))
	f.want(txntest.Must(f.resolved("p"))(t).Text, strings.Repeat("x", maxReferences))
}

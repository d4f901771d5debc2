package prices

import (
	"testing"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func TestListPricesApplyOnlyAtHostsThatChargeThem(t *testing.T) {
	for want, all := range map[bool][]hostedModel{
		true: {
			{"", "deepseek-r1"}, {"https://api.deepseek.com/v1", "deepseek-r1"}, {"mistral.chat", "mistral-large-latest"},
			{"openai.chat", "gpt-4o"}, {"langchain", "gpt-4o"}, {"[::1]:4000", "gpt-4o"}, {"shop.openai.azure.com", "gpt-4o"},
			{"", "models/gemini-2.5-pro"}, {"", "openrouter/anthropic/claude-sonnet-4.5"}, {"aws.bedrock", "amazon.nova-pro-v1:0"},
			{"", "arn:aws:bedrock:eu-west-1:1:inference-profile/eu.anthropic.claude-sonnet-4-6"},
			{"llm.example.com", "gpt-4o"}, {"portkey", "claude-sonnet-4-5"}, {"", "acme/gpt-4o"}, {"portkey", "mistral-embed"},
			{"aws.bedrock", "meta.llama3-8b-instruct-v1:0"},
		},
		false: {
			{"", "ollama/deepseek-r1"}, {"", "deepseek-ai/DeepSeek-R1"}, {"", "litellm_proxy/groq/deepseek-r1"},
			{"10.0.0.7:8000", "deepseek-r1"}, {"openrouter.ai", "deepseek/deepseek-r1"}, {"azure", "mistral-large-latest"},
			{"llm.example.com", "deepseek-r1"}, {"notdeepseek.com", "deepseek-r1"}, {"groq", "meta.llama3-8b-instruct-v1:0"},
		},
	} {
		for _, m := range all {
			if got := NewResolver(nil).ratesOf(hostedModel{message.Host(m.host), m.model}).rates != nil; got != want {
				t.Errorf("%+v has a list price: got %v, want %v", m, got, want)
			}
		}
	}
}

func TestAnOwnPriceAtAHostWinsOverThatOfTheModel(t *testing.T) {
	row := &logpb.Prices{}
	for i, name := range []string{"m", "azure/m", "eu.openai.azure.com/m"} {
		row.Prices = append(row.Prices, &pb.ModelPrice{Model: name, Input: new(float64(i))})
	}
	for want, host := range []string{"groq", "us.openai.azure.com", "eu.openai.azure.com"} {
		if got := NewResolver(row).ratesOf(hostedModel{host, "m-2026-01-01"}).rates[0].GetInput(); got != float64(want) {
			t.Errorf("at %s: got the price %v, want %d", host, got, want)
		}
	}
}

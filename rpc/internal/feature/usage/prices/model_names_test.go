package prices

import (
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestAPriceCoversReleasesAndProvidersButNoOtherModel(t *testing.T) {
	table := priceTable{}
	for _, name := range []string{"gpt-4", "gpt-4o", "gpt-4o-2024-05-13", "azure/gpt-4o", "claude-3-5-sonnet", "gemini-1.5-pro", "command-r"} {
		table[name] = &pb.ModelPrice{Model: name}
	}
	for model, want := range map[string]string{
		"gpt-4o": "gpt-4o", "GPT-4o-2024-08-06": "gpt-4o", "gpt-4o-2024-05-13": "gpt-4o-2024-05-13", "openai/gpt-4o-2024-05-13": "gpt-4o-2024-05-13",
		"azure/gpt-4o-2024-08-06": "azure/gpt-4o", "openrouter/openai/gpt-4o": "gpt-4o", "gpt-4-0613": "gpt-4", "command-r-08-2024": "command-r",
		"claude-3-5-sonnet-20241022": "claude-3-5-sonnet", "claude-3-5-sonnet@20240620": "claude-3-5-sonnet", "claude-3-5-sonnet-latest": "claude-3-5-sonnet",
		"models/gemini-1.5-pro-002": "gemini-1.5-pro", "gpt-4o-mini": "", "gpt-4o-mini-2024-07-18": "", "gpt-4-32k": "", "gpt-4-1": "", "gpt-4-8192": "", "": "",
	} {
		if got := table.find(model).GetModel(); got != want {
			t.Errorf("%q is priced as %q, want %q", model, got, want)
		}
	}
}

func TestHostedNamesFindTheirListPrice(t *testing.T) {
	for model, want := range map[string]string{
		"us.anthropic.claude-sonnet-4-5-20250929-v1:0":                                            "claude-sonnet-4-5",
		"bedrock/converse/global.anthropic.claude-opus-4-6-v1":                                    "claude-opus-4-6",
		"us-gov.anthropic.claude-3-haiku-20240307-v1:0:200k":                                      "claude-3-haiku",
		"arn:aws:bedrock:eu-west-1:123456789012:inference-profile/eu.anthropic.claude-sonnet-4-6": "claude-sonnet-4-6",
		"eu.amazon.nova-pro-v1:0":                                                                 "amazon.nova-pro-v1:0",
		"amazon.titan-embed-text-v2:0":                                                            "amazon.titan-embed-text-v2:0",
		"openai.gpt-5.4":                                                                          "gpt-5.4",
		"vertex_ai/claude-sonnet-4-6@default":                                                     "claude-sonnet-4-6",
		"claude-3-5-sonnet-v2@20241022":                                                           "claude-3-5-sonnet",
		"projects/p/locations/global/publishers/google/models/gemini-2.5-pro":                     "gemini-2.5-pro",
		"azure/gpt-35-turbo-1106":                                                                 "gpt-3.5-turbo-1106",
		"openai/gpt-4o:responses":                                                                 "gpt-4o",
		"openai/gpt-4o:free":                                                                      "",
		"azure/gpt-4o-2024-05-13":                                                                 "gpt-4o-2024-05-13",
		"openrouter/anthropic/claude-sonnet-4.5":                                                  "claude-sonnet-4-5",
		"claude-opus-4-6[1m]":                                                                     "claude-opus-4-6",
		"claude-sonnet-4-20250514":                                                                "claude-sonnet-4",

		"claude-sonnet-4-99": "", "amazon.titan-embed-text-v9:0": "", "deepseek-v99": "", "my.gpt-4o": "", "gpt-4o-audio-preview": "",
	} {
		if got := BuiltIn().table.find(model).GetModel(); got != want {
			t.Errorf("%q is priced as %q, want %q", model, got, want)
		}
	}
}

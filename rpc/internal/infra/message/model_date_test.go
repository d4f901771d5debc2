package message

import "testing"

func TestWithoutDateRemovesOnlyDates(t *testing.T) {
	for model, want := range map[string]string{
		"gpt-4o-2024-08-06":                         "gpt-4o",
		"gpt-3.5-turbo-0125":                        "gpt-3.5-turbo",
		"claude-sonnet-4-5-20250929":                "claude-sonnet-4-5",
		"claude-3-5-sonnet@20240620":                "claude-3-5-sonnet",
		"anthropic.claude-3-5-sonnet-20240620-v1:0": "anthropic.claude-3-5-sonnet",
		"command-r-08-2024":                         "command-r",
		"gemini-2.5-flash-preview-05-20":            "gemini-2.5-flash-preview",
	} {
		if got := WithoutDate(model); got != want {
			t.Errorf("%s: got %q, want %q", model, got, want)
		}
	}
	for _, model := range []string{"", "-0613", "claude-sonnet-4-5", "mistral-large-latest", "text-embedding-ada-002", "llama3-70b-8192"} {
		if got := WithoutDate(model); got != model {
			t.Errorf("%s: got %q, want it unchanged", model, got)
		}
	}
}

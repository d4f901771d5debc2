package console

import "testing"

func TestAllowedModelDropsOnlyADate(t *testing.T) {
	allowed := []string{"gpt-4o", "gpt-4o-mini", "gpt-4o-2024-05-13", "claude-sonnet-4"}
	for name, want := range map[string]string{
		"gpt-4o-mini-2024-07-18":   "gpt-4o-mini",
		"gpt-4o-2024-05-13":        "gpt-4o-2024-05-13",
		"claude-sonnet-4-20250514": "claude-sonnet-4",
		"claude-sonnet-4@20250514": "claude-sonnet-4",
		"claude-sonnet-4-5":        "",
		"gpt-4o-audio":             "",
	} {
		if got := allowedModel(allowed, name); got != want {
			t.Errorf("%s selects %q, want %q", name, got, want)
		}
	}
}

func TestWithModelReplacesOnlyANamedModel(t *testing.T) {
	allowed := []string{"a", "b"}
	const want = `{"z": {"model": "a"}, "model" : "b" , "n": 1.0}`
	if got := withModel(`{"z": {"model": "a"}, "model" : "a" , "n": 1.0}`, "b", allowed); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, config := range []string{"", "{}", `{"model":`, `["model","a"]`, `{"model":null}`, `{"model":{}}`, `{"model":"b-2024-07-18"}`} {
		if got := withModel(config, "b", allowed); got != config {
			t.Errorf("%s became %s", config, got)
		}
	}
}

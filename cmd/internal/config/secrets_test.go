package config

import (
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
)

func TestSecrets(t *testing.T) {
	goodSecret := strings.Repeat("s", secret.MinBytes)
	got, err := ParseSecrets("\n " + goodSecret + " \r\n\n" + goodSecret + "2\n")
	if err != nil || len(got) != 2 {
		t.Errorf("%d secrets, %v", len(got), err)
	}
	for text, want := range map[string]string{"": "none given", goodSecret + "\ncanary": "line 2: ", "canary": "memory-graph cluster secret"} {
		if _, err := ParseSecrets(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%.10q: %v, want %q", text, err, want)
		}
	}
	a, err := NewSecret()
	b, other := NewSecret()
	if err != nil || other != nil || a == b || len(a) < secret.MinBytes {
		t.Errorf("%v, %v, %v", err, other, a == b)
	}
}

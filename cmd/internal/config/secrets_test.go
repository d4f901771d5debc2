package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
)

func TestSecrets(t *testing.T) {
	goodSecret := strings.Repeat("s", secret.MinBytes)
	got, err := ParseSecrets("\n " + goodSecret + " \r\n\n" + goodSecret + "2\n")
	if err != nil || got.Configured != 2 {
		t.Errorf("%d secrets, %v", got.Configured, err)
	}
	for text, want := range map[string]string{"": "none given", goodSecret + "\ncanary": "line 2: ", "canary": "memory-graph cluster secret"} {
		if _, err := ParseSecrets(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%.10q: %v, want %q", text, err, want)
		}
	}
}

// A file that an earlier release accepted must sign with the same secret, or a rolling upgrade splits the cluster.
func TestSecretsKeepTheirBytes(t *testing.T) {
	plain := strings.Repeat("s", secret.MinBytes)
	wide := "\xff\xfe" + strings.Repeat("s\x00", secret.MinBytes)
	for _, tt := range []struct {
		text, signs, accepts string
		raw                  bool
	}{
		{plain + "\r\n", plain, "\ufeff" + plain, false},
		{"\ufeff" + plain + "\r\n", "\ufeff" + plain, plain, false},
		{"\ufeff\r\n" + plain, plain, plain, false},
		{wide + "\r\x00\n\x00", plain, plain, false},
		{wide, wide, wide, true},
	} {
		got, err := ParseSecrets(tt.text)
		signs, _ := secret.New([]byte(tt.signs))
		accepts, _ := secret.New([]byte(tt.accepts))
		if err != nil || !got.Accepted[0].Equal(signs) || !slices.ContainsFunc(got.Accepted, accepts.Equal) || got.RawUTF16 != tt.raw {
			t.Errorf("%q: wrong secrets, or %v", tt.text, err)
		}
	}
	var most string
	for i := range secret.MaxSecrets {
		most += plain + strings.Repeat("x", i) + "\n"
	}
	if got, err := ParseSecrets(most); err != nil || secret.Check(got.Accepted) != nil {
		t.Errorf("%d secrets: got %d, %v", secret.MaxSecrets, len(got.Accepted), err)
	}
}

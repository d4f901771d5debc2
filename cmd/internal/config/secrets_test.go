package config

import (
	"errors"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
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
}

func TestASecretDoesNotDependOnItsEncoding(t *testing.T) {
	plain := strings.Repeat("s", secret.MinBytes)
	wide := strings.Repeat("s\x00", secret.MinBytes)
	want, err := secret.New([]byte(plain))
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{plain + "\r\n", "\ufeff" + plain, "\ufeff\r\n" + plain, "\xff\xfe" + wide, "\xff\xfe" + wide + "\r\x00\n\x00"} {
		if got, err := ParseSecrets(text); err != nil || len(got) != 1 || !got[0].Equal(want) {
			t.Errorf("%q: wrong secrets, or %v", text, err)
		}
	}
	if _, err := ParseSecrets(wide); !errors.Is(err, textfile.ErrNUL) {
		t.Errorf("UTF-16 without a mark: got %v", err)
	}
}

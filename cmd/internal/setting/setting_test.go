package setting

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
)

func TestNewSecretsAreLongAndDiffer(t *testing.T) {
	a, err := NewSecret()
	b, other := NewSecret()
	if err != nil || other != nil || a == b || len(a) < secret.MinBytes {
		t.Errorf("%v, %v, %v", err, other, a == b)
	}
}

package chat

import (
	"encoding/json"
	"testing"
)

func TestContentIsTheTextOfItsParts(t *testing.T) {
	var c content
	if err := json.Unmarshal([]byte(`[{"type": "thinking", "text": "a"}, {"type": "text", "text": "b"}]`), &c); err != nil || c != "b" {
		t.Errorf("parts give %q and %v", c, err)
	}
}

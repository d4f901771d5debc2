package render

import (
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestSendersSaysWhatItDoesNotCount(t *testing.T) {
	for _, senders := range [][]*pb.Sender{nil, {{Service: "shop", Received: 1}}} {
		text := Senders(&pb.ListSendersResponse{Senders: senders})
		if !strings.Contains(text, "\nnot counted: imports, and requests with a missing or unknown key") {
			t.Errorf("with %d senders:\n%s", len(senders), text)
		}
	}
}

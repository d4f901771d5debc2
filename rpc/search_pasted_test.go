//test:norace-file

package rpc

import (
	"fmt"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func TestTheConsoleFindsSessionsAndOrdersByTime(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := r.turn("ticket-4711", "my printer is stuck", "a:open the tray")
	w := r.browser()
	w.page("search?q=ticket-4711", "sessions/"+call.SessionId, "<mark>ticket-4711</mark>", "my printer is stuck")
	w.page("search?q=printer+tray&order=time", "Nothing matches", `value="time" selected`)
}

func TestRecallFindsATurnByAQuestionBeforeOrAfterAPastedText(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.turn("k", "My zebra eats marmalade", "a:Noted")
	var pasted string
	for i := range 300 {
		pasted += fmt.Sprintf("Item x%c%cq. ", 'a'+i/26, 'a'+i%26)
	}
	const question = "Does my zebra eat marmalade? "
	for _, q := range []string{question + pasted, pasted + question} {
		got := must[*pb.RecallResponse](t)(graphgrpc.NewMemoryServiceClient(r.conn).Recall(r.ctx(), &pb.RecallRequest{Q: q}))
		if !strings.Contains(got.Text, "My zebra eats marmalade") {
			t.Errorf("%.30s: got %q", q, got.Text)
		}
	}
}

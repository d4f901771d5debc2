//test:norace-file

package apitest

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestOTLPLibrariesWithTheirOwnFormsGiveTheSameCalls(t *testing.T) {
	t.Parallel()
	want := []string{
		`1 messages, complete true, failed false, 110 tokens: ""`,
		`3 messages, complete true, failed false, 220 tokens: "The ferry leaves at 14:35."`,
		`5 messages, complete true, failed false, 330 tokens: "A ticket costs 9 euros."`,
		`7 messages, complete true, failed true, 0 tokens: ""`,
	}
	for _, name := range []string{"genkit", "haystack", "mirascope", "mistral"} {
		whole := readRequests(t, []string{"testdata/otlp-shapes/" + name + ".traces.pb"})
		backwards := singly(whole)
		slices.Reverse(backwards)
		for order, requests := range map[string][]proto.Message{"twice": {whole[0], whole[0]}, "singly": singly(whole), "backwards": backwards} {
			t.Run(name+"/"+order, func(t *testing.T) {
				r := startNodes(t, 1)[0]
				r.ingest(requests...)
				if got := r.callOutlines(); !slices.Equal(got, want) {
					t.Errorf("got %q, want %q", got, want)
				}
				tools := r.nodesOf(pb.NodeType_NODE_TYPE_TOOL_INVOCATION)
				if len(tools) != 1 || tools[0].Recording.ToolCallId != "call_0001" || tools[0].GetToolInvocation().GetResult() != "Departs 14:35" {
					t.Errorf("tool runs: %v", tools)
				}
				sessions := r.nodesOf(pb.NodeType_NODE_TYPE_SESSION)
				if m := sessions[0].GetSession().Metadata; len(sessions) != 1 || m["user_id"] != "ada" || m["session_key"] != "trip-42" {
					t.Errorf("sessions: %v", sessions)
				}
			})
		}
	}
}

// callOutlines describes each recorded call in a line, and sorts them. The system prompt is not counted.
func (r *rig) callOutlines() (lines []string) {
	for _, n := range r.nodesOf(pb.NodeType_NODE_TYPE_RESPONSE) {
		if n.Recording.Inferred {
			continue
		}
		seen := must[*pb.GetContextResponse](r.t)(r.calls().GetContext(r.ctx(), &pb.GetContextRequest{ResponseId: n.Id}))
		call, response := n.Recording.Call, n.GetResponse()
		lines = append(lines, fmt.Sprintf("%d messages, complete %t, failed %t, %d tokens: %q",
			call.InputCount, seen.Complete, call.Failed, response.GetTokenUsage().GetTotalTokens(), response.Content))
	}
	slices.Sort(lines)
	return lines
}

//test:norace-file

package apitest

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// overtake sends a request to one node. Just before its nth commit, another node stores some other requests. It reports
// whether the request had that many commits.
func overtake(nodes []*rig, slow proto.Message, n int, others ...proto.Message) bool {
	log := nodes[0].log
	log.Set(func() {
		log.Meddle = func(*logpb.Command) {
			n--
			if n == 0 {
				log.Meddle = nil
				log.Unlocked(func() { nodes[1].ingest(others...) })
			}
		}
	})
	nodes[0].ingest(slow)
	log.Set(func() { log.Meddle = nil })
	return n == 0
}

// wantOneRunIfOvertaken lets all later requests overtake each request, at each of its commits.
func wantOneRunIfOvertaken(t *testing.T, requests []proto.Message) {
	for slow := 1; slow < len(requests)-1; slow++ {
		for commit, hasCommit := 1, true; hasCommit; commit++ {
			hasCommit = false
			t.Run(fmt.Sprintf("request %d, commit %d", slow, commit), func(t *testing.T) {
				nodes := startNodes(t, 2)
				nodes[0].ingest(requests[:slow]...)
				hasCommit = overtake(nodes, requests[slow], commit, requests[slow+1:]...)
				if got := len(nodes[0].nodesOf(stored.ToolType)); hasCommit && got != 1 {
					t.Errorf("got %d invocations, want 1", got)
				}
			})
		}
	}
}

func TestAToolRunCountsOnceIfRequestsOvertakeEachOther(t *testing.T) {
	t.Parallel()
	logs := messageLogs(1, 2, "q1", callsTools("c1"))
	question, answer := logs[0], logs[1]
	for _, id := range []string{"", "c1"} {
		run := spans(testSpan(1, 3, 1, obj{
			"gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": "find", "gen_ai.tool.call.id": id, "gen_ai.tool.call.result": "found",
		}))
		parts := []proto.Message{run, answer, spans(chatSpan(1, 2, 1)), spans(keySpan(1, 1, 0, "k")), run}
		for _, order := range permutations(len(parts)) {
			if testing.Short() && !slices.Equal(order[:2], []int{0, 1}) {
				continue
			}
			requests := []proto.Message{question}
			for _, i := range order {
				requests = append(requests, parts[i])
			}
			t.Run(fmt.Sprint(id, order), func(t *testing.T) { wantOneRunIfOvertaken(t, requests) })
		}
	}
}

package apitest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// randomCalls returns the calls of an untrimmed conversation with repeated words, tools and changing system prompts.
// With a key it branches as well; its replies are then distinct, because two branches with the same exchange cannot be
// told from an edited history.
func randomCalls(rnd *rand.Rand, key string) (calls []obj) {
	branches := key != "" && rnd.IntN(2) == 0
	histories := [][]any{say("hello from " + key)}
	for i := range 4 + rnd.IntN(8) {
		history := histories[len(histories)-1]
		if branches && rnd.IntN(3) == 0 {
			history = pick(rnd, histories)
		}
		id := fmt.Sprint(key, "-", i)
		output, next := say("a:"+pick(rnd, []string{"ok", "fine"})), say(pick(rnd, []string{"yes", "no"}))
		if branches {
			output = say("a:reply " + id)
		}
		if rnd.IntN(3) == 0 {
			output, next = say(callsTools(id+"a", id+"b")), say(toolResult(id+"a", "same"), toolResult(id+"b", "same"))
		}
		calls = append(calls, obj{
			"session_key": key, "call_id": id, "model": "m", "agent": pick(rnd, []string{"desk", "cabin"}), "usage": obj{"prompt_tokens": 10 + i, "completion_tokens": 1},
			"input": slices.Concat(say(pick(rnd, []string{"s:be brief", "s:be kind"})), history), "output": output,
		})
		histories = append(histories, slices.Concat(history, output, next))
	}
	return calls
}

// describeGraph returns the texts, relations, contexts and totals of a graph without its ids and times. A node is named by its
// text and by the names of the nodes that it follows, answers or was invoked by.
func (r *rig) describeGraph() (lines []string) {
	_, nodes, edges := r.export()
	parents := map[string]string{}
	for _, e := range edges {
		switch e.Type {
		case pb.EdgeType_EDGE_TYPE_FOLLOWS, pb.EdgeType_EDGE_TYPE_RESPONDS_TO:
			parents[e.FromNodeId] = e.ToNodeId
		case pb.EdgeType_EDGE_TYPE_INVOKES:
			parents[e.ToNodeId] = e.FromNodeId
		}
	}
	var name func(id string) string
	name = func(id string) string {
		n := nodes[id]
		if n == nil {
			return ""
		}
		t := n.GetToolInvocation()
		return fmt.Sprint(name(parents[id]), "/", n.Type.Number(), n.GetSession().GetMetadata(), n.GetPrompt().GetContent(), n.GetResponse().GetContent(),
			n.GetRecording().GetCall().GetCallId(), n.GetResponse().GetTokenUsage().GetTotalTokens(), t.GetParameters(), t.GetStatus(), t.GetResult(),
			n.GetAgent().GetName(), n.GetRecording().GetText(), n.GetRecording().GetInferred(), n.GetRecording().GetUnstated())
	}
	for id, n := range nodes {
		line := name(n.SessionId) + " has " + name(id)
		if n.GetResponse() != nil {
			for _, seen := range r.context(id).NodeIds {
				line += " saw " + name(seen)
			}
		}
		lines = append(lines, line)
	}
	for _, e := range edges {
		lines = append(lines, fmt.Sprint(name(e.FromNodeId), e.Type, name(e.ToNodeId)))
	}
	slices.Sort(lines)
	return lines
}

// Three servers share one log, so their plans conflict as those of three nodes do.
//
//test:norace
func TestOrderNodeAndRepetitionDoNotChangeTheGraph(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 25))
			calls := slices.Concat(randomCalls(rnd, "a"), randomCalls(rnd, "b"), randomCalls(rnd, ""))
			inOrder := start(t)
			for _, call := range calls {
				inOrder.record(call)
			}
			shuffled := slices.Clone(calls)
			for range len(calls) / 2 {
				shuffled = append(shuffled, pick(rnd, calls))
			}
			rnd.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
			log := fixture.NewLog(t)
			nodes := []*rig{startOn(t, log), startOn(t, log), startOn(t, log)}
			var all sync.WaitGroup
			for i, call := range shuffled {
				all.Go(func() {
					if _, err := nodes[i%len(nodes)].tryRecord(call); err != nil {
						t.Error(err)
					}
				})
				if seed%2 == 0 {
					all.Wait()
				}
			}
			all.Wait()
			if diff := cmp.Diff(inOrder.describeGraph(), nodes[0].describeGraph()); diff != "" {
				t.Errorf("(-in order +shuffled):\n%.3000s", diff)
			}
			for _, call := range calls {
				nodes[1].wantContext(call["call_id"].(string), call["input"].([]any)...)
			}
			nodes[0].checkState()
		})
	}
}

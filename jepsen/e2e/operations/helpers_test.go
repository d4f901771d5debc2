//go:build linux

package operations

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const rulesFile = "../../../deploy/prometheus/alerts.yaml"

func check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func must[T any](v T, err error) func(testing.TB) T {
	return func(tb testing.TB) T {
		tb.Helper()
		check(tb, err)
		return v
	}
}

func needTools(t *testing.T) {
	if os.Getenv("MEMORY_GRAPH_TEST_MONITORING") == "" {
		t.Skip("slow, and needs Prometheus, bash and curl: make test-monitoring runs it")
	}
}

func readFile(tb testing.TB, path string) string { return string(must(os.ReadFile(path))(tb)) }

func binary(tb testing.TB) string { return must(cluster.Binary(tb.Context(), tb.TempDir()))(tb) }

// eventually polls until try returns nil, and fails with its last error.
func eventually(tb testing.TB, try func() error) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), 3*time.Minute)
	defer cancel()
	for err := try(); err != nil; err = try() {
		select {
		case <-ctx.Done():
			tb.Fatal(err)
		case <-time.After(500 * time.Millisecond):
		}
	}
}

type rule struct {
	Alert, Record, Expr string
	Annotations         map[string]string
}

func readRules(t *testing.T) (all []rule) {
	var file struct{ Groups []struct{ Rules []rule } }
	check(t, yaml.Unmarshal([]byte(readFile(t, rulesFile)), &file))
	for _, group := range file.Groups {
		all = append(all, group.Rules...)
	}
	if len(all) == 0 {
		t.Fatal("there are no rules")
	}
	return all
}

// startCluster starts three nodes with TLS, an API key and encryption at rest.
func startCluster(tb testing.TB, binary string, args ...string) *cluster.Cluster {
	c := must(cluster.NewCluster(cluster.Config{
		Binary: binary, Dir: tb.TempDir(), Size: 3, Security: must(cluster.NewSecurity(tb.TempDir()))(tb),
		Args: append([]string{"--raft-timing", "wan"}, args...),
	}))(tb)
	tb.Cleanup(func() {
		if check(tb, c.Kill()); tb.Failed() {
			tb.Log(c.LastLogs(20))
		}
	})
	check(tb, c.Found(tb.Context()))
	return c
}

// callsPerConversation is even: every second call returns a tool's result to the model.
const callsPerConversation = 10

// conversation returns the calls of one session of an assistant with a tool, each with the whole history, and the bytes
// of distinct text in them. Words follow Zipf's law, so the text compresses about as well as prose.
func conversation(seed uint64) (calls []*pb.RecordCallRequest, textBytes int) {
	random := rand.New(rand.NewPCG(seed, 27))
	rank := rand.NewZipf(random, 1.1, 2, 50_000)
	text := func(size int) string {
		var b strings.Builder
		for b.Len() < size {
			n := rank.Uint64()
			for letters := (n + 1) * 0x9e3779b97f4a7c15; ; n, letters = n/4, letters/17 { // rarer words are longer
				if b.WriteByte("etaoinshrdlcumwfg"[letters%17]); n == 0 {
					break
				}
			}
			b.WriteByte(' ')
		}
		textBytes += b.Len()
		return b.String()
	}
	type object = map[string]any
	history := []any{object{"role": "system", "content": text(1500)}}
	for i := range callsPerConversation {
		tool := fmt.Sprintf("tool-%d-%d", seed, i/2)
		var input, output object
		if i%2 == 0 {
			input, output = object{"role": "user", "content": text(400)}, object{"role": "assistant", "tool_calls": []any{
				object{"id": tool, "type": "function", "function": object{"name": "search", "arguments": `{"query":"` + text(60) + `"}`}},
			}}
		} else {
			input, output = object{"role": "tool", "tool_call_id": tool, "content": text(2000)}, object{"role": "assistant", "content": text(1200)}
		}
		history = append(history, input)
		body, err := structpb.NewStruct(object{
			"input": history, "output": []any{output}, "usage": object{"prompt_tokens": textBytes / 4, "completion_tokens": 150},
		})
		if err != nil {
			panic(err) // all values are of JSON's types
		}
		calls = append(calls, &pb.RecordCallRequest{
			SessionKey: fmt.Sprint("session-", seed), CallId: fmt.Sprintf("call-%d-%d", seed, i), Model: "gpt-4o",
			SessionMetadata: map[string]string{"user": fmt.Sprint("user-", seed%1000)},
			Input:           body.Fields["input"], Output: body.Fields["output"], Usage: body.Fields["usage"].GetStructValue(),
		})
		history = append(history, output)
	}
	return calls, textBytes
}

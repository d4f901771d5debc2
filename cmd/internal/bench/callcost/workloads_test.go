//go:build !race

package callcost_test

import (
	"testing"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/traffic"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const roundsPerStart = 6

var trafficStart = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

// newTurns returns the turns of consecutive sessions.
func newTurns(firstSession, sessions int) (turns []traffic.Turn) {
	for number := firstSession; number < firstSession+sessions; number++ {
		start := trafficStart.Add(time.Duration(number) * 25 * time.Minute)
		turns = append(turns, traffic.Session(uint64(number), start)...)
	}
	return turns
}

// A workload sends turns in rounds. The indexer takes one step after each round.
type workload struct {
	name             string
	sessionsPerRound int
	requests         func(*testing.T, []traffic.Turn) []request
}

// A request sends a message that is already built, and checks the reply.
type request func(*grpc.ClientConn)

var workloads = []workload{
	{"otlp", 42, exportRequests}, // 504 spans; an exporter's full batch has 512
	{"record-call", 10, recordCallRequests},
	{"otlp-noted", 1, (&longConversation{}).exportRequests},
	{"interrupted", 1, (&longConversation{}).recordCallRequests},
}

func recordCallRequests(t *testing.T, turns []traffic.Turn) (requests []request) {
	for _, u := range turns {
		for i := range traffic.CallsPerTurn {
			call := u.RecordCall(i)
			requests = append(requests, func(conn *grpc.ClientConn) {
				reply, err := graphgrpc.NewCallServiceClient(conn).RecordCall(t.Context(), call)
				must(t, err)
				if len(reply.Refused)+len(reply.Warnings) > 0 {
					t.Fatalf("the call was not stored whole: %v", reply)
				}
			})
		}
	}
	return requests
}

// exportRequests returns one export, with an OpenInference trace for each turn.
func exportRequests(t *testing.T, turns []traffic.Turn) []request {
	export := traffic.Export(turns)
	return []request{func(conn *grpc.ClientConn) {
		reply, err := collector.NewTraceServiceClient(conn).Export(t.Context(), export)
		must(t, err)
		if reply.PartialSuccess != nil {
			t.Fatalf("the spans were not stored whole: %v", reply)
		}
	}}
}

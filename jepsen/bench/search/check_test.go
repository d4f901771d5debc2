package search

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var checkedCalls = flag.Int("calls", 100_000, "number of calls in BenchmarkCheck and BenchmarkWalk")

// addTwoWeeks records calls that end now, each a trace with a document. One in five is scored. In the second week a model
// fails and a source scores low, so that there are changes to explain. On the last day the other model fails, which is an onset.
func (s *server) addTwoWeeks(b *testing.B, n int) {
	const period, batchSize = 14 * 24 * time.Hour, 500
	r, began := rand.New(rand.NewPCG(1, 1)), time.Now().Add(-period)
	usage := must(structpb.NewStruct(map[string]any{"prompt_tokens": 900, "completion_tokens": 80}))(b)
	for first := 0; first < n; first += batchSize {
		calls, scores := &pb.RecordCallsRequest{}, &pb.BatchScoresRequest{}
		for i := first; i < min(n, first+batchSize); i++ {
			at, source := began.Add(period/time.Duration(n)*time.Duration(i)), fmt.Sprint("page-", r.IntN(20))
			call := &pb.RecordCallRequest{
				CallId: fmt.Sprint(i), SessionKey: fmt.Sprint("chat-", i/4), Model: []string{"gpt-4o", "gpt-4o-mini"}[r.IntN(2)],
				Input: structpb.NewStringValue(fmt.Sprint("question ", i)), Output: structpb.NewStringValue(fmt.Sprint("answer ", i)),
				StartTime: timestamppb.New(at), EndTime: timestamppb.New(at.Add(time.Duration(r.IntN(3000)) * time.Millisecond)),
				Usage: usage, Environment: "production", Documents: []*pb.Document{{Source: source, Text: source}},
			}
			if i > n/2 && call.Model == "gpt-4o" && r.IntN(10) == 0 {
				call.Error = "overloaded"
			}
			if i > n-n/14 && call.Model == "gpt-4o-mini" && i%3 == 0 {
				call.Error = "unavailable"
			}
			calls.Calls = append(calls.Calls, call)
			if i%5 == 0 {
				helpful := structpb.NewBoolValue(r.IntN(20) > 0 && (i < n/2 || source != "page-0"))
				scores.Scores = append(scores.Scores, &pb.Score{CallId: call.CallId, Name: "helpful", Value: helpful})
			}
		}
		for _, result := range must(graphgrpc.NewCallServiceClient(s.conn).RecordCalls(b.Context(), calls))(b).Results {
			if result.Error != nil {
				b.Fatal(result.Error)
			}
		}
		must(graphgrpc.NewScoreServiceClient(s.conn).Batch(b.Context(), scores))(b)
		must(graphgrpc.NewUsageServiceClient(s.conn).ListCalls(b.Context(), &pb.ListCallsRequest{Limit: 1}))(b) // waits for the index
	}
}

// BenchmarkCheck reports the server's CPU for one ListChanges, with all calls in the compared periods. added-MB is the
// growth of its resident memory, with garbage and the store's cache. needed-MB is that growth with little of either.
func BenchmarkCheck(b *testing.B) {
	dataDir := b.TempDir()
	s := start(b, dataDir, "--search=off", "--request-timeout=1h")
	s.addTwoWeeks(b, *checkedCalls)
	// restart returns the CPU time and the memory of a server that cannot reuse the memory of earlier work.
	restart := func(args ...string) (cpuSeconds, megabytes float64) {
		must(0, s.Stop(b.Context()))(b)
		s = start(b, dataDir, append(args, "--search=off", "--request-timeout=1h")...)
		return s.awaitIdle(b), s.residentMB(b)
	}

	cpuBefore, memoryBefore := restart()
	peak := 0.0
	for b.Loop() {
		s.check(b)
		peak = max(peak, s.residentMB(b))
	}
	b.ReportMetric((s.cpuSeconds(b)-cpuBefore)/float64(b.N), "cpu-s/op")
	b.ReportMetric(peak-memoryBefore, "added-MB")

	b.Setenv("GOGC", "20")
	_, memoryBefore = restart("--memory=256MiB")
	s.check(b)
	b.ReportMetric(s.residentMB(b)-memoryBefore, "needed-MB")
}

func (s *server) check(b *testing.B) {
	reply := must(graphgrpc.NewUsageServiceClient(s.conn).ListChanges(b.Context(), &pb.PeriodRequest{}))(b)
	if len(reply.Onsets) == 0 {
		b.Fatalf("got %v, want an onset", reply)
	}
}

func (s *server) residentMB(b *testing.B) float64 {
	return s.metric(b, "process_resident_memory_bytes") / 1e6
}

package search

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var (
	waitingPrompts = flag.Int("waiting-prompts", 10_000, "number of prompts that wait in BenchmarkPromptBacklog")
	backlogRound   = flag.Duration("backlog-round", 8*time.Second, "duration of each round of BenchmarkPromptBacklog")
)

// backlogUsers each have a fact.
const backlogUsers = 200

func callOf(history []*pb.RecordCallRequest, i int) *pb.RecordCallRequest {
	call := history[i%len(history)]
	session := i / callsPerSession
	return &pb.RecordCallRequest{
		SessionKey: fmt.Sprint(session), SessionMetadata: map[string]string{"user_id": fmt.Sprint(session % backlogUsers)},
		Input: structpb.NewStringValue(fmt.Sprint(call.Input.GetStringValue(), " ", i)), Output: call.Output,
	}
}

// setEmbedding pauses or resumes the job, and waits for the server to notice.
func (s *server) setEmbedding(b *testing.B, mode pb.ClusterJob_Mode) {
	must(graphgrpc.NewClusterServiceClient(s.conn).SetJob(b.Context(), &pb.ClusterSetJobRequest{Name: "embedding", Mode: mode}))(b)
	<-time.After(3 * time.Second)
}

// BenchmarkPromptBacklog reports what prompts that wait for the local model cost a client that records a call and asks for
// a profile ten times a second. Rounds with the job and without it alternate. It needs an idle machine.
func BenchmarkPromptBacklog(b *testing.B) {
	const rounds, batchSize = 6, 500
	history, facts := readHistory(b), readFactRows(b)
	s := startPaced(b, b.TempDir(), localModelArgs()...)
	calls, memories := graphgrpc.NewCallServiceClient(s.conn), graphgrpc.NewMemoryServiceClient(s.conn)
	for user := range backlogUsers {
		must(memories.Put(b.Context(), &pb.PutMemoryRequest{User: fmt.Sprint(user), Text: facts[user%topics][1]}))(b)
	}
	s.awaitVectors(b, backlogUsers)
	recorded := 0
	for recorded < *waitingPrompts {
		batch := &pb.RecordCallsRequest{}
		for ; len(batch.Calls) < batchSize; recorded++ {
			batch.Calls = append(batch.Calls, callOf(history, recorded))
		}
		must(calls.RecordCalls(b.Context(), batch))(b)
	}
	s.awaitIndex(b)
	seconds := map[string][]float64{}
	timed := func(name string, request func()) {
		began := time.Now()
		request()
		seconds[name] = append(seconds[name], time.Since(began).Seconds())
	}
	modes := map[string]pb.ClusterJob_Mode{"paused": pb.ClusterJob_MODE_PAUSED, "running": pb.ClusterJob_MODE_RUNNING}
	for _, name := range slices.Repeat([]string{"paused", "running"}, rounds) {
		s.setEmbedding(b, modes[name])
		for ticks, end := time.Tick(100*time.Millisecond), time.Now().Add(*backlogRound); (<-ticks).Before(end); recorded++ {
			req := &pb.RecallRequest{Q: facts[recorded%len(facts)][2], User: fmt.Sprint(recorded % backlogUsers), Profile: true}
			timed(name+"-profile", func() { must(memories.Recall(b.Context(), req))(b) })
			timed(name+"-record", func() { must(calls.RecordCall(b.Context(), callOf(history, recorded)))(b) })
		}
	}
	for i := range rounds {
		timed("new-memory", func() { s.rememberAndAwait(b, fmt.Sprint("new-", i)) })
	}
	for name, all := range seconds {
		reportPercentiles(b, name, all)
	}
	for _, job := range must(graphgrpc.NewClusterServiceClient(s.conn).Jobs(b.Context(), &pb.ClusterJobsRequest{}))(b).Jobs {
		if job.Name == "embedding" {
			b.Logf("of %d calls: %s", recorded, job.Detail)
		}
	}
}

// rememberAndAwait returns once a new user's memory is recalled by its meaning.
func (s *server) rememberAndAwait(b *testing.B, user string) {
	memories := graphgrpc.NewMemoryServiceClient(s.conn)
	must(memories.Put(b.Context(), &pb.PutMemoryRequest{User: user, Text: "Drives a Volvo"}))(b)
	for range time.Tick(50 * time.Millisecond) {
		reply := must(memories.Recall(b.Context(), &pb.RecallRequest{User: user, Q: "Which car do I have?"}))(b)
		if strings.Contains(reply.Text, "Volvo") {
			return
		}
	}
}

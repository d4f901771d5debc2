package search

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	harness "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var (
	profileCalls    = flag.Int("profile-calls", 240_000, "number of calls in BenchmarkProfileCost, at least 400 for each of -profile-sessions")
	sessionsPerUser = flag.Int("profile-sessions", factsPerUser, "number of sessions of each user in BenchmarkProfileCost, at least 5")
)

const (
	callsPerSession = 4
	factsPerUser    = 5
	askingUsers     = 100
)

// exchangeOf returns the generated question and answer of a call.
func exchangeOf(call int) (question, answer string) {
	r := rand.New(rand.NewPCG(uint64(call), 2))
	words := func(count int) string {
		var text []byte
		for range count {
			text = appendWord(text, r, 10)
		}
		return string(text)
	}
	return words(12), words(100)
}

// addUsers spreads the sessions of each user over the store. The first five of a user who will ask have a fact each.
func (s *server) addUsers(b *testing.B, calls int) {
	const batchSize = 500
	users := calls / callsPerSession / *sessionsPerUser
	for first := 0; first < calls; first += batchSize {
		batch := &pb.RecordCallsRequest{}
		for i := first; i < min(calls, first+batchSize); i++ {
			question, answer := exchangeOf(i)
			session := i / callsPerSession
			batch.Calls = append(batch.Calls, &pb.RecordCallRequest{
				SessionKey: fmt.Sprint(session), SessionMetadata: map[string]string{"user_id": fmt.Sprint(session % users)},
				Input: structpb.NewStringValue(question), Output: structpb.NewStringValue(answer),
			})
		}
		facts := &pb.BatchMemoriesRequest{}
		for i, result := range must(graphgrpc.NewCallServiceClient(s.conn).RecordCalls(b.Context(), batch))(b).Results {
			if result.Error != nil {
				b.Fatal(result.Error)
			}
			session := (first + i) / callsPerSession
			user := session % users
			hasFact := user < askingUsers && session/users < factsPerUser
			if hasFact && i%callsPerSession == 0 {
				text := "Said " + batch.Calls[i].Input.GetStringValue()
				facts.Puts = append(facts.Puts, &pb.PutMemoryRequest{User: fmt.Sprint(user), Text: text, SourceIds: []string{result.Call.PromptId}})
			}
		}
		if len(facts.Puts) > 0 {
			must(graphgrpc.NewMemoryServiceClient(s.conn).Batch(b.Context(), facts))(b)
		}
		s.awaitIndex(b)
	}
}

func (s *server) cpuSeconds(b *testing.B) float64 { return s.metric(b, "process_cpu_seconds_total") }

// metric returns the value of a metric without labels.
func (s *server) metric(b *testing.B, name string) (number float64) {
	reply := must(http.Get("http://" + s.MetricsAddress() + "/metrics"))(b)
	page := must(io.ReadAll(reply.Body))(b)
	must(0, reply.Body.Close())(b)
	_, value, _ := strings.Cut(string(page), "\n"+name+" ")
	must(fmt.Sscan(value, &number))(b)
	return number
}

// awaitIdle waits for the compactions that follow a start, and returns the CPU time so far.
func (s *server) awaitIdle(b *testing.B) float64 {
	samples := time.NewTicker(time.Second)
	defer samples.Stop()
	for {
		before := s.cpuSeconds(b)
		<-samples.C
		if now := s.cpuSeconds(b); now-before < 0.05 {
			return now
		}
	}
}

// askProfiles has each user repeat an earlier question, and returns the blocks.
func (s *server) askProfiles(b *testing.B, recent bool) (blocks []string) {
	var seconds []float64
	before := s.awaitIdle(b)
	for user := range askingUsers {
		question, _ := exchangeOf(user*callsPerSession + 1)
		req := &pb.RecallRequest{Q: question, User: fmt.Sprint(user), Profile: true, RecentMessages: recent}
		began := time.Now()
		reply := must(graphgrpc.NewMemoryServiceClient(s.conn).Recall(b.Context(), req))(b)
		seconds = append(seconds, time.Since(began).Seconds())
		if len(reply.Items) <= factsPerUser || len(reply.Warnings) > 0 {
			b.Fatalf("the profile is incomplete: %v", reply)
		}
		blocks = append(blocks, reply.Text)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(1000*(s.cpuSeconds(b)-before)/askingUsers, "cpu-ms")
	reportPercentiles(b, "profile", seconds)
	return blocks
}

// BenchmarkProfileCost reports the server's CPU for a user's profile. The last release and this build take turns
// on one store, and must return the same blocks.
func BenchmarkProfileCost(b *testing.B) {
	released := os.Getenv("MEMORY_GRAPH_RELEASED")
	if released == "" {
		skip(b, "MEMORY_GRAPH_RELEASED is not set")
	}
	current := must(harness.Binary(b.Context(), b.TempDir()))(b)
	model := httptest.NewServer(http.NotFoundHandler()) // no session becomes idle, so it gets no request
	defer model.Close()
	dir := b.TempDir()
	args := []string{"--extraction-url", model.URL, "--extraction-model", "m", "--extraction-rules", "users/{user_id}", "--extraction-idle", "24h"}
	s := start(b, dir, args...)
	s.addUsers(b, *profileCalls)
	b.Logf("loading took %.0f s of CPU", s.cpuSeconds(b))
	want := s.askProfiles(b, false) // stores the receipts
	must(0, s.Stop(b.Context()))(b)
	binaries := map[string]string{"released": released, "current": current, "recent": current}
	for _, name := range slices.Repeat([]string{"released", "current", "recent"}, 3) {
		b.Run(name, func(b *testing.B) {
			s := startBinary(b, binaries[name], dir, args...)
			if got := s.askProfiles(b, name == "recent"); name != "recent" && !slices.Equal(got, want) {
				b.Error("the blocks differ")
			}
			must(0, s.Stop(b.Context()))(b)
		})
	}
}

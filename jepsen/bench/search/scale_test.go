package search

import (
	"bufio"
	"encoding/json"
	"errors"
	"flag"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var nodes = flag.Int("nodes", 1_000_000, "number of 1-kB nodes in BenchmarkScale")

const (
	nodeBytes    = 1000
	sessionTurns = 40
	vocabulary   = 500_000
	queries      = 100
	writers      = 16
)

// appendWord appends a word by Zipf's law, of a rank from 1 to the size of the vocabulary. Common words are short.
func appendWord(b []byte, r *rand.Rand, lowestRank float64) []byte {
	const consonants, vowels = "bcdfghjklmnprtvz", "aiou"
	for n := 64 + int(lowestRank*math.Pow(vocabulary/lowestRank, r.Float64())); n > 0; n /= 64 {
		b = append(b, consonants[n%16], vowels[n/16%4])
	}
	return append(b, ' ')
}

func sessionTexts(session int) (prompts []*pb.PromptNode) {
	r := rand.New(rand.NewPCG(uint64(session), 1))
	for range sessionTurns {
		b := make([]byte, 0, nodeBytes+16)
		for len(b) < nodeBytes {
			b = appendWord(b, r, 1)
		}
		prompts = append(prompts, &pb.PromptNode{Content: string(b)})
	}
	return prompts
}

// fill stores sessions, waits for the index if there is one, and returns the nodes per second.
func (s *server) fill(b *testing.B, sessions int, indexed bool) float64 {
	began, errs := time.Now(), make([]error, writers)
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for n := w; n < sessions && errs[w] == nil; n += writers {
				_, errs[w] = s.addSession(b.Context(), time.Unix(1_700_000_000+60*int64(n), 0), sessionTexts(n))
			}
		})
	}
	all.Wait()
	if must(0, errors.Join(errs...))(b); indexed {
		s.awaitIndex(b)
	}
	return float64(sessions*sessionTurns) / time.Since(began).Seconds()
}

// queryTexts have one to five words from the distribution of the corpus without its 30 commonest words, which in a
// language are stop words. The commonest word of a query can be in a third of the nodes.
func queryTexts() (texts []string) {
	r := rand.New(rand.NewPCG(0, 2))
	for i := range queries {
		var b []byte
		for range 1 + i%5 {
			b = appendWord(b, r, 30)
		}
		texts = append(texts, string(b))
	}
	return texts
}

func reportPercentiles(b *testing.B, name string, seconds []float64) {
	slices.Sort(seconds)
	b.ReportMetric(1000*seconds[len(seconds)/2], name+"-p50-ms")
	b.ReportMetric(1000*seconds[len(seconds)*95/100], name+"-p95-ms")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkScale fills a node with search off and restarts it with search on. It reports the speed of building the index,
// its size after compaction, the latency of queries, each asked once, here and in SQLite FTS5, and that of the console.
func BenchmarkScale(b *testing.B) {
	dir, sessions := b.TempDir(), *nodes/sessionTurns
	compacted := func(s *server) float64 {
		reply := must(graphgrpc.NewClusterServiceClient(s.conn).Compact(b.Context(), &pb.ClusterCompactRequest{}))(b)
		return float64(reply.GetStoreBytesAfter())
	}
	s := start(b, dir, "--search=off", "--request-timeout=1h")
	s.fill(b, sessions, false)
	without := compacted(s)
	must(0, s.Stop(b.Context()))(b)

	began := time.Now()
	s = start(b, dir, "--request-timeout=1h")
	s.awaitIndex(b)
	building := time.Since(began)
	b.Run("search", func(b *testing.B) {
		var seconds []float64
		for _, q := range queryTexts() {
			began := time.Now()
			must(s.search.Search(b.Context(), &pb.SearchRequest{Q: q}))(b)
			seconds = append(seconds, time.Since(began).Seconds())
		}
		reportPercentiles(b, "search", seconds)
		b.ReportMetric(float64(*nodes)/building.Seconds(), "built-nodes/s")
		b.ReportMetric(100*(compacted(s)-without)/float64(*nodes*nodeBytes), "index-%-of-text")
	})
	must(0, s.Kill())(b)
	b.Run("fts5", func(b *testing.B) { reportPercentiles(b, "fts5", measureFTS5(b, sessions)) })
}

func measureFTS5(b *testing.B, sessions int) (seconds []float64) {
	dir := b.TempDir()
	file := must(os.Create(filepath.Join(dir, "corpus.txt")))(b)
	corpus := bufio.NewWriter(file)
	for n := range sessions {
		for _, p := range sessionTexts(n) {
			must(corpus.WriteString(p.GetContent() + "\n"))(b)
		}
	}
	must(0, errors.Join(corpus.Flush(), file.Close(), os.WriteFile(filepath.Join(dir, "queries.txt"), []byte(strings.Join(queryTexts(), "\n")), 0o600)))(b)
	python := exec.CommandContext(b.Context(), "python3", filepath.Join("testdata", "fts5.py"), dir)
	python.Stderr = os.Stderr
	must(0, json.Unmarshal(must(python.Output())(b), &seconds))(b)
	return seconds
}

// BenchmarkWriteCost compares the throughput of writes with and without the index, counting the time that the index needs
// to catch up: in batches of 40 prompts, and of one AddPrompt at a time from each of 64 clients.
func BenchmarkWriteCost(b *testing.B) {
	count := max(*nodes/20, 2000)
	for name, write := range map[string]func(s *server, indexed bool) float64{
		"batch":  func(s *server, indexed bool) float64 { return s.fill(b, 2*count/sessionTurns, indexed) },
		"single": func(s *server, indexed bool) float64 { return s.addPrompts(b, count/sessionTurns, indexed) },
	} {
		perSecond := map[string]float64{}
		for _, mode := range []string{"off", "on", "on", "off"} { // so that drift of the machine affects both alike
			s := start(b, b.TempDir(), "--search="+mode)
			perSecond[mode] += write(s, mode == "on") / 2
			must(0, s.Kill())(b)
		}
		b.ReportMetric(perSecond["off"], name+"-off-nodes/s")
		b.ReportMetric(100*(1-perSecond["on"]/perSecond["off"]), name+"-%-slower")
	}
	b.ReportMetric(0, "ns/op")
}

func (s *server) addPrompts(b *testing.B, sessions int, indexed bool) float64 {
	const clients = 64
	graph, began, errs := graphgrpc.NewMemoryGraphServiceClient(s.conn), time.Now(), make([]error, clients)
	var all sync.WaitGroup
	for c := range clients {
		all.Go(func() {
			for n := c; n < sessions && errs[c] == nil; n += clients {
				session, err := graph.CreateSession(b.Context(), &pb.CreateSessionRequest{})
				for _, p := range sessionTexts(n) {
					if err == nil {
						_, err = graph.AddPrompt(b.Context(), &pb.AddPromptRequest{SessionId: session.GetId(), Content: p.GetContent()})
					}
				}
				errs[c] = err
			}
		})
	}
	all.Wait()
	if must(0, errors.Join(errs...))(b); indexed {
		s.awaitIndex(b)
	}
	return float64(sessions*sessionTurns) / time.Since(began).Seconds()
}

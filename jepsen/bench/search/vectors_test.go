package search

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

var (
	embeddingPython = flag.String("embedding-python", "", "Python with the packages of testdata/embedding-requirements.txt")
	embeddingURL    = flag.String("embedding-url", "", "a running endpoint, in place of -embedding-python")
	embeddingModel  = flag.String("embedding-model", "all-MiniLM-L6-v2", "the model of -embedding-url")
)

// startEndpoint returns the URL of an embedding endpoint.
func startEndpoint(b *testing.B) string {
	if *embeddingURL != "" {
		return *embeddingURL
	}
	if *embeddingPython == "" {
		b.Skip("needs a model: make bench NAME=search VECTORS=1")
	}
	endpoint := exec.CommandContext(b.Context(), *embeddingPython, "testdata/embedding_server.py")
	endpoint.Stderr = os.Stderr
	out := must(endpoint.StdoutPipe())(b)
	must(0, endpoint.Start())(b)
	b.Cleanup(func() { _ = endpoint.Wait() }) // the context has killed it
	return strings.TrimSpace(must(bufio.NewReader(out).ReadString('\n'))(b))
}

// BenchmarkLoCoMoWithVectors is BenchmarkLoCoMo with a model. It also counts the hits of nonsense queries.
func BenchmarkLoCoMoWithVectors(b *testing.B) {
	url := startEndpoint(b)
	nonsenseHits := 0
	benchmarkRanking(b, readLoCoMo(b), func(s *server, c conversation) {
		s.awaitVectors(b, len(c.Turns))
		for _, q := range []string{"asdfgh qwerty", "xyzzy plugh", "zxqv", "blorptastic snarfle", "qwxzjk 84721"} {
			nonsenseHits += len(must(s.search.Search(b.Context(), &pb.SearchRequest{Q: q}))(b).GetHits())
		}
	}, "--embedding-url", url, "--embedding-model", *embeddingModel)
	b.ReportMetric(float64(nonsenseHits), "nonsense-hits")
}

// awaitVectors returns once the server has embedded so many texts.
func (s *server) awaitVectors(b *testing.B, texts int) {
	want := fmt.Sprintf("memory_graph_job_events_total{name=\"embedding\"} %d\n", texts)
	for poll, timeout := time.Tick(time.Second), time.After(20*time.Minute); ; {
		reply := must(http.Get("http://" + s.MetricsAddress() + "/metrics"))(b)
		metrics := must(io.ReadAll(reply.Body))(b)
		if must(0, reply.Body.Close())(b); strings.Contains(string(metrics), want) {
			return
		}
		select {
		case <-poll:
		case <-timeout:
			b.Fatalf("%d texts were not embedded in time:\n%s", texts, s.Logs())
		}
	}
}

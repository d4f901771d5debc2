package otlp_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
)

// phoenixPatience is how long Phoenix may take to start, or to store one more span.
const phoenixPatience = 5 * time.Minute

// benchmarkPhoenix sends the spans of BenchmarkIngest to Arize Phoenix on SQLite. Phoenix acknowledges a span once it
// is in a queue in memory (accepted/s), so spans/s is timed until its API counts all of them.
func benchmarkPhoenix(b *testing.B) {
	python := os.Getenv("MEMORY_GRAPH_PHOENIX_PYTHON")
	if python == "" {
		b.Skip("needs Arize Phoenix: make bench NAME=otlp PHOENIX=1 runs it")
	}
	batches, spans := ingestBatches(b)
	otlpAddress, api := startPhoenix(b, python, spans)
	traces := collector.NewTraceServiceClient(dial(b, otlpAddress))
	if n := phoenixSpans(b, api); n != 0 { // the first query is also the slowest
		b.Fatalf("a new Phoenix has %d spans", n)
	}
	b.ResetTimer()
	inParallel(b, exporters, batches, func(req *collector.ExportTraceServiceRequest) error {
		// No deadline and no retry: Phoenix would queue a part of the batch twice.
		_, err := traces.Export(b.Context(), req)
		return err
	})
	b.ReportMetric(float64(spans)/b.Elapsed().Seconds(), "accepted/s")
	poll := time.NewTicker(time.Second)
	defer poll.Stop()
	for stored, grew := 0, time.Now(); stored != spans; {
		<-poll.C
		if n := phoenixSpans(b, api); n > stored {
			stored, grew = n, time.Now()
		} else if time.Since(grew) > phoenixPatience {
			b.Fatalf("Phoenix has stored %d spans, want %d", stored, spans)
		}
	}
	b.StopTimer()
	b.ReportMetric(float64(spans)/b.Elapsed().Seconds(), "spans/s")
}

// startPhoenix starts Phoenix on free loopback ports, with a queue that holds all spans, and returns its addresses.
func startPhoenix(b *testing.B, python string, spans int) (otlpAddress, api string) {
	ctx, kill := context.WithCancel(b.Context())
	dir := b.TempDir()
	cmd := exec.CommandContext(ctx, python, must[string](b)(filepath.Abs(filepath.Join("testdata", "run_phoenix.py"))), "serve")
	// Nothing is inherited, so that no proxy, exporter or database setting applies.
	cmd.Dir, cmd.Env = dir, []string{
		"HOME=" + dir, "PHOENIX_WORKING_DIR=" + dir, "PHOENIX_HOST=127.0.0.1", "PHOENIX_PORT=0", "PYTHONUNBUFFERED=1",
		"PHOENIX_TELEMETRY_ENABLED=false", "PHOENIX_ALLOW_EXTERNAL_RESOURCES=false", "PHOENIX_DISABLE_AGENT_ASSISTANT=true",
		"PHOENIX_ENABLE_MCP_SERVER=false", "PHOENIX_ALLOWED_SANDBOX_PROVIDERS=NONE", "DO_NOT_TRACK=1",
		"PHOENIX_MAX_SPANS_QUEUE_SIZE=" + strconv.Itoa(spans+1),
	}
	output := must[io.ReadCloser](b)(cmd.StdoutPipe())
	cmd.Stderr = cmd.Stdout
	check(b, cmd.Start())
	b.Cleanup(func() {
		kill()
		_ = cmd.Wait() // the error only says that it was killed
	})
	defer time.AfterFunc(phoenixPatience, kill).Stop()
	var log strings.Builder
	running, addresses := regexp.MustCompile(`(OTLP|Uvicorn) running on (\S+)`), map[string]string{}
	for lines := bufio.NewScanner(output); len(addresses) < 2; {
		if !lines.Scan() {
			b.Fatalf("Phoenix did not start:\n%s", &log)
		}
		log.WriteString(lines.Text() + "\n")
		if match := running.FindStringSubmatch(lines.Text()); match != nil {
			addresses[match[1]] = match[2]
		}
	}
	go func() { _, _ = io.Copy(io.Discard, output) }() // ends when Wait closes the pipe
	return addresses["OTLP"], addresses["Uvicorn"]
}

// phoenixSpans returns the number of spans that Phoenix's API can read.
func phoenixSpans(b *testing.B, api string) (total int) {
	body := must[[]byte](b)(get(b.Context(), api+"/graphql?query="+url.QueryEscape("{projects{edges{node{recordCount}}}}")))
	var reply struct {
		Errors []any
		Data   struct {
			Projects struct {
				Edges []struct{ Node struct{ RecordCount int } }
			}
		}
	}
	if err := json.Unmarshal(body, &reply); err != nil || len(reply.Errors) > 0 {
		b.Fatalf("Phoenix replied %.500s: %v", body, err)
	}
	for _, edge := range reply.Data.Projects.Edges {
		total += edge.Node.RecordCount
	}
	return total
}

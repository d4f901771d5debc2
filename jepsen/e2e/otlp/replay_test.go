package otlp_test

// This file measures what a call costs the server, beside the last release and the floor.

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const clients, spansPerExport = 64, 32

// A protocol is a way to send calls.
type protocol struct {
	name string
	// encode returns the requests of a round, as they are on the wire.
	encode func(b *testing.B, round []modelCall) [][]byte
	// decode is the least that any server must do to read a request.
	decode func(request []byte) error
	send   func(b *testing.B, s benchServer, request []byte) error
}

func BenchmarkReplayCalls(b *testing.B) {
	replayAll(b, protocol{
		name: "http", decode: func(request []byte) error { return json.Unmarshal(request, &json.RawMessage{}) },
		encode: func(_ *testing.B, round []modelCall) (requests [][]byte) {
			for _, call := range round {
				requests = append(requests, call.recordCall())
			}
			return requests
		},
		send: func(b *testing.B, s benchServer, request []byte) error {
			return s.post(b, "/v1/calls", request, "Content-Type", "application/json", "Idempotency-Key", rand.Text(), "memory-graph-key-life", "retry")
		},
	}, protocol{
		name: "grpc", decode: func(request []byte) error { return proto.Unmarshal(request, &pb.RecordCallRequest{}) },
		encode: func(b *testing.B, round []modelCall) (requests [][]byte) {
			for _, call := range round {
				req := &pb.RecordCallRequest{}
				check(b, protojson.Unmarshal(call.recordCall(), req))
				requests = append(requests, must[[]byte](b)(proto.Marshal(req)))
			}
			return requests
		},
		send: func(b *testing.B, s benchServer, request []byte) error {
			ctx := metadata.AppendToOutgoingContext(b.Context(), "idempotency-key", rand.Text(), "memory-graph-key-life", "retry")
			_, err := graphgrpc.NewCallServiceClient(s.conn).RecordCall(ctx, encoded(&pb.RecordCallRequest{}, request))
			return err
		},
	})
}

// encoded returns a message that is sent as the given bytes.
func encoded[M proto.Message](empty M, wire []byte) M {
	empty.ProtoReflect().SetUnknown(wire)
	return empty
}

func BenchmarkReplayOTLP(b *testing.B) {
	of := func(name string, span func(modelCall) *tracepb.Span, send func(*testing.B, benchServer, []byte) error) protocol {
		return protocol{
			name: name, send: send, decode: func(wire []byte) error { return proto.Unmarshal(wire, &collector.ExportTraceServiceRequest{}) },
			encode: func(b *testing.B, round []modelCall) (requests [][]byte) {
				for _, req := range exports(round, span) {
					requests = append(requests, must[[]byte](b)(proto.Marshal(req)))
				}
				return requests
			},
		}
	}
	overHTTP := func(b *testing.B, s benchServer, request []byte) error {
		return s.post(b, "/v1/traces", request, "Content-Type", "application/x-protobuf")
	}
	overGRPC := func(b *testing.B, s benchServer, request []byte) error {
		_, err := collector.NewTraceServiceClient(s.conn).Export(b.Context(), encoded(&collector.ExportTraceServiceRequest{}, request))
		return err
	}
	replayAll(b, of("openinference-http", modelCall.openInference, overHTTP), of("openinference-grpc", modelCall.openInference, overGRPC),
		of("genai-http", modelCall.genAI, overHTTP))
}

func exports(round []modelCall, span func(modelCall) *tracepb.Span) (requests []*collector.ExportTraceServiceRequest) {
	for calls := range slices.Chunk(round, spansPerExport) {
		var spans []*tracepb.Span
		for _, call := range calls {
			spans = append(spans, span(call))
		}
		requests = append(requests, request(spans...))
	}
	return requests
}

func replayAll(b *testing.B, protocols ...protocol) {
	data := readCorpus(b)
	for _, p := range protocols {
		// What is not measured warms the servers up, or stores the long histories.
		b.Run("tau-bench/"+p.name, func(b *testing.B) { p.replay(b, rounds(data.short(9000, 32))[:4], rounds(data.short(0, 64))) })
		b.Run("1000-messages/"+p.name, func(b *testing.B) {
			all := rounds(data.long(8, 1000, 11))
			p.replay(b, all[:1], all[1:])
		})
	}
}

// replay sends each round to this build and then to the release, so that both meet the same noise.
func (p protocol) replay(b *testing.B, before, measured [][]modelCall) {
	servers := startCompared(b)
	send := func(s benchServer, requests [][]byte) {
		inParallel(b, clients, requests, func(request []byte) error { return p.send(b, s, request) })
	}
	for _, round := range before {
		for _, s := range servers {
			send(s, p.encode(b, round))
		}
	}
	var wire [][][]byte
	for _, round := range measured {
		wire = append(wire, p.encode(b, round))
	}
	calls := len(slices.Concat(measured...))
	compare(b, servers, calls, len(wire), func(s benchServer, round int) { send(s, wire[round]) })
	for _, s := range servers {
		usage := must[*pb.UsageResponse](b)(graphgrpc.NewUsageServiceClient(s.conn).Usage(b.Context(), &pb.UsageRequest{}))
		if got, want := usage.GetTotal().GetPromptTokens(), int64(promptTokens*(calls+len(slices.Concat(before...)))); got != want {
			b.Fatalf("usage counts %d prompt tokens, want %d", got, want)
		}
	}
	b.ReportMetric(p.floor(b, slices.Concat(wire...), calls), "floor-ms/call")
}

// floor returns the CPU time for decoding and hashing a call, and for its share of a synced log append of 32 calls.
func (p protocol) floor(b *testing.B, requests [][]byte, calls int) (ms float64) {
	const callsPerAppend, bytesPerCall = 32, 3500
	log := must[*os.File](b)(os.Create(filepath.Join(b.TempDir(), "log")))
	defer func() { check(b, log.Close()) }()
	start := cpuTime(b)
	for _, request := range requests {
		check(b, p.decode(request))
		_ = sha256.Sum256(request)
	}
	for range calls / callsPerAppend {
		must[int](b)(log.Write(make([]byte, callsPerAppend*bytesPerCall)))
		check(b, log.Sync())
	}
	return (cpuTime(b) - start).Seconds() * 1000 / float64(calls)
}

// BenchmarkReplayPrompts adds the users' messages of tau-bench with AddPrompt.
func BenchmarkReplayPrompts(b *testing.B) {
	const rounds, perRound = 10, 1000
	var texts []string
	for _, m := range slices.Concat(readCorpus(b).conversations...) {
		if m.Role == "user" {
			texts = append(texts, m.Content)
		}
	}
	servers, prompts := startCompared(b), map[benchServer][]*pb.AddPromptRequest{}
	for _, s := range servers {
		for range clients {
			session := must[*pb.Session](b)(graphgrpc.NewMemoryGraphServiceClient(s.conn).CreateSession(b.Context(), &pb.CreateSessionRequest{}))
			prompts[s] = append(prompts[s], &pb.AddPromptRequest{SessionId: session.Id})
		}
		for i := clients; i < clients+rounds*perRound; i++ {
			prompts[s] = append(prompts[s], &pb.AddPromptRequest{SessionId: prompts[s][i%clients].SessionId, Content: texts[i%len(texts)]})
		}
	}
	compare(b, servers, rounds*perRound, rounds, func(s benchServer, round int) {
		inParallel(b, clients, prompts[s][clients+round*perRound:][:perRound], func(req *pb.AddPromptRequest) error {
			_, err := graphgrpc.NewMemoryGraphServiceClient(s.conn).AddPrompt(b.Context(), req)
			return err
		})
	})
}

// startCompared starts this build and the last release, each on one core.
func startCompared(b *testing.B) []benchServer {
	released := os.Getenv("MEMORY_GRAPH_RELEASED")
	if released == "" {
		b.Skip("needs the last release: make bench NAME=calls and make bench NAME=otlp run it")
	}
	b.Setenv("GOMAXPROCS", "1")
	return []benchServer{startBenchServer(b, must[string](b)(cluster.Binary(b.Context(), b.TempDir())), false), startBenchServer(b, released, false)}
}

// compare runs the rounds on both servers in turn, and reports what a call cost each.
func compare(b *testing.B, servers []benchServer, calls, rounds int, run func(s benchServer, round int)) {
	before := []cost{servers[0].cost(b), servers[1].cost(b)}
	stop := servers[0].profile(b)
	for round := range rounds {
		for _, s := range servers {
			run(s, round)
		}
	}
	stop()
	var ms []float64
	for i, prefix := range []string{"", "released-"} {
		after := servers[i].cost(b)
		ms = append(ms, (after.seconds-before[i].seconds)*1000/float64(calls))
		b.ReportMetric(ms[i], prefix+"ms/call")
		b.ReportMetric((after.objects-before[i].objects)/float64(calls), prefix+"allocs/call")
		b.ReportMetric((after.bytes-before[i].bytes)/1000/float64(calls), prefix+"kB/call")
	}
	b.ReportMetric(ms[1]/ms[0], "times-cheaper")
	b.ReportMetric(0, "ns/op")
}

// A cost is the CPU time and the allocations of a server so far.
type cost struct{ seconds, objects, bytes float64 }

// cost first waits until the search and usage indexes are current.
func (s benchServer) cost(b *testing.B) cost {
	must[*pb.SearchResponse](b)(graphgrpc.NewSearchServiceClient(s.conn).Search(b.Context(), &pb.SearchRequest{Q: "zzzz"}))
	must[*pb.UsageResponse](b)(graphgrpc.NewUsageServiceClient(s.conn).Usage(b.Context(), &pb.UsageRequest{}))
	page := must[[]byte](b)(get(b.Context(), "http://"+s.node.MetricsAddress()+"/metrics"))
	metric := func(name string) float64 {
		match := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindSubmatch(page)
		if match == nil {
			b.Fatalf("the server has no metric %s", name)
		}
		return must[float64](b)(strconv.ParseFloat(string(match[1]), 64))
	}
	return cost{metric("process_cpu_seconds_total"), metric("go_memstats_mallocs_total"), metric("go_memstats_alloc_bytes_total")}
}

var benchClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}}

// post sends a request with headers, given as names and values.
func (s benchServer) post(b *testing.B, path string, body []byte, headers ...string) error {
	req, err := http.NewRequestWithContext(b.Context(), http.MethodPost, "http://"+s.node.Address()+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	for pair := range slices.Chunk(append(headers, "memory-graph-timeout", "5m"), 2) {
		req.Header.Set(pair[0], pair[1])
	}
	reply, err := benchClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = reply.Body.Close() }()
	text, err := io.ReadAll(reply.Body)
	if err == nil && reply.StatusCode != http.StatusOK {
		err = fmt.Errorf("POST %s: %s: %.200s", path, reply.Status, text)
	}
	return err
}

// BenchmarkReplayCallsWithPhotos posts calls that each have another photo of 3 MB. The floor decodes and hashes a request.
func BenchmarkReplayCallsWithPhotos(b *testing.B) {
	const calls, photoBytes = 40, 3_000_000
	const format = `{"session_key": "chat-%d", "model": "gpt-4o", "output": "A cat.", "input": [{"role": "user", "content": [
		{"type": "text", "text": "What is it?"}, {"type": "image_url", "image_url": {"url": "data:image/jpeg;base64,%s"}}]}]}`
	var requests [][]byte
	for i := range calls {
		photo := make([]byte, photoBytes)
		must[int](b)(rand.Read(photo))
		requests = append(requests, fmt.Appendf(nil, format, i, base64.StdEncoding.EncodeToString(photo)))
	}
	compare(b, startCompared(b), calls, calls, func(s benchServer, round int) {
		check(b, s.post(b, "/v1/calls", requests[round], "Content-Type", "application/json"))
	})
	overHTTP := protocol{decode: func(request []byte) error { return json.Unmarshal(request, new(any)) }}
	b.ReportMetric(overHTTP.floor(b, requests, calls), "floor-ms/call")
}

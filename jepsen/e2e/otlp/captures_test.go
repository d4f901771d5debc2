package otlp_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/metadata"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// Each capture goes into a tenant of its own: all its requests at once, each twice, spread over three Raft nodes.
func TestCapturesGiveTheirTotalsOnACluster(t *testing.T) {
	found := must[[]string](t)(filepath.Glob(filepath.Join(capturesDir, "*", "expected.json")))
	if len(found) == 0 {
		t.Fatalf("no OTLP captures in %s", capturesDir)
	}
	addresses := startCluster(t).Addresses()
	conn := dial(t, addresses[0])
	for _, path := range found {
		tenant := strings.ReplaceAll(filepath.Base(filepath.Dir(path)), ".", "-")
		must[*pb.Tenant](t)(graphgrpc.NewTenantServiceClient(conn).Create(t.Context(), &pb.CreateTenantRequest{Name: tenant}))
		files := must[[]string](t)(filepath.Glob(filepath.Join(filepath.Dir(path), "[0-9]*")))
		var all sync.WaitGroup
		for i, file := range slices.Concat(files, files) {
			body := must[[]byte](t)(os.ReadFile(file))
			all.Go(func() { post(t, addresses[i%len(addresses)], tenant, filepath.Base(file), body) })
		}
		all.Wait()
		var want struct {
			Counts map[string]int64
			Input  int64 `json:"input_tokens"`
			Output int64 `json:"output_tokens"`
		}
		check(t, json.Unmarshal(must[[]byte](t)(os.ReadFile(path)), &want))
		got := readTotals(metadata.AppendToOutgoingContext(t.Context(), "memory-graph-tenant", tenant), t, conn)
		got.keyed, got.executed = 0, 0
		if c := want.Counts; got != (totals{c["sessions"], 0, c["prompts"], c["responses"], c["tool_invocations"], 0, want.Input + want.Output}) {
			t.Errorf("%s: got %+v, want %+v", tenant, got, want)
		}
	}
}

// post sends a captured request, whose file is named NUMBER.SIGNAL.ENCODING, and retries as an exporter does.
func post(t *testing.T, address, tenant, file string, body []byte) {
	name := strings.Split(file, ".")
	for {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+"/v1/"+name[1], bytes.NewReader(body))
		req.Header.Set("Content-Type", map[string]string{"pb": "application/x-protobuf", "json": "application/json"}[name[2]])
		req.Header.Set("memory-graph-tenant", tenant)
		reply, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Error(err)
			return
		}
		text, err := io.ReadAll(reply.Body)
		_ = reply.Body.Close()
		switch reply.StatusCode {
		case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
			continue
		}
		if reply.StatusCode != http.StatusOK || err != nil || len(text) > len("{}") {
			t.Errorf("%s/%s: %s %q, %v", tenant, file, reply.Status, text, err)
		}
		return
	}
}

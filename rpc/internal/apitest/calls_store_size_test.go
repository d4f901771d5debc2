package apitest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

// BenchmarkStoreSize imports tau-bench and reports the store's bytes per byte of content: as flushed, compacted, and
// compacted without events and idempotency records, which expire. The content is the text and the tool arguments of all
// messages, with the system message, which every conversation repeats, counted once. It logs the size of each keyspace.
func BenchmarkStoreSize(b *testing.B) {
	path := samples.Published(b, "tau-bench", "historical_trajectories", "gpt-4o-airline.json")
	content := tauBenchContent(b, path)
	for range b.N {
		r, log := onPebble(b)
		importFile(b, r.server, path)
		reportDisk(b, log, content)
		spaces, err := log.Machine.Store().DiskUsage(graph.DefaultTenant)
		if err != nil {
			b.Fatal(err)
		}
		var list []string
		for _, space := range spaces {
			list = append(list, fmt.Sprintf("%s %.2f", space.Space, float64(space.Bytes)/content))
		}
		b.Logf("%.0f bytes of content: %s", content, strings.Join(list, ", "))
	}
}

func tauBenchContent(b *testing.B, path string) (bytes float64) {
	var conversations []struct {
		Traj []struct {
			Role, Content string
			Calls         []struct{ Function struct{ Arguments string } } `json:"tool_calls"`
		}
	}
	file, err := os.ReadFile(path)
	if err := errors.Join(err, json.Unmarshal(file, &conversations)); err != nil {
		b.Fatal(err)
	}
	for i, c := range conversations {
		for _, m := range c.Traj {
			if m.Role != "system" || i == 0 {
				bytes += float64(len(m.Content))
			}
			for _, call := range m.Calls {
				bytes += float64(len(call.Function.Arguments))
			}
		}
	}
	return bytes
}

// importFile imports a file as `memory-graph import` does.
func importFile(b *testing.B, server *probedServer, path string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	go func() { _ = server.Serve(listener) }() // a failure shows in the import
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		b.Fatal(err)
	}
	sources, closeSources, err := importer.Sources([]string{path}, nil)
	if err != nil {
		b.Fatal(err)
	}
	options := importer.Options{Problem: func(p importer.Problem) { b.Error(p) }}
	_, err = importer.Import(b.Context(), graphgrpc.NewGraphTransferServiceClient(conn), sources, options)
	if err := errors.Join(err, closeSources(), conn.Close()); err != nil {
		b.Fatal(err)
	}
}

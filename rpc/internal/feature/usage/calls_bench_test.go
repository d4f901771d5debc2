package usage

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

var (
	benchCalls = flag.Int("calls", 20_000, "calls in the graph of BenchmarkCalls")
	benchDays  = flag.Int64("days", 30, "days over which they are spread")
)

// BenchmarkCalls times the lists and groups of one day on Pebble, without the RPC.
func BenchmarkCalls(b *testing.B) {
	s, err := store.OpenPebble(b.TempDir(), store.Options{})
	succeed(b, err)
	defer func() { succeed(b, s.Close()) }()
	r, gap := rand.New(rand.NewPCG(1, 1)), time.Duration(*benchDays*day/int64(*benchCalls))
	for first := 0; first < *benchCalls; first += 1000 {
		commitTo(b, s, func(tx graph.Tx) {
			var c listedCall
			for i := first; i < min(first+1000, *benchCalls); i++ {
				if i%8 == 0 {
					c.session, c.model = putSession(tx, fmt.Sprint(r.IntN(1000))), fmt.Sprint("model-", r.IntN(5))
				}
				c.at, c.trace, c.end = tx.NextPosition(), fmt.Sprint(i), monthStart.Add(time.Duration(i)*gap)
				c.ms, c.tokens = int64(math.Exp(7+r.NormFloat64())), r.Int64N(9000)
				c.failure = map[int]string{0: "timeout", 1: "overloaded"}[r.IntN(100)]
				tx.PutNode(graph.NodeRecord{Position: c.at, Session: c.session}, c.node())
			}
		})
	}
	indexer := derived.New(s, hclog.NewNullLogger(), Consumer(nil))
	succeed(b, cmp.Or(indexer.CatchUp(), s.Flush()))
	run := func(name string, read func(*testing.B, *Reader)) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				readIndexed(b, indexer, func(r *Reader) { read(b, r) })
			}
			b.ReportMetric(float64(b.Elapsed().Microseconds())/1000/float64(b.N), "ms/op")
		})
	}
	after, before := timestamppb.New(monthStart), timestamppb.New(monthStart.AddDate(0, 0, 1))
	for _, order := range []string{"latency", "time", "cost"} {
		run("top 20 by "+order, func(b *testing.B, r *Reader) {
			page, _ := listCalls(b, r, &pb.ListCallsRequest{OrderBy: order, Limit: 20, After: after, Before: before}, nil)
			if len(page) != 20 {
				b.Fatalf("got %d calls", len(page))
			}
		})
	}
	for _, by := range []string{"error", "minute", "call_metadata.route"} {
		query, err := NewQuery(&pb.UsageRequest{GroupBy: []string{by}, After: after, Before: before})
		succeed(b, err)
		run("grouped by "+by, func(b *testing.B, r *Reader) {
			_, err := r.Usage(b.Context(), query)
			succeed(b, err)
		})
	}
}

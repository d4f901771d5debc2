package promptcache_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/promptcache"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

var (
	benchCalls  = flag.Int("calls", 2000, "calls in the graph of BenchmarkPromptCache")
	benchMisses = flag.Float64("misses", 0.3, "share of those calls that have a planted cause")
)

const week = 7 * 24 * time.Hour

// fillWeek records and indexes sessions of 16 calls with a system prompt of 6 kB, and returns the time that this took.
func fillWeek(r *rig) (spent time.Duration) {
	random, rules, c := rand.New(rand.NewPCG(1, 1)), strings.Repeat(" Follow the rules.", 333), opening()
	for i := range *benchCalls {
		c = c.next(fmt.Sprint(i))
		if i%16 == 0 {
			c = opening()
			c.session, c.id, c.start = fmt.Sprint(i), fmt.Sprint(i), morning.Add(week/time.Duration(*benchCalls)*time.Duration(i))
		} else if random.Float64() < *benchMisses {
			c.cached = 0
			plants[random.IntN(len(plants))].plant(&c)
		}
		sent := c
		sent.system += rules
		req, began := sent.request(r.t), time.Now()
		r.send(req)
		spent, r.Commands = spent+time.Since(began), nil
	}
	began := time.Now()
	r.report() // waits for the indexer
	return spent + time.Since(began)
}

// BenchmarkPromptCache times, on Pebble, the report of a week and the indexer's diagnosis of a call. It relates the second to
// recording without the RPC and the log, which overstates its share. Run it with GOMAXPROCS=1.
func BenchmarkPromptCache(b *testing.B) {
	rows := txntest.Must(store.OpenPebble(b.TempDir(), store.Options{}))(b)
	r := on(b, txntest.NewOn(b, rows, usage.Consumer(nil)))
	recording := fillWeek(r).Seconds() / float64(*benchCalls)
	b.Run("report", func(b *testing.B) {
		from := morning.Add(17 * time.Minute)
		req := &pb.GetCacheReportRequest{After: timestamppb.New(from), Before: timestamppb.New(from.Add(week - time.Hour))}
		for b.Loop() {
			txntest.Must(r.service.GetReport(b.Context(), req))(b)
		}
	})
	b.Run("diagnosis", func(b *testing.B) {
		st := txntest.Must(r.BeginRead(b.Context()))(b)
		defer st.Close()
		var latest []stored.Node
		for n, err := range stored.Walk(st.Graph, graph.Walk{Type: pb.NodeType_NODE_TYPE_RESPONSE}) {
			latest = append(latest, txntest.Must(n, err)(b))
			if len(latest) == 1000 {
				break
			}
		}
		slices.Reverse(latest)
		for i := 0; b.Loop(); i++ {
			n, a := latest[i%len(latest)], promptcache.NewAnalyzer(st.Graph, nil) // one call to a step shares no read
			a.Cause(n.Record.Session, n.Record.Position, n.Node)
			txntest.Must(a.Dependents(n.Record.Session, n.Record.Position, n.Node), a.Err())(b)
		}
		b.ReportMetric(100*b.Elapsed().Seconds()/float64(b.N)/recording, "%-of-recording")
	})
}

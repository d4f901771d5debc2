package apitest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// onPebble returns a recorder whose store is on disk. Its log is in memory, and is applied without a sync.
func onPebble(b *testing.B) (recorder, *fixture.Log) {
	rows, err := store.OpenPebble(b.TempDir(), store.Options{})
	if err != nil {
		b.Fatal(err)
	}
	log := &fixture.Log{Machine: fsm.New(rows), Stamp: time.Now().UnixNano()}
	boot, err := fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_Bootstrap{Bootstrap: &logpb.Bootstrap{
		ClusterId: txn.NewID(), Lineage: 1, Key: make([]byte, 32), FeatureLevel: fsm.FeatureLevel,
	}}})
	if err != nil {
		b.Fatal(err)
	}
	log.Apply(boot)
	server, err := newProbedServer(rpc.DefaultConfig(), log)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := server.Close(); err != nil {
			b.Error(err)
		}
		if err := log.Machine.Close(); err != nil {
			b.Error(err)
		}
	})
	return recorder{server}, log
}

// prose returns a function that writes text of a given length. With words, it draws on a vocabulary by Zipf's law, and
// compresses about as English does; without, its letters are random.
func prose(words bool) func(bytes int) string {
	rnd := rand.New(rand.NewPCG(1, 2))
	rank := rand.NewZipf(rnd, 1.05, 2, 30_000)
	return func(bytes int) string {
		if !words {
			return babble(rnd.Uint64(), bytes)
		}
		var text strings.Builder
		for text.Len() < bytes {
			n := rank.Uint64()
			letters := rand.New(rand.NewPCG(n, 0))
			for range 1 + len(fmt.Sprint(n)) + letters.IntN(5) {
				text.WriteByte(byte('a' + letters.IntN(26)))
			}
			text.WriteByte(' ')
		}
		return text.String()[:bytes-1] + "."
	}
}

// BenchmarkResentConversation records 200 turns with 218 kB of distinct text, each call with the whole history. It
// reports the store, with its events and idempotency records, and the log entries, as multiples of that text.
func BenchmarkResentConversation(b *testing.B) {
	for name, words := range map[string]bool{"words": true, "random letters": false} {
		b.Run(name, func(b *testing.B) {
			for range b.N {
				r, log := onPebble(b)
				text, distinct := prose(words), 0
				next := func(role message.Role, bytes int) message.Message {
					distinct += bytes
					return message.NewText(role, text(bytes))
				}
				history := []message.Message{next(message.System, 500)}
				for i := range 200 {
					history = append(history, next(message.User, 290), next(message.Assistant, 798))
					last := len(history) - 1
					call := &request.Call{
						SessionKey: "k", CallID: fmt.Sprint("chatcmpl-", i), Model: "gpt-4o", Input: history[:last], Output: history[last:],
						Usage: &message.Usage{Prompt: int64(distinct / 4), Completion: 200},
					}
					if _, err := r.Record(b.Context(), record.Batch{Calls: []*request.Call{call}}); err != nil {
						b.Fatal(err)
					}
				}
				reportDisk(b, log, float64(distinct))
			}
		})
	}
}

func reportDisk(b *testing.B, log *fixture.Log, distinct float64) {
	rows := log.Machine.Store()
	measure := func() (all, inGraph float64) {
		err := rows.CompactAll(b.Context())
		spaces, usageErr := rows.DiskUsage(graph.DefaultTenant)
		if err := errors.Join(err, usageErr); err != nil {
			b.Fatal(err)
		}
		for _, space := range spaces {
			if all += float64(space.Bytes); space.Graph {
				inGraph += float64(space.Bytes)
			}
		}
		return all, inGraph
	}
	// A lone table is moved to the last level as it was flushed. Only a compaction that rewrites it uses Zstandard.
	flushed, _ := measure()
	if err := rows.Stir(); err != nil {
		b.Fatal(err)
	}
	all, inGraph := measure()
	var logged float64
	for _, e := range log.Applied {
		logged += float64(len(e.Data))
	}
	b.ReportMetric(flushed/distinct, "flushed/text")
	b.ReportMetric(all/distinct, "compacted/text")
	b.ReportMetric(inGraph/distinct, "graph/text")
	b.ReportMetric(logged/distinct, "log/text")
}

// BenchmarkRecordBatch records conversations of three calls, with two tool calls, in batches of 510 calls.
func BenchmarkRecordBatch(b *testing.B) {
	r, _ := onPebble(b)
	text, calls := prose(true), 0
	for b.Loop() {
		var batch record.Batch
		for range 170 {
			key := txn.NewID()
			all := []message.Message{
				message.NewText(message.System, "Be brief."), message.NewText(message.User, text(80)),
				{Role: message.Assistant, ToolCalls: []message.ToolCall{{ID: "c1", Name: "find", Arguments: `{"q":1}`}, {ID: "c2", Name: "hold", Arguments: "{}"}}},
				message.NewText(message.Tool, text(40)), message.NewText(message.Tool, text(40)),
				message.NewText(message.Assistant, text(120)), message.NewText(message.User, text(80)), message.NewText(message.Assistant, text(120)),
			}
			for _, n := range []int{2, 5, 7} {
				batch.Calls = append(batch.Calls, &request.Call{
					SessionKey: key, CallID: txn.NewID(), TraceID: txn.NewID(), SpanID: "1", Model: "gpt-4o", Input: all[:n], Output: all[n : n+1], Usage: &message.Usage{Prompt: 100},
				})
			}
		}
		if _, err := r.Record(b.Context(), batch); err != nil {
			b.Fatal(err)
		}
		calls += len(batch.Calls)
	}
	b.ReportMetric(float64(calls)/b.Elapsed().Seconds(), "calls/s")
}

//test:norace-file

package apitest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// exportUpTo sends a request to a log that fails after some commits, and reports whether it was acknowledged.
func (r *rig) exportUpTo(commits int, req proto.Message) bool {
	r.log.Set(func() {
		r.log.Meddle = func(*logpb.Command) { commits-- }
		r.log.Fault = func() error {
			if commits > 0 {
				return nil
			}
			return &rpc.LogError{Kind: rpc.Stopping, NotProposed: true, Err: errors.New("stopping")}
		}
	})
	_, _, err := r.tryExport(req)
	r.log.Set(func() { r.log.Meddle, r.log.Fault = nil, nil })
	return err == nil
}

// storedTrace returns the trace of a testSpan, or nil.
func (r *rig) storedTrace(trace byte) *pb.Trace {
	found, _ := r.tryTrace(&pb.GetTraceRequest{TraceId: strings.Repeat(fmt.Sprintf("%02x", trace), 16), WithoutContent: true})
	return found
}

// longTrace returns a root and calls with prompts of a size.
func longTrace(trace, calls byte, bytes int) []*tracepb.Span {
	all := []*tracepb.Span{keySpan(trace, 1, 0, fmt.Sprint("chat-", trace))}
	for id := range calls {
		all = append(all, chatSpan(trace, id+2, 1, fmt.Sprint(id, strings.Repeat(".", bytes)), "a:done"))
	}
	return all
}

func withoutSearch(c *rpc.Config) { c.SearchOff = true }

func TestEachCommitOfABatchHasWholeTraces(t *testing.T) {
	t.Parallel()
	r := start(t, withoutSearch)
	const traces = 150
	var all []*tracepb.Span
	for trace := range byte(traces) {
		all = append(all, longTrace(trace+1, 2, 3000)...)
	}
	r.exportUpTo(2, spans(all...)) // the first commit has the session keys
	stored := 0
	for trace := range byte(traces) {
		if got := r.storedTrace(trace + 1); got != nil {
			stored++
			if len(got.Spans) != 3 || got.Incomplete {
				t.Fatalf("a trace is not whole: %v", got)
			}
		}
	}
	if stored == 0 || stored == traces {
		t.Errorf("%d of %d traces are stored, want some", stored, traces)
	}
}

func TestATraceIsIncompleteUntilItsRequestHasFinished(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ earlier, request []*tracepb.Span }{
		"several plans":    {nil, longTrace(1, 5, 600_000)},
		"several commands": {nil, longTrace(1, 1, 4_500_000)},
		"a merge":          {append(longTrace(2, 1, 1), chatSpan(1, 2, 1, "q", "a:r")), []*tracepb.Span{keySpan(1, 1, 0, "chat-2")}},
		"a waiting tool":   {nil, append(longTrace(1, 1, 1), toolSpan(1, 3, 1, "found"))},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t, withoutSearch)
			r.ingest(spans(c.earlier...))
			if r.exportUpTo(2, spans(c.request...)) {
				t.Fatal("two commits were enough")
			}
			// Neither another request of the trace nor time completes it.
			r.ingest(spans(chatSpan(1, 99, 1, "other", "a:call")))
			r.log.Set(func() { r.log.Stamp += int64(2 * time.Hour) })
			if err := r.server.Pipeline.Expire(t.Context(), r.server.Engine, func(message string) { t.Error(message) }); err != nil {
				t.Fatal(err)
			}
			for _, want := range []bool{true, false} {
				got := r.storedTrace(1)
				listed := r.listTraces(&pb.ListTracesRequest{TraceIds: []string{got.GetTraceId()}})
				if got.Incomplete != want || len(listed) != 1 || listed[0].Incomplete != want {
					t.Errorf("want incomplete=%v, got %v, listed as %v", want, got, listed)
				}
				if want {
					r.ingest(spans(c.request...))
				}
			}
		})
	}
}

func TestTheMarkOfAnIncompleteTraceIsDeletedWithItsSession(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.exportUpTo(1, spans(toolSpan(1, 3, 0, "found")))
	got := r.storedTrace(1)
	if !got.GetIncomplete() {
		t.Fatalf("got %v, want an incomplete trace", got)
	}
	r.checkState()
	r.deleted(got.SessionId)
	if n := r.pendingNodes(); n != 0 {
		t.Errorf("%d pending nodes are left", n)
	}
}

// Each turn sees only the one before it, so it begins in a session of its own.
func TestLateRootsMergeTogetherAsTheyDoSingly(t *testing.T) {
	t.Parallel()
	const conversations, turns = 3, 5
	var calls, roots []*tracepb.Span
	for trace := range byte(conversations * turns) {
		chat, turn := trace%conversations, trace/conversations
		text := func(prefix string, turn byte) string { return fmt.Sprint(prefix, chat, "-", turn) }
		calls = append(calls, chatSpan(trace+1, turn+2, 1, "s:rules", text("q", turn), text("a:r", turn), text("q", turn+1), text("a:r", turn+1)))
		roots = append(roots, keySpan(trace+1, 1, 0, fmt.Sprint("chat-", chat)))
	}
	for range 2 {
		singly, together := start(t), start(t)
		singly.ingest(spans(calls...))
		singly.ingest(eachSpan(roots...)...)
		together.ingest(spans(calls...))
		if n := len(together.nodesOf(pb.NodeType_NODE_TYPE_SESSION)); n != len(calls) {
			t.Fatalf("%d sessions before the roots, want %d", n, len(calls))
		}
		if !together.exportUpTo(4, spans(roots...)) {
			t.Fatal("the roots need more than 4 commits: keys, spans, merges and marks")
		}
		if diff := cmp.Diff(singly.describeVisible(), together.describeVisible()); diff != "" {
			t.Errorf("singly (-) and together (+):\n%s", diff)
		}
		if n := len(together.nodesOf(pb.NodeType_NODE_TYPE_SESSION)); n != conversations {
			t.Errorf("%d sessions, want %d", n, conversations)
		}
		together.checkState()
		slices.Reverse(roots)
	}
}

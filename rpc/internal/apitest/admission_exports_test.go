package apitest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// An exporter sends the same batch each time, and returns an error unless all of it is acknowledged.
type exporter func(ctx context.Context, w *webClient) error

const (
	// exportedBytes makes a request count in the memory budget and in the queue of batches.
	exportedBytes = 40_000
	// loggedTrace has a call whose input is exported as a log record, which waits for the answer.
	loggedTrace = 2
)

// forEachExporter runs a test for each kind of export.
func forEachExporter(t *testing.T, test func(*testing.T, exporter)) {
	t.Parallel()
	long := strings.Repeat("x", exportedBytes)
	traces := spans(chatSpan(1, 1, 0, long, "a:yes"))
	logs := messageLogs(loggedTrace, 1, long, "a:yes")[0]
	events := append(updatedTrace(),
		langfuseEvent("generation-create", 8, obj{"id": "g", "input": long, "output": "yes"}), // it needs a read
		langfuseEvent("score-create", 9, obj{"traceId": "Order/7", "name": "n", "value": 1}))
	encode := func(m proto.Message) []byte { return must[[]byte](t)(proto.Marshal(m)) }
	for name, send := range map[string]exporter{
		"traces over gRPC":   grpcExporter(exportTraces, traces),
		"logs over gRPC":     grpcExporter(exportLogs, logs),
		"traces over HTTP":   httpExporter("/v1/traces", "application/x-protobuf", encode(traces)),
		"logs over HTTP":     httpExporter("/v1/logs", "application/x-protobuf", encode(logs)),
		"Langfuse OTLP":      httpExporter("/api/public/otel/v1/traces", "application/x-protobuf", encode(traces)),
		"Langfuse ingestion": httpExporter("/api/public/ingestion", "application/json", []byte(message.JSONText(obj{"batch": events}))),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, send)
		})
	}
}

func grpcExporter(method string, batch proto.Message) exporter {
	return func(ctx context.Context, w *webClient) error {
		return w.conn.Invoke(ctx, method, batch, &emptypb.Empty{})
	}
}

func httpExporter(path, contentType string, body []byte) exporter {
	return func(ctx context.Context, w *webClient) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, w.base+path, bytes.NewReader(body))
		if err != nil {
			return err
		}
		req.Header.Set("Content-Type", contentType)
		reply, err := w.client.Do(req)
		if err != nil {
			return err
		}
		var text bytes.Buffer
		_, err = text.ReadFrom(reply.Body)
		if reply.StatusCode != http.StatusOK && !strings.Contains(text.String(), `"errors":[]`) {
			err = fmt.Errorf("%s, Retry-After %s: %s", reply.Status, reply.Header.Get("Retry-After"), &text)
		}
		return errors.Join(err, reply.Body.Close())
	}
}

// exported answers the logged call, and describes what is stored then. It leaves out the hidden parts that wait, of which
// concurrent attempts may each keep a copy.
func (r *rig) exported() string {
	r.ingest(messageLogs(loggedTrace, 1, "", "a:yes")[1])
	counts := must[*pb.MetricsResponse](r.t)(r.GetMetrics(r.ctx(), &emptypb.Empty{}))
	total := must[*pb.UsageResponse](r.t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{})).Total
	return fmt.Sprintf("%d nodes, %d edges, %d calls, %d tokens",
		counts.TotalNodes, counts.TotalEdges, total.GetCalls(), total.GetTotalTokens())
}

// wantExportedOnce compares the data with that of a server that got the export once.
func (r *rig) wantExportedOnce(send exporter) {
	r.t.Helper()
	control := startNodes(r.t, 1)[0]
	nothing := startNodes(r.t, 1)[0].exported()
	if err := send(control.ctx(), control.web(nil)); err != nil {
		r.t.Fatal(err)
	}
	if got, want := r.exported(), control.exported(); got != want || want == nothing {
		r.t.Errorf("got %s, want %s and not %s", got, want, nothing)
	}
}

// A heldExport waits before its handler until release is closed.
type heldExport struct {
	release chan struct{}
	// leave disconnects the sender, and returns when the server has noticed that.
	leave  func()
	result chan error
}

// holdExport sends the first request of a server.
func (r *rig) holdExport(send exporter) heldExport {
	h := heldExport{release: make(chan struct{}), result: make(chan error, 1)}
	var sender context.Context
	var first sync.Once
	r.server.Intercept("sender", "recover", func(ctx context.Context, _ *txn.Call, next func() error) error {
		first.Do(func() { sender = ctx })
		return next()
	})
	var held atomic.Bool
	r.server.Intercept("hold", "", func(ctx context.Context, c *txn.Call, next func() error) error {
		if !strings.HasPrefix(c.Method, "Export") {
			return next()
		}
		held.Store(true)
		select {
		case <-h.release:
		case <-ctx.Done():
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		return next()
	})
	w := r.web(nil)
	ctx, cancel := context.WithCancel(r.ctx())
	r.t.Cleanup(cancel)
	go func() { h.result <- send(ctx, w) }()
	r.await(held.Load)
	h.leave = func() {
		cancel()
		<-sender.Done()
	}
	return h
}

func longRequestTimeout(c *rpc.Config) { c.RequestTimeout = time.Hour }

func TestAnExportOutlivesItsSenderAndKeepsItsAdmission(t *testing.T) {
	forEachExporter(t, func(t *testing.T, send exporter) {
		r := start(t, longRequestTimeout)
		export := r.holdExport(send)
		before := r.server.Admission.Usage()
		export.leave()
		r.web(nil).call("GET /v1/ready", "").want(http.StatusNoContent)
		if got := r.server.Admission.Usage(); got != before || got.Calls == 0 || got.Bytes < exportedBytes {
			t.Errorf("the export holds %+v without its sender, and held %+v", got, before)
		}
		close(export.release)
		r.await(func() bool { return r.server.Admission.Usage().Calls == 0 && r.server.Admission.Usage().Bytes == 0 })
		r.wantExportedOnce(send)
	})
}

// The first attempt has planned a commit when its sender leaves, and the retry overtakes it on another node.
func TestARetryBesideAnAbandonedExportCountsOnce(t *testing.T) {
	forEachExporter(t, func(t *testing.T, send exporter) {
		for commit, reached := 1, true; reached; commit++ {
			nodes := startNodes(t, 2)
			first, second := nodes[0], nodes[1]
			planned, release := make(chan struct{}), make(chan struct{})
			left := commit
			first.log.Set(func() {
				first.log.Meddle = func(*logpb.Command) {
					left--
					if left == 0 {
						close(planned)
						first.log.Unlocked(func() { <-release })
					}
				}
			})
			w, result := first.web(nil), make(chan error, 1)
			ctx, leave := context.WithCancel(first.ctx())
			go func() { result <- send(ctx, w) }()
			select {
			case <-planned:
			case err := <-result:
				if err != nil || commit == 1 {
					t.Errorf("the export ended before commit %d: %v", commit, err)
				}
				reached = false
				first.log.Set(func() { first.log.Meddle = nil })
			}
			leave()
			if err := send(second.ctx(), second.web(nil)); err != nil {
				t.Error(err)
			}
			close(release)
			first.await(func() bool { return first.server.Admission.Usage().Calls == 0 })
			first.wantExportedOnce(send)
		}
	})
}

func TestAShutdownWaitsOnlyForAnExportWithASender(t *testing.T) {
	forEachExporter(t, func(t *testing.T, send exporter) {
		for _, order := range []string{"leave, stop", "stop, leave", "stop, finish"} {
			r := start(t, longRequestTimeout)
			export := r.holdExport(send)
			stopped := make(chan error, 1)
			for step := range strings.SplitSeq(order, ", ") {
				switch step {
				case "leave":
					export.leave()
				case "stop":
					ctx := r.ctx()
					go func() { stopped <- r.server.Shutdown(ctx) }()
					r.await(func() bool { return r.server.Serving() != nil })
				case "finish":
					close(export.release)
					if err := <-export.result; err != nil {
						t.Errorf("%s: %v", order, err)
					}
				}
			}
			if err := <-stopped; err != nil {
				t.Errorf("%s: the shutdown waited until %v", order, err)
			}
		}
	})
}

// failLog makes every request to the log fail for lack of a leader. The node also reports that unless it is only slow.
func (r *rig) failLog(isSlow bool) (restore func()) {
	none := &rpc.LogError{Kind: rpc.NoLeader, NotProposed: true, Err: errors.New("no leader")}
	r.log.Set(func() {
		r.log.Fault = func() error { return none }
		if !isSlow {
			r.log.NotReady = none
		}
	})
	return func() { r.log.Set(func() { r.log.NotReady, r.log.Fault = nil, nil }) }
}

func TestANodeWithoutALeaderRefusesEveryKindOfExport(t *testing.T) {
	forEachExporter(t, func(t *testing.T, send exporter) {
		r := start(t, longRequestTimeout, func(c *rpc.Config) { c.LeaderTimeout = time.Hour })
		w := r.web(nil)
		restore := r.failLog(false)
		err := send(r.ctx(), w)
		isRetryable := fixture.RetryOf(err) > 0 || strings.HasPrefix(fmt.Sprint(err), "503 Service Unavailable, Retry-After 1")
		if !isRetryable || !strings.Contains(err.Error(), "no leader") {
			t.Errorf("got %v, want a refusal with a retry time", err)
		}
		restore()
		if err := send(r.ctx(), w); err != nil {
			t.Error(err)
		}
		r.wantExportedOnce(send)
	})
}

// The SDKs do not repeat an event that has an error in a reply with the status 207.
func TestALangfuseScoreWithoutALeaderFailsItsBatch(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *rpc.Config) { c.LeaderTimeout = time.Millisecond })
	r.failLog(false)
	score := langfuseEvent("score-create", 0, obj{"observationId": "g", "name": "n", "value": 1})
	r.web(nil).tryEvents(score).want(http.StatusServiceUnavailable, "NO_LEADER")
}

func TestHowLongAnExportWaitsForTheLog(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name            string
		isSlow          bool
		timeout, outage time.Duration
		code            codes.Code
		isStored        bool
	}{
		{"an election", false, 10 * time.Second, 1900 * time.Millisecond, codes.OK, true},
		{"a cut-off node", false, 10 * time.Second, 3500 * time.Millisecond, codes.Unavailable, false},
		{"no sender that could retry", false, time.Second, 8 * time.Second, codes.DeadlineExceeded, true},
		{"a busy node", true, 10 * time.Second, 9 * time.Second, codes.OK, true},
		{"within the request timeout", true, 10 * time.Second, 29 * time.Second, codes.DeadlineExceeded, true},
		{"beyond the request timeout", true, 10 * time.Second, 31 * time.Second, codes.DeadlineExceeded, false},
		{"within a later deadline", true, time.Minute, 59 * time.Second, codes.OK, true},
		{"beyond a later deadline", true, time.Minute, 61 * time.Second, codes.DeadlineExceeded, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := start(t, func(c *rpc.Config) { c.LeaderTimeout = time.Hour })
				if err := r.server.Serving(); err != nil {
					t.Fatal(err)
				}
				time.AfterFunc(c.outage, r.failLog(c.isSlow))
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				err := r.conn.Invoke(ctx, exportTraces, spans(chatSpan(1, 1, 0, "q", "a:yes")), &emptypb.Empty{})
				time.Sleep(c.outage + time.Second)
				if isStored := r.storedTrace(1) != nil; status.Code(err) != c.code || isStored != c.isStored {
					t.Errorf("got %v and stored %t, want %v and %t", err, isStored, c.code, c.isStored)
				}
			})
		})
	}
}

func TestTheProbeOfAProxyIgnoresLoad(t *testing.T) {
	t.Parallel()
	r := start(t, oneBatch, func(c *rpc.Config) { c.MaxCalls = 2 })
	w := r.web(nil)
	defer r.takeTurn(1 << 20)()
	defer r.takeTurn(rpc.DefaultRequestBudget / 4)()
	w.call("POST /v1/traces", "{}").want(http.StatusTooManyRequests, "too many calls")
	w.call("GET /v1/ready?unready=403", "").want(http.StatusNoContent)
}

// Package traffic translates imported spans and calls for the same pipeline as live ones.
//
// The server and the importer's dry run both call it, on different engines. It knows no file format.
package traffic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
)

// maxWarnings bounds the warnings of a message. Half of them are reserved for refusals.
const maxWarnings = 1000

// ErasedReason is the reason of the refusal of what was erased or deleted.
const ErasedReason = "erased"

// Import records the traffic of an import message, and adds the outcome to done. After an error a part may be stored.
func Import(ctx context.Context, e *txn.Engine, o otlp.Options, req *pb.ImportRequest, done *pb.ImportResponse) error {
	if len(req.Nodes)+len(req.Edges) > 0 || len(req.Traffic.Calls)+len(req.Traffic.Answers) > graph.MaxImportRecords {
		return graph.Invalidf("traffic", "allows no nodes or edges beside it, and at most %d calls", graph.MaxImportRecords)
	}
	t, err := e.Begin(ctx, nil)
	if err == nil && req.WithoutPlugins {
		err = t.SkipPlugins()
	}
	if err != nil {
		return err
	}
	t.BeginImport()
	t.Totals = &txn.Totals{Sessions: map[string]bool{}}
	done.Traffic = &pb.ImportTrafficResult{}
	tenant, err := e.Digester(ctx)
	if err != nil {
		return err
	}
	var noCache *request.Cache // an import would evict the histories of live conversations
	r := recorder{o.Pipeline, t, noCache.For(tenant), done.Traffic}
	o, err = o.For(t)
	if err != nil {
		return err
	}
	if err := r.telemetry(ctx, req.Traffic, o); err != nil {
		return err
	}
	if err := r.calls(ctx, req.Traffic); err != nil {
		return err
	}
	done.NodesCreated += t.Totals.Nodes
	done.EdgesCreated += t.Totals.Edges
	if err := t.View(r.listSessions); err != nil || !txn.CallOf(ctx).Follows {
		return err
	}
	return lasting.Followed.MarkSessions(ctx, e, done.Traffic.SessionIds)
}

type recorder struct {
	pipeline   ingest.Pipeline
	txn        *txn.Txn
	recognizer *request.Recognizer
	result     *pb.ImportTrafficResult
}

func (r recorder) warn(w *pb.ImportWarning) {
	if n := len(r.result.Warnings); n < maxWarnings/2 || w.Refused && n < maxWarnings {
		r.result.Warnings = append(r.result.Warnings, w)
	}
}

func reasonOfRefusal(err error) string {
	if refusal, ok := errors.AsType[*graph.Error](err); ok && refusal.Reason == recorded.ReasonErased {
		return ErasedReason
	}
	return ingest.RefusedReason
}

func (r recorder) telemetry(ctx context.Context, traffic *pb.ImportTraffic, o otlp.Options) error {
	traces := &tracecollector.ExportTraceServiceRequest{}
	logs := &logscollector.ExportLogsServiceRequest{}
	if err := cmp.Or(proto.Unmarshal(traffic.Traces, traces), proto.Unmarshal(traffic.Logs, logs)); err != nil {
		return graph.Invalidf("traffic", "has traces or logs that are not an OTLP export request: %v", err)
	}
	o.Warn = func(p ingest.Problem) {
		w := &pb.ImportWarning{Message: p.String() + " (" + p.Reason + ")", Reason: p.Reason, SpanId: p.SpanID}
		if p.Reason == ingest.RefusedReason {
			w.Refused = true
			w.Reason = reasonOfRefusal(p.Err)
		}
		r.warn(w)
	}
	store := func(req *otlp.Request, err error) error {
		if err != nil {
			return err
		}
		results, err := req.Store(ctx, r.txn)
		if results.RunRefusal != nil {
			r.warn(&pb.ImportWarning{Message: results.RunRefusal.Error()})
		}
		return err
	}
	if err := store(otlp.FromTraces(traces, o, r.recognizer)); err != nil {
		return err
	}
	return store(otlp.FromLogs(logs, o))
}

func (r recorder) calls(ctx context.Context, traffic *pb.ImportTraffic) error {
	requests := slices.Clone(traffic.Calls)
	for _, a := range traffic.Answers {
		requests = append(requests, cmp.Or(a.Call, a.Unanswered, &pb.RecordCallRequest{}))
	}
	refuse := func(i int, err error) {
		call := int32(i) // #nosec G115 -- at most 1000
		r.warn(&pb.ImportWarning{Message: err.Error(), Call: &call, Refused: true, Reason: reasonOfRefusal(err)})
	}
	var batch record.Batch
	var indexes []int
	for i, req := range requests {
		call, err := r.read(ctx, traffic, i)
		if req.InputJson+req.ToolsJson != "" || req.Continuation != nil || req.Embedding {
			err = graph.Invalidf("call", "must have no input_json, tools_json, continuation or embedding in an import")
		}
		if err != nil {
			refuse(i, err)
			continue
		}
		call.Omitted = nil // a log's own fields cannot be distinguished from unknown settings, and both become metadata
		batch.Calls = append(batch.Calls, call)
		indexes = append(indexes, i)
	}
	results, err := r.pipeline.Store(ctx, r.txn, &ingest.Batch{Items: batch, KeepsSessions: true})
	noted := map[string]bool{}
	for i, result := range results.Calls {
		if result.Err != nil {
			refuse(indexes[i], result.Err)
		}
		for _, refusal := range result.Refused {
			refuse(indexes[i], fmt.Errorf("a plugin refused %s: %s", refusal.Field, refusal.Reason))
		}
		for _, name := range result.Unstored {
			if noted[name] {
				continue
			}
			noted[name] = true
			message := "stated " + name + " were not stored, because the same calls are stored with other values. To replace them, " +
				"run `memory-graph session delete`, which also deletes live calls, and import again"
			r.warn(&pb.ImportWarning{Message: message, Call: new(int32(indexes[i]))}) // #nosec G115 -- at most 1000
		}
		for _, w := range result.Warnings {
			if result.Err == nil && w.Reason != tally.Tokens { // the importer checks the counts of a file itself
				call := int32(indexes[i]) // #nosec G115 -- at most 1000
				r.warn(&pb.ImportWarning{Message: w.Message + " (" + w.Reason + ")", Call: &call, Reason: w.Reason})
			}
		}
	}
	return err
}

// read translates the call with an index, which counts through the calls and then the answers.
func (r recorder) read(ctx context.Context, traffic *pb.ImportTraffic, i int) (*request.Call, error) {
	if i < len(traffic.Calls) {
		return r.recognizer.Call(ctx, traffic.Calls[i])
	}
	return request.FromAnswer(traffic.Answers[i-len(traffic.Calls)])
}

// listSessions lists the sessions of the traffic, without those that were merged into another.
func (r recorder) listSessions(st *txn.Snapshot) error {
	for _, id := range slices.Sorted(maps.Keys(r.txn.Totals.Sessions)) {
		_, found, err := st.Graph.NodeByID(id)
		if err != nil {
			return err
		}
		if found {
			r.result.SessionIds = append(r.result.SessionIds, id)
		}
	}
	return nil
}

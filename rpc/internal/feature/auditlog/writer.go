package auditlog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/audit"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// flushTimeout is how long a call waits for a record that it can do without. The record stays queued afterwards.
const flushTimeout = 2 * time.Second

// A Writer commits audit records, at once or through its queue. The caller must close it.
type Writer struct {
	*audit.Recorder
	engine    *txn.Engine
	retention uint64
}

// NewWriter returns a writer whose chains retain a number of records; 0 keeps the cluster's setting.
func NewWriter(e *txn.Engine, retention uint64) *Writer {
	w := &Writer{engine: e, retention: retention}
	w.Recorder = audit.NewRecorder(w.prepare, e.Logger)
	return w
}

// prepare returns the function that commits records. Its request id makes a retry take effect once.
func (w *Writer) prepare(records []*pb.AuditRecord) func(context.Context) error {
	command, err := fsm.EncodeCommand(&logpb.Command{
		RequestId: fsm.MintRequestID(time.Now(), rand.Reader),
		Operation: &logpb.Command_AppendAudit{AppendAudit: &logpb.AppendAudit{Records: records, Retention: w.retention}},
	})
	return func(ctx context.Context) error {
		if err != nil {
			return err
		}
		return w.engine.RetryUntilLeader(ctx, func(ctx context.Context) error {
			result, err := w.engine.Log.Propose(ctx, command)
			if err != nil {
				return err
			}
			return result.Err
		})
	}
}

// Commit commits records that a call cannot do without. Its error refuses the call, which has changed nothing.
func (w *Writer) Commit(ctx context.Context, records []*pb.AuditRecord) error {
	err := w.prepare(records)(ctx)
	var log *txn.LogError
	if errors.As(err, &log) {
		return &txn.LogError{
			Kind: log.Kind, NotProposed: true, RetryAfter: log.RetryAfter,
			Err: fmt.Errorf("cannot write the audit record of this call: %w", log.Err),
		}
	}
	return err
}

// Queue queues records and waits briefly for their commit. An administrative record that is not committed by then
// goes to the server's log as well, because the queue does not survive a restart.
func (w *Writer) Queue(ctx context.Context, records []*pb.AuditRecord) {
	w.Add(records...)
	if records[0].Chain != fsm.AuditAdmin {
		return
	}
	if err := w.flushBriefly(context.WithoutCancel(ctx)); err != nil {
		w.engine.Logger.Warn("audit record is not committed yet", "record", protojson.MarshalOptions{UseProtoNames: true}.Format(records[0]), "error", err)
	}
}

// flushBriefly commits the queue if this node can do so within flushTimeout.
func (w *Writer) flushBriefly(ctx context.Context) error {
	if err := w.engine.Log.Ready(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	return w.Flush(ctx)
}

package workload

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

type graph = graphgrpc.MemoryGraphServiceClient

const revisionHeader = "memory-graph-revision"

// A writer resends each write until it is decided, and posts the result for the readers.
type writer struct {
	*oracle.Writer
	load *Load
	// posted are its records that readers know, by id.
	posted   map[string]*record
	register register
}

// A record is a node as it was created.
type record struct {
	id, revision string
	data         proto.Message
	// changed is set before an update is sent, deleting before the deletion is sent, and gone once that is acknowledged.
	changed, deleting, gone atomic.Bool
}

// A register is a prompt with a number that one writer raises and all readers read.
type register struct {
	id string
	// sent is the highest value that was sent, known the highest that was acknowledged or read.
	sent, known atomic.Int64
}

// send sends a write, which must succeed, and returns the revision of the reply.
func (w *writer) send(ctx context.Context, op *oracle.Operation) (revision string, err error) {
	w.Pending = op
	var header metadata.MD
	o, err := w.load.call(ctx, w.load.config.Writing, func(ctx context.Context, g graph) error {
		return w.Write(ctx, g, grpc.Header(&header))
	})
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrRefused, err)
	}
	w.load.acknowledged(o)
	return first(header.Get(revisionHeader)), nil
}

// open creates the register.
func (w *writer) open(ctx context.Context) error {
	session := w.ReserveSession()
	if _, err := w.send(ctx, session); err != nil {
		return err
	}
	prompt := w.AddPrompt(session.Made[0], "0")
	if _, err := w.send(ctx, prompt); err != nil {
		return err
	}
	w.register.id = prompt.Made[0]
	w.load.board.register(&w.register)
	return nil
}

// write raises the register every fourth time, and otherwise sends a random write.
func (w *writer) write(ctx context.Context) error {
	if w.Acknowledged%4 == 0 {
		return w.raise(ctx)
	}
	op := w.Choose()
	if op.Updates != "" {
		w.posted[op.Updates].changed.Store(true)
	}
	for _, id := range op.Removes {
		w.posted[id].deleting.Store(true)
	}
	revision, err := w.send(ctx, op)
	if err != nil {
		return err
	}
	for _, id := range op.Removes {
		w.posted[id].gone.Store(true)
		delete(w.posted, id)
	}
	for _, id := range op.Made {
		if data := w.Data(id); data != nil && id != op.Updates {
			w.posted[id] = &record{id: id, revision: revision, data: data}
			w.load.board.post(w.posted[id])
		}
	}
	return nil
}

// raise writes the next value of the register.
func (w *writer) raise(ctx context.Context) error {
	next := w.register.sent.Add(1)
	if _, err := w.send(ctx, w.Update(w.register.id, strconv.FormatInt(next, 10))); err != nil {
		return err
	}
	raiseTo(&w.register.known, next)
	return nil
}

// shareTemplate creates the template whose usage count all writers raise.
func (l *Load) shareTemplate(ctx context.Context, creator *writer) error {
	template := creator.CreateTemplate()
	if _, err := creator.send(ctx, template); err != nil {
		return err
	}
	for _, w := range l.writers {
		w.UseTemplate(template.Made[0])
	}
	return nil
}

func first(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}

// raiseTo makes a value at least n.
func raiseTo(v *atomic.Int64, n int64) {
	for {
		was := v.Load()
		if was >= n || v.CompareAndSwap(was, n) {
			return
		}
	}
}

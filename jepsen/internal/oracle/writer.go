// Package oracle has the writer of the crash, disk and fault tests, and verifies a server against it.
//
// A writer owns its sessions and resends each write until it is decided, so its model is exact.
package oracle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
)

// An Operation is one write with its idempotency key.
type Operation struct {
	Name string
	// Removes are the ids of the nodes that it deletes, and Updates is the id of the node that it changes.
	Removes []string
	Updates string
	// Made are the ids of the records in the reply, known once it is acknowledged.
	Made []string

	key  string
	send func(context.Context, client, ...grpc.CallOption) (proto.Message, error)
	// acknowledged updates the model.
	acknowledged func(proto.Message)
}

// A Mix selects the writes of a writer.
type Mix int

const (
	// Graph creates, updates and deletes records with the calls that every release has.
	Graph Mix = iota
	// GraphAndCalls also records model calls and spans. It needs a rawcall.Client.
	GraphAndCalls
	// Bulk only adds large prompts, calls and spans, to fill a disk. It needs a rawcall.Client.
	Bulk
)

// A Writer sends one write at a time.
type Writer struct {
	// Pending is the write whose outcome is unknown. The caller clears it after a definite refusal.
	Pending *Operation
	// Acknowledged counts the writes that took effect, and Retried those that Settle repeated.
	Acknowledged, Retried int

	name   string
	mix    Mix
	random *rand.Rand
	model  *model
	count  int
	// reserved is the number of sessions, from the first, that random writes leave alone.
	reserved int
	// done is a sample of the acknowledged writes, for retries.
	done []*Operation
}

// maxDone bounds the sample of acknowledged writes.
const maxDone = 500

// NewWriters returns n writers whose writes follow from a seed.
func NewWriters(seed uint64, n int, mix Mix) []*Writer {
	writers := make([]*Writer, n)
	for i := range writers {
		writers[i] = &Writer{name: fmt.Sprintf("%x-%d", seed, i), mix: mix, random: rand.New(rand.NewPCG(seed, uint64(i)+1)), model: newModel()}
	}
	return writers
}

// Write sends the pending write, or else a random one. After an error the write is pending.
func (w *Writer) Write(ctx context.Context, c client, o ...grpc.CallOption) error {
	if w.Pending == nil {
		w.Pending = w.Choose()
	}
	op := w.Pending
	if op.key == "" {
		op.key = fmt.Sprintf("%s-%d", w.name, w.count)
		w.count++
	}
	reply, err := op.send(ctx, c, o...)
	if err != nil {
		return fmt.Errorf("%s %s: %w", op.Name, op.key, err)
	}
	op.acknowledged(reply)
	w.Acknowledged++
	w.Pending = nil
	if len(w.done) < maxDone {
		w.done = append(w.done, op)
	} else {
		w.done[w.random.IntN(maxDone)] = op
	}
	return nil
}

// Indeterminate reports whether an error leaves it unknown if a write took effect.
func Indeterminate(err error) bool {
	return slices.Contains([]codes.Code{codes.Unavailable, codes.Canceled, codes.DeadlineExceeded}, status.Code(err))
}

// Settle resends the pending write. It then repeats some acknowledged ones, each of which must have its first outcome.
func (w *Writer) Settle(ctx context.Context, c client) error {
	if w.Pending != nil {
		if err := w.Write(ctx, c); err != nil {
			return fmt.Errorf("settle after a crash: %w", err)
		}
	}
	for range min(10, len(w.done)) {
		op := w.done[w.random.IntN(len(w.done))]
		reply, err := op.send(ctx, c)
		w.Retried++
		if err := w.sameOutcome(op, reply, err); err != nil {
			return fmt.Errorf("%s %s sent again: %w", op.Name, op.key, err)
		}
	}
	return nil
}

// Created reports whether the writer has ever created a node or session. Those of calls are known once verified.
func (w *Writer) Created(id string) bool { return w.model.created[id] || w.model.opened[id] }

// Data returns the acknowledged data of a member of a session, or nil for any other id.
func (w *Writer) Data(id string) proto.Message {
	if r := w.model.nodes[id]; r != nil && r.session != "" {
		return r.data
	}
	return nil
}

func (w *Writer) sameOutcome(op *Operation, reply proto.Message, err error) error {
	lost := 0
	for _, id := range op.Made {
		if w.isGone(id) {
			lost++
		}
	}
	if lost > 0 {
		if err == nil && lost < len(op.Made) {
			return nil // the reply is unspecified for a batch that has been partly deleted
		}
		reason := receive.Detail[errdetails.ErrorInfo](status.Convert(err)).GetReason()
		if status.Code(err) != codes.NotFound || reason != "RESULT_SINCE_DELETED" {
			return fmt.Errorf("answer is %v, %w; want NOT_FOUND, RESULT_SINCE_DELETED", reply, cmp.Or(err, errNone))
		}
		return nil
	}
	if err != nil {
		return err
	}
	ids := idsOf(reply)
	if !slices.Equal(op.Made, ids[:min(len(ids), len(op.Made))]) {
		return fmt.Errorf("%w: about %v, was about %v", errOtherOutcome, ids, op.Made)
	}
	return nil
}

var (
	errOtherOutcome = errors.New("other outcome")
	errNone         = errors.New("no error")
)

func (w *Writer) isGone(id string) bool {
	_, isNode := w.model.nodes[id]
	_, isLink := w.model.links[id]
	return !isNode && !isLink && w.model.session(id) == nil
}

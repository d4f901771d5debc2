package txn

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A sharedRead is the state that all calls of one request read.
type sharedRead struct {
	consumer string
	// consistent is true once a call has waited for the caller's consistency level.
	consistent bool
	// The first call that reads sets these. rows is nil without a consumer.
	nodes   *store.Snapshot
	rows    *derived.Reader
	release func()
}

type sharedReadKey struct{}

// ShareRead returns a context whose calls take one read index and one snapshot between them, with the derived rows of a
// consumer unless that is "". The calls must be sequential reads of one tenant. release closes the snapshot.
func ShareRead(ctx context.Context, consumer string) (_ context.Context, release func()) {
	shared := &sharedRead{consumer: consumer, release: func() {}}
	return context.WithValue(ctx, sharedReadKey{}, shared), func() { shared.release() }
}

func sharedReadOf(ctx context.Context) *sharedRead {
	shared, _ := ctx.Value(sharedReadKey{}).(*sharedRead)
	return shared
}

// borrow returns the snapshot for one call, which cannot close it.
func (s *sharedRead) borrow(ctx context.Context, e *Engine) (*Snapshot, error) {
	if err := s.open(ctx, e); err != nil {
		return nil, err
	}
	st, err := e.bind(ctx, s.nodes)
	if err == nil {
		st.borrowed = true
	}
	return st, err
}

func (s *sharedRead) open(ctx context.Context, e *Engine) (err error) {
	if s.nodes != nil {
		return nil
	}
	if s.consumer == "" {
		s.nodes = e.Machine.Store().Snapshot()
		s.release = s.nodes.Close
		return nil
	}
	s.rows, err = e.awaitDerived(ctx, s.consumer)
	if err != nil {
		return err
	}
	s.nodes = s.rows.Snapshot
	s.release = s.rows.Close
	s.rows.Close = func() {}
	return nil
}

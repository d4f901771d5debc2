package workload

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// lastEventHeader is the reply header with the newest event at the time of the call.
const lastEventHeader = "memory-graph-last-event"

// verifyWithin bounds the final reads.
const verifyWithin = 5 * time.Minute

// Verify checks every node against the writers' models; writes must have stopped. Each node must have every
// acknowledged record unaltered, no others, and the right counters. Its events must equal those that the watchers
// received, and contain each acknowledged change once.
func (l *Load) Verify(ctx context.Context) error {
	if err := l.Failed(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, verifyWithin)
	defer cancel()
	last, revision, err := l.head(ctx)
	if err != nil {
		return err
	}
	for _, w := range l.watchers {
		if err := w.caughtUp(ctx, last); err != nil {
			return err
		}
	}
	for _, address := range l.config.Addresses() {
		if err := l.verifyNode(ctx, address, revision); err != nil {
			return fmt.Errorf("node at %s: %w", address, err)
		}
	}
	return l.Failed()
}

// head returns the newest event and the current revision, from a linearizable read.
func (l *Load) head(ctx context.Context) (last, revision string, err error) {
	_, err = l.call(ctx, l.config.Reading, func(ctx context.Context, g graph) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := g.StreamEvents(ctx, &pb.StreamEventsRequest{})
		if err != nil {
			return err
		}
		header, err := stream.Header()
		if err == nil && header == nil {
			_, err = stream.Recv()
		}
		last, revision = first(header.Get(lastEventHeader)), first(header.Get(revisionHeader))
		return err
	})
	if err != nil {
		return "", "", fmt.Errorf("%w: StreamEvents: %w", ErrRefused, err)
	}
	if last == "" || revision == "" {
		return "", "", fmt.Errorf("%w: a stream of events begins without %s (%q) or %s (%q)", ErrEvents, lastEventHeader, last, revisionHeader, revision)
	}
	return last, revision, nil
}

// verifyNode checks all data of one node, at that revision or later.
func (l *Load) verifyNode(ctx context.Context, address, revision string) error {
	g, err := l.config.Watching.To(address)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(ctx, "memory-graph-consistency", "local", "memory-graph-min-revision", revision))
	defer cancel()
	v := oracle.Verifier{Graph: g, Writers: l.models, Shared: l.config.Shared}
	if err := v.Records(ctx); err != nil {
		return err
	}
	return v.Events(ctx, l.feed.take)
}

package crash

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"sync"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// life is one data folder with those who use it.
type life struct {
	node    *cluster.Node
	writers []*writer
	watcher watcher
	// had is what the import had made at the last look.
	had records
}

// end stops and removes everything.
func (l *life) end() error {
	return errors.Join(l.node.Kill(), os.RemoveAll(l.node.DataDir()))
}

func (l *life) dial() (*grpc.ClientConn, verifier, error) {
	conn, err := l.node.Dial(grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
	if err != nil {
		return nil, verifier{}, err
	}
	return conn, verifier{
		graph: graphgrpc.NewMemoryGraphServiceClient(conn), transfer: graphgrpc.NewGraphTransferServiceClient(conn), writers: l.writers,
	}, nil
}

// kept wants what was there at the last look to be there as it was.
func (l *life) kept(got records) error {
	for key, text := range l.had {
		if got[key] != text {
			return fmt.Errorf("%w: %s was\n%s\nand is\n%s", errLost, key, text, got[key])
		}
	}
	l.had = maps.Clone(got)
	return nil
}

// killUnderLoad runs the writers and the watcher against the running server, and kills it when await returns.
func (l *life) killUnderLoad(ctx context.Context, await func()) error {
	conn, err := l.node.Dial()
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	graph := graphgrpc.NewMemoryGraphServiceClient(conn)
	for _, w := range l.writers {
		if err := w.settle(ctx, graph); err != nil {
			return err
		}
	}
	var busy sync.WaitGroup
	failures := make([]error, len(l.writers)+1)
	for i, w := range l.writers {
		busy.Go(func() { failures[i] = w.write(ctx, graph) })
	}
	busy.Go(func() { failures[len(l.writers)] = l.watcher.follow(ctx, graph) })
	await()
	err = l.node.Kill()
	// Writers end when their next call fails; the watcher when its stream breaks.
	busy.Wait()
	return errors.Join(append(failures, err)...)
}

// settle resolves each writer's indeterminate write, and checks that repeating acknowledged ones changes nothing.
func (v verifier) settle(ctx context.Context) error {
	for _, w := range v.writers {
		if err := w.settle(ctx, v.graph); err != nil {
			return err
		}
		if err := w.repeat(ctx, v.graph); err != nil {
			return err
		}
	}
	return nil
}

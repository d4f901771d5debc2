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
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// life is one data directory with its server and clients.
type life struct {
	node    *cluster.Node
	writers []*oracle.Writer
	watcher watcher
	// had holds the imported records at the last verification.
	had records
	// unknown counts the writes that a crash left indeterminate.
	unknown int
}

// end stops and removes everything.
func (l *life) end() error {
	return errors.Join(l.node.Kill(), os.RemoveAll(l.node.DataDir()))
}

func (l *life) dial() (*grpc.ClientConn, oracle.Verifier, error) {
	conn, err := l.node.Dial(grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
	return conn, oracle.Verifier{Graph: rawcall.NewClient(conn), Writers: l.writers}, err
}

// verifyWrites resolves each writer's indeterminate write, and compares the records and events with the models.
func (l *life) verifyWrites(ctx context.Context, v oracle.Verifier) error {
	for _, w := range l.writers {
		if w.Pending != nil {
			l.unknown++
		}
		if err := w.Settle(ctx, v.Graph); err != nil {
			return err
		}
	}
	if err := v.Records(ctx); err != nil {
		return err
	}
	var all watcher
	if err := v.Events(ctx, func(_ int, e *graphpb.Event) error { return all.take(e) }); err != nil {
		return err
	}
	return l.watcher.compare(all.seen)
}

// kept checks that the records of the last verification still exist, unchanged but for the results of tool calls.
func (l *life) kept(got records) error {
	for name, was := range l.had {
		is := got[name]
		if is.id != was.id || !was.isOpen && is != was {
			return fmt.Errorf("%w: %s was\n%v\nand is\n%v", oracle.ErrLost, name, was, is)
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
	graph := rawcall.NewClient(conn)
	var busy sync.WaitGroup
	failures := make([]error, len(l.writers)+1)
	for i, w := range l.writers {
		busy.Go(func() {
			var err error
			for err == nil {
				err = w.Write(ctx, graph)
			}
			if !oracle.Indeterminate(err) {
				failures[i] = err
			}
		})
	}
	busy.Go(func() { failures[len(l.writers)] = l.watcher.follow(ctx, graph) })
	await()
	err = l.node.Kill()
	// Writers end when their next call fails; the watcher when its stream breaks.
	busy.Wait()
	return errors.Join(append(failures, err)...)
}

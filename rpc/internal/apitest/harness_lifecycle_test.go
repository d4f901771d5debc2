package apitest

import (
	"bytes"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// startArchiveRigAt starts at a feature level, with a clock that is after the captures.
func startArchiveRigAt(t *testing.T, level uint32) *archiveRig {
	log := fixture.NewBlankLog(t)
	log.Set(func() { log.Stamp = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano() })
	boot := &logpb.Bootstrap{ClusterId: txn.NewID(), Lineage: 1, Key: make([]byte, 32), FeatureLevel: level}
	log.Apply(must[[]byte](t)(fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_Bootstrap{Bootstrap: boot}})))
	return startArchiveRigOn(t, log)
}

func startArchiveRig(t *testing.T, configure ...func(*rpc.Config)) *archiveRig {
	t.Helper()
	return startArchiveRigOn(t, fixture.NewLog(t), configure...)
}

func startForgetful(t *testing.T, configure ...func(*rpc.Config)) *forgetful {
	a := startArchiveRig(t, configure...)
	f := &forgetful{archiveRig: a, ErasureServiceClient: graphgrpc.NewErasureServiceClient(a.conn), company: &company{ids: []string{"n1", "n2", "n3"}, leader: "n1", down: map[string]bool{}}}
	f.company.catchUp = a.server.Engine.Indexer.CatchUp
	f.worker = &erasure.Worker{Graph: a.server.Erasures.Graph(), Members: f.company, Interval: time.Millisecond, Now: time.Now, Logger: a.config.Logger}
	return f
}

// isDone reports whether the worker is done with an erasure, which may be incomplete.
func isDone(e *pb.Erasure) bool { return e.FinishedAt != nil }

// restoreWith loads a backup, replays erasures on it offline, checks the result and serves it.
func restoreWith(t *testing.T, file []byte, receipts []receipt.Receipt, configure ...func(*rpc.Config)) (*forgetful, rpc.ErasureReplay) {
	t.Helper()
	log := fixture.NewBlankLog(t)
	rows, reader := log.Machine.Store(), must[*backup.Reader](t)(backup.NewReader(bytes.NewReader(file)))
	defer reader.Close()
	must[store.System](t)(backup.Load(reader, rows, func(int64) error { return nil }))
	done := must[rpc.ErasureReplay](t)(rpc.ReplayErasures(t.Context(), rows, receipts))
	snap := rows.Snapshot()
	defer snap.Close()
	if _, err := check.State(snap, check.Options{Report: func(f store.Finding) { t.Errorf("after the replay: %v", f) }}); err != nil {
		t.Error(err)
	}
	log.Index = rows.System().Applied
	log.Machine.Apply(nil) // publishes the applied index

	if rows.System().FeatureLevel < fsm.ServingLevel { // as a leader does
		raise := &logpb.Command_RaiseFeatureLevel{RaiseFeatureLevel: &logpb.RaiseFeatureLevel{Level: fsm.ServingLevel}}
		must[int](t)(0, log.Apply(must[[]byte](t)(fsm.EncodeCommand(&logpb.Command{Operation: raise}))).Err)
	}
	return &forgetful{archiveRig: &archiveRig{rig: startOn(t, log, configure...)}}, done
}

func eraseUser(user string) *pb.EraseRequest {
	return &pb.EraseRequest{MetadataKey: "user", MetadataValue: user}
}

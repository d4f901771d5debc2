//go:build !wasip1

package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// salvageLog is what can be read of a stopped node's Raft log.
type salvageLog struct {
	// logs is nil if the file is unreadable.
	logs        *raftlog.Logs
	first, last uint64
	// durable is an entry that the store is known to have had.
	durable uint64
	// complete is true if the log alone reproduces the state.
	complete bool
	// membership has the latest configuration that is recorded outside the store, if any.
	membership store.System
	// erased holds the positions of the sessions that the log's erasures list.
	erased map[graph.Position]bool
}

func openSalvageLog(dir identity.Folder, lineage uint32, keys *keyring.Keyring) *salvageLog {
	l := &salvageLog{erased: map[graph.Position]bool{}}
	l.membership.Config = dir.SnapshotPosition(lineage).Config
	logs, stable, logErr, stableErr := raftlog.OpenReadOnly(dir.Raft())
	if stableErr == nil {
		l.durable, stableErr = storedIndex(stable, raftlog.KeyDurable)
		stableErr = errors.Join(stableErr, stable.Close())
	}
	if logErr != nil {
		return l
	}
	logs.SetKeys(keys)
	first, firstErr := logs.FirstIndex()
	last, lastErr := logs.LastIndex()
	if firstErr != nil || lastErr != nil {
		_ = logs.Close() // the log is reported as lost
		return l
	}
	l.logs = logs
	l.first, l.last = first, last
	l.durable = max(l.durable, max(first, 1)-1)
	l.complete = first == 1 && stableErr == nil && last >= l.durable
	l.scan()
	return l
}

func (l *salvageLog) close() error {
	if l.logs == nil {
		return nil
	}
	return l.logs.Close()
}

func (l *salvageLog) scan() {
	for index := max(l.first, 1); index <= l.last; index++ {
		e, err := l.read(index)
		l.complete = l.complete && err == nil
		if e.Configuration != nil {
			l.membership.Config = e.Configuration
		}
		for _, c := range e.commands {
			for _, s := range c.GetSetErasure().GetErasure().GetSessions() {
				l.erased[graph.Position(s.Position)] = true
			}
		}
	}
}

// decodedEntry is a log entry with its commands, both encoded and decoded.
type decodedEntry struct {
	fsm.LogEntry
	stamped  []*logpb.Stamped
	commands []*logpb.Command
}

func (l *salvageLog) read(index uint64) (e decodedEntry, err error) {
	var stored raft.Log
	if err := l.logs.GetLog(index, &stored); err != nil {
		return e, err
	}
	e.Index, e.Term = stored.Index, stored.Term
	if stored.Type == raft.LogConfiguration {
		e.Configuration = stored.Data
	}
	if stored.Type != raft.LogCommand || len(stored.Data) == 0 {
		return e, nil
	}
	e.Data = stored.Data
	e.stamped, err = fsm.DecodeEntry(e.Data)
	if err != nil {
		return e, err
	}
	for _, s := range e.stamped {
		c, err := fsm.DecodeCommand(s.Command)
		if err != nil {
			return e, err
		}
		e.commands = append(e.commands, c)
	}
	return e, nil
}

// logTail applies the entries that a salvaged store lacks. A single node has committed every entry in its log.
type logTail struct {
	machine *fsm.Machine
	done    *Salvaged
	// stored is the last position that the store had allocated.
	stored uint64
	// moved maps the later positions of erased sessions to those in the copy.
	moved map[uint64]uint64
	// reported holds the members of done.Records.
	reported map[store.Loss]bool
	// broken is true if entries are unreadable or missing.
	broken bool
}

func newLogTail(rows *store.Store, done *Salvaged) *logTail {
	t := &logTail{
		machine: fsm.New(rows), done: done, stored: rows.System().Position,
		moved: map[uint64]uint64{}, reported: map[store.Loss]bool{},
	}
	for _, loss := range done.Records {
		t.reported[loss] = true
	}
	return t
}

func (t *logTail) apply(ctx context.Context, log *salvageLog) (err error) {
	defer func() {
		if p := recover(); p != nil { // the state machine panics if the store fails
			err = fmt.Errorf("apply the log after entry %d: %v", t.machine.Applied(), p)
		}
	}()
	applied := t.machine.Applied()
	truncated := log.last != 0 && log.last < applied
	t.broken = log.logs == nil || truncated || log.durable > max(applied, log.last)
	for index := applied + 1; index <= log.last; index++ {
		e, err := log.read(index)
		switch {
		case err != nil:
			t.broken = true
			continue
		case t.done.Incomplete || t.broken:
			err = t.applyAfterLoss(e)
		default:
			t.machine.Apply([]fsm.LogEntry{e.LogEntry})
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		t.done.Entries++
	}
	return nil
}

// applyAfterLoss applies an entry to a state that differs from the one for which it was proposed.
func (t *logTail) applyAfterLoss(e decodedEntry) (err error) {
	for i, c := range e.commands {
		if err := t.adapt(c); err != nil {
			return err
		}
		e.stamped[i].Command = graph.Encode(c)
	}
	if len(e.commands) > 0 {
		e.Data, err = fsm.EncodeEntry(e.stamped)
		if err != nil {
			return err
		}
	}
	for i, result := range t.machine.Apply([]fsm.LogEntry{e.LogEntry})[0] {
		if result.Err != nil && !result.Replayed {
			err = cmp.Or(err, t.reportRefused(e.commands[i]))
		}
	}
	return err
}

// adapt keeps a command effective although nodes are lost, and later ones may have other positions than they had.
func (t *logTail) adapt(c *logpb.Command) error {
	if w := c.GetWriteRecords(); w != nil {
		lost := t.done.NodeIDs[graph.Tenant(c.Tenant)]
		w.Writes = slices.DeleteFunc(w.Writes, func(w *logpb.RecordWrite) bool {
			return lost[w.GetDelete()] || lost[w.GetReplace().GetId()]
		})
	}
	if d := c.GetDeleteSession(); d.GetPosition() > t.stored {
		d.Position = 0
	}
	erasure := c.GetSetErasure().GetErasure()
	if erasure == nil {
		return nil
	}
	snap := t.machine.Store().Snapshot()
	defer snap.Close()
	for _, s := range erasure.Sessions {
		if s.Position <= t.stored {
			continue
		}
		rec, _, err := snap.Whole(graph.Tenant(erasure.OfTenant)).NodeByID(s.Id)
		if err != nil {
			return err
		}
		t.moved[s.Position] = cmp.Or(t.moved[s.Position], uint64(rec.Position))
		s.Position = t.moved[s.Position]
	}
	return nil
}

// reportRefused names the sessions of a refused command. The log does not show whether the node had refused it too.
func (t *logTail) reportRefused(c *logpb.Command) error {
	if c.GetRefuseMissing() != nil {
		return nil
	}
	t.done.Warn("commands at the end of the log were refused, perhaps for a lost record: check the latest writes, deletions and settings")
	nodes := slices.Concat(c.GetCreateNodes().GetNodes(), c.GetImport().GetNodes())
	for _, w := range c.GetWriteRecords().GetWrites() {
		nodes = append(nodes, w.GetCreate(), w.GetReplace())
	}
	snap := t.machine.Store().Snapshot()
	defer snap.Close()
	tenant, err := snap.Tenant(graph.Tenant(c.Tenant))
	for _, n := range nodes {
		id := cmp.Or(n.GetSessionId(), n.GetSession().GetId(), n.GetPrompt().GetSessionId())
		loss := store.Loss{Tenant: cmp.Or(tenant.GetName(), graph.DefaultTenantName), Type: "session", ID: id, State: "partial"}
		if id != "" && !t.reported[loss] {
			t.reported[loss] = true
			t.done.Records = append(t.done.Records, loss)
		}
	}
	return err
}

//go:build !wasip1

package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// Salvage copies the readable records of a corrupt store into an empty one, and rebuilds what they imply.
type Salvage struct {
	// Dir is the corrupt store, which must be closed. Nothing is written to it.
	Dir string
	// Scratch is a directory to create for a temporary copy of the rows.
	Scratch string
	// Erased holds the sessions of the erasures in the log. It must not be nil; Into adds those in the store.
	Erased map[graph.Position]bool
	// CompleteSystem is called if the newest system row is lost. It receives an older version or none, advanced to the
	// counters that the rows show, and the highest revision among them. It sets the identity and the applied index.
	CompleteSystem func(sys *System, newest graph.Revision) error
}

// Into fills target, which must be empty and have the keys of the corrupt store.
func (s Salvage) Into(ctx context.Context, target *Store) (losses Losses, err error) {
	tables, err := listTables(s.Dir, target.o)
	if err != nil {
		return losses, fmt.Errorf("the store's list of tables is unreadable, so restore a backup: %w", err)
	}
	options := target.o
	options.Keys = options.Keys.Temporary()
	scratch, err := OpenPebble(s.Scratch, options)
	if err != nil {
		return losses, err
	}
	defer func() { err = errors.Join(err, scratch.Close(), os.RemoveAll(s.Scratch)) }()
	merge := &tableMerge{from: tables}
	err = withPebble(scratch, func(e *pebbleEngine) error {
		merge.into = e.db
		return merge.run(ctx)
	})
	if err != nil {
		return losses, err
	}
	c := &salvageCopy{Salvage: s, ctx: ctx, from: scratch.Snapshot(), gaps: merge.gaps, batch: target.Begin()}
	defer c.from.Close()
	defer func() { c.batch.Discard() }()
	if err := c.system(merge.system); err != nil {
		return losses, err
	}
	for _, step := range []func() error{c.settings, c.outcomes, c.findTenants, c.copyGraphs, c.copyFeed, c.commit} {
		if err := step(); err != nil {
			return losses, err
		}
	}
	return c.losses, nil
}

// salvageCopy builds a consistent state from the rows that were readable.
type salvageCopy struct {
	Salvage
	ctx    context.Context
	from   *Snapshot
	gaps   gaps
	losses Losses
	// batch is replaced when it is full, which may happen in any call of each.
	batch    *Batch
	buffered int
	// feedStart is the first event from which the feed is unbroken.
	feedStart EventKey
	graphs    map[graph.Tenant]*graphCopy
}

// each calls fn with the readable rows that have a prefix.
func (c *salvageCopy) each(prefix []byte, fn func(key, value []byte) error) error {
	return scan(c.from.reader(), prefixRange(prefix), func(key, value []byte) (bool, error) {
		c.buffered += rowOverheadBytes + len(value)
		if err := fn(key, value); err != nil || c.buffered < loadBytes {
			return true, err
		}
		return true, c.commit()
	})
}

func (c *salvageCopy) commit() error {
	err := c.batch.Commit()
	c.batch = c.batch.store.Begin()
	c.buffered = 0
	return cmp.Or(err, c.ctx.Err())
}

// system sets the system row. If the digest proves that the gaps held no record, it forgets them.
func (c *salvageCopy) system(newestReadable []byte) error {
	digest, err := c.from.Digest()
	if err != nil {
		return err
	}
	sys := c.from.System()
	c.losses.Incomplete = sys.Applied == 0 || sys.Digest != digest
	if !c.losses.Incomplete {
		c.gaps = nil
	}
	if sys.Applied == 0 {
		sys, err = c.estimateSystem(newestReadable)
		if err != nil {
			return err
		}
	}
	sys.Digest = [4]uint64{}
	*c.batch.System() = sys
	return c.commit()
}

// estimateSystem replaces a lost system row with one that no readable row is ahead of.
func (c *salvageCopy) estimateSystem(older []byte) (sys System, err error) {
	if older != nil {
		sys, err = decodeSystem(older)
		if err != nil {
			return sys, err
		}
	}
	newest := sys.revision()
	visit := func(row Row) {
		var position graph.Position
		var change uint64
		switch row := row.(type) {
		case NodeRow:
			position = max(row.Record.Position, row.Record.Session)
			newest = max(newest, row.Record.Modified)
		case EdgeRow:
			position = row.Record.Position
			newest = max(newest, row.Record.Modified)
		case IndexedRow:
			position = row.Event.Session
		case TellingRow:
			event := &logpb.StoredEvent{}
			err = cmp.Or(err, proto.Unmarshal(row.Body, event))
			newest = max(newest, row.Key.Revision)
			sys.Instant = max(sys.Instant, event.Instant)
		case OutcomeRow:
			outcome := &logpb.Outcome{}
			err = cmp.Or(err, proto.Unmarshal(row.Body, outcome))
			position = graph.Position(outcome.Position)
		case ArchiveRow:
			position = row.Session
			sys.Instant = max(sys.Instant, row.State.Changed)
		case PluginRow:
			change = row.Setting.Change
		case JobRow:
			change = row.State.Change
		case PolicyRow:
			change = row.Policy.Change
		case ErasureRow:
			change = row.Erasure.Change
		case TenantRow:
			change = row.Tenant.Change
		}
		sys.Position = max(sys.Position, uint64(position))
		sys.Commands = max(sys.Commands, change, 1)
	}
	checked, interrupted := c.from.Check(CheckOptions{Visit: visit, Progress: func(uint64) error { return c.ctx.Err() }})
	if err := cmp.Or(interrupted, err); err != nil {
		return sys, err
	}
	sys.EventRows = checked.Events
	sys.Events = max(sys.Events, sys.EventRows)
	sys.LastEvent = EventKey{newest, math.MaxUint32} // matches no event, so the whole feed is trimmed
	err = c.CompleteSystem(&sys, newest)
	return sys, err
}

// settings copies the system rows, and warns of the cluster-wide rows that may be lost.
func (c *salvageCopy) settings() error {
	for _, kind := range []struct {
		prefix  []byte
		warning string
	}{
		{pluginPrefix, "plugins may be lost, also those that mask: check them before clients record"},
		{jobPrefix, "job states may be lost: a job may run although it was paused, or repeat or miss events"},
		{policyPrefix, "retention policies may be lost: set them again"},
		{erasurePrefix, "erasure records may be lost: repeat the erasures that had not finished"},
		{tenantRowPrefix, "names and quotas of tenants may be lost"},
		{tenantPolicyPrefix, "retention policies may be lost: set them again"},
		{apiKeyPrefix, "API keys may be lost: a lost key is refused, so create a new one"},
		{auditedTenantsKey, "read auditing may be off: turn it on again"},
		{pricesPrefix, "prices may be lost: set them again"},
		{aliasesPrefix, "attribute aliases may be lost: set them again"},
		{[]byte{spaceOutcome}, "idempotency records may be lost: a retry may be stored twice, and data erased in the last 24 hours is accepted if it is sent again"},
		{[]byte{spaceTombstone}, "tombstones may be lost: repeat the deletions that had not finished"},
	} {
		if c.gaps.overlap(kind.prefix) {
			c.losses.Warn("%s", kind.warning)
		}
	}
	c.losses.AuditBroken = c.gaps.overlap(auditHeadKey) || c.gaps.overlap(auditPrefix)
	return c.each([]byte{spaceSystem}, func(key, value []byte) error {
		if !bytes.Equal(key, systemKey) {
			c.batch.rows.set(key, value)
		}
		return nil
	})
}

func (c *salvageCopy) outcomes() error {
	return c.each([]byte{spaceOutcome}, func(key, value []byte) error {
		expires, body, err := decodeOutcome(value)
		if err != nil || len(key) != outcomeKeyBytes {
			return cmp.Or(err, errNoKey)
		}
		p := parser{b: key[1:]}
		c.batch.PutOutcome(graph.Tenant(p.be32()), [16]byte(p.rest()), expires, body)
		return nil
	})
}

// findTenants prepares the copy of each tenant that has a row or data.
func (c *salvageCopy) findTenants() error {
	rows, err := c.from.Tenants()
	if err != nil {
		return err
	}
	c.graphs = map[graph.Tenant]*graphCopy{}
	c.losses.NodeIDs = map[graph.Tenant]map[string]bool{}
	c.addGraph(graph.DefaultTenant, graph.DefaultTenantName)
	for _, row := range rows {
		c.addGraph(graph.Tenant(row.Id), row.Name)
	}
	return eachTenant(c.from.reader(), func(t graph.Tenant) error {
		if t > graph.DefaultTenant && c.graphs[t] == nil {
			c.addGraph(t, c.replaceTenant(t))
		}
		return nil
	})
}

func (c *salvageCopy) copyGraphs() error {
	erasures, err := c.from.Erasures()
	if err != nil {
		return err
	}
	for _, e := range erasures {
		for _, s := range e.Sessions {
			c.Erased[graph.Position(s.Position)] = true
		}
	}
	tenants := slices.Sorted(maps.Keys(c.graphs))
	for _, t := range tenants {
		if err := c.graphs[t].nodes(); err != nil {
			return err
		}
	}
	if err := c.scanFeed(); err != nil {
		return err
	}
	for _, t := range tenants {
		if err := c.graphs[t].finish(); err != nil {
			return err
		}
	}
	return nil
}

// replaceTenant stores a row for a tenant whose own is lost, and returns its name.
func (c *salvageCopy) replaceTenant(t graph.Tenant) string {
	sys := c.batch.System()
	row := &logpb.Tenant{
		Id: uint32(t), Name: fmt.Sprint("salvaged-", t), State: logpb.TenantState_TENANT_STATE_SUSPENDED,
		Created: sys.Instant, Change: sys.Commands,
	}
	c.batch.PutTenant(row)
	c.losses.Warn("a tenant lost its name, state and quotas, and is suspended as %s: resume or delete it", row.Name)
	return row.Name
}

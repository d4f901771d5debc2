package store

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// kindAliases is the system row kind of a tenant's attribute aliases, keyed by tenant. Stored: never renumber.
const kindAliases = 0x28

var aliasesPrefix = []byte{spaceSystem, kindAliases}

func aliasesKey(tenant uint32) []byte { return be32(extend(aliasesPrefix), tenant) }

// Aliases returns a tenant's own names for the attributes of spans, or nil if it has none.
func (sn *Snapshot) Aliases(t graph.Tenant) (*logpb.TenantAliases, error) {
	return readAliases(sn.reader(), t)
}

func readAliases(rows reader, t graph.Tenant) (*logpb.TenantAliases, error) {
	key := aliasesKey(uint32(t))
	value, ok, err := rows.get(key)
	if err != nil || !ok {
		return nil, withKey(key, err)
	}
	row, err := decodeMessage[logpb.TenantAliases](value)
	return row, withKey(key, err)
}

// UpdateAliases is [Batch.PutAliases], but keeps the stored model, cost and not_a_call where names lacks that list.
func (b *Batch) UpdateAliases(t graph.Tenant, names *logpb.TenantAliases) error {
	old, err := readAliases(b.rows, t)
	if err != nil {
		return err
	}
	b.PutAliases(t, &logpb.TenantAliases{
		User: names.GetUser(), Session: names.GetSession(), Ignore: names.GetIgnore(),
		Model:    cmp.Or(names.GetModel(), old.GetModel()),
		Cost:     cmp.Or(names.GetCost(), old.GetCost()),
		NotACall: cmp.Or(names.GetNotACall(), old.GetNotACall()),
	})
	return nil
}

// PutAliases replaces the aliases of a tenant. A tenant without any has no row.
func (b *Batch) PutAliases(t graph.Tenant, names *logpb.TenantAliases) {
	row := &logpb.TenantAliases{
		Tenant: uint32(t), User: names.GetUser(), Session: names.GetSession(), Ignore: names.GetIgnore(),
		Model: nilIfEmpty(names.GetModel()), Cost: nilIfEmpty(names.GetCost()), NotACall: nilIfEmpty(names.GetNotACall()),
	}
	if len(row.User)+len(row.Session)+len(row.Ignore) == 0 && cmp.Or(row.Model, row.Cost, row.NotACall) == nil {
		b.take(aliasesKey(row.Tenant))
		return
	}
	b.rows.set(aliasesKey(row.Tenant), encodeSetting(row))
}

func nilIfEmpty(list *logpb.TenantAliasNames) *logpb.TenantAliasNames {
	if len(list.GetNames()) == 0 {
		return nil
	}
	return list
}

func (w *recordWalk) aliases(_, value []byte) error {
	row, err := decodeMessage[logpb.TenantAliases](value)
	if err != nil {
		return err
	}
	w.record.Record = &logpb.StateRecord_Aliases{Aliases: graph.Encode(row)}
	return w.fn(&w.record)
}

func (l *Load) aliases(encoded []byte) error {
	row, err := decodeMessage[logpb.TenantAliases](append([]byte{rowFormat}, encoded...))
	if err != nil {
		return fmt.Errorf("aliases: %w", err)
	}
	return l.covered(aliasesKey(row.Tenant), encodeSetting(row))
}

func (c *check) aliases(key, value []byte) {
	row, err := decodeMessage[logpb.TenantAliases](value)
	if err != nil {
		c.fault(FaultValue, key, "%v", err)
	} else if !bytes.Equal(aliasesKey(row.Tenant), key) || !bytes.Equal(encodeSetting(row), value) {
		c.fault(FaultForm, key, "is not the canonical row of the aliases of tenant %d", row.Tenant)
	}
}

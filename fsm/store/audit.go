package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The system rows of the audit log. Stored: never renumber.
const (
	kindAuditHead      = 0x18
	kindAuditRecord    = 0x19 // chain as text, sequence
	kindAuditedTenants = 0x1a
)

var (
	auditHeadKey      = []byte{spaceSystem, kindAuditHead}
	auditPrefix       = []byte{spaceSystem, kindAuditRecord}
	auditedTenantsKey = []byte{spaceSystem, kindAuditedTenants}
)

func auditChainPrefix(chain string) []byte { return appendText(extend(auditPrefix), chain) }

// AuditKey is the key of an audit record.
func AuditKey(chain string, sequence uint64) []byte { return be64(auditChainPrefix(chain), sequence) }

// AuditHead returns the head row of the audit log, which is empty before the first record.
func (sn *Snapshot) AuditHead() (*logpb.AuditHead, error) {
	return readOrEmpty[logpb.AuditHead](sn.reader(), auditHeadKey)
}

// AuditHead is like [Snapshot.AuditHead], with the changes of the batch.
func (b *Batch) AuditHead() (*logpb.AuditHead, error) {
	return readOrEmpty[logpb.AuditHead](b.rows, auditHeadKey)
}

// AuditedTenants returns the tenants whose reads are recorded. [Store.TenantsChanged] reports changes.
func (sn *Snapshot) AuditedTenants() (*logpb.AuditedTenants, error) {
	return readOrEmpty[logpb.AuditedTenants](sn.reader(), auditedTenantsKey)
}

// AuditedTenants is like [Snapshot.AuditedTenants], with the changes of the batch.
func (b *Batch) AuditedTenants() (*logpb.AuditedTenants, error) {
	return readOrEmpty[logpb.AuditedTenants](b.rows, auditedTenantsKey)
}

// PutAuditedTenants stores the tenants whose reads are recorded.
func (b *Batch) PutAuditedTenants(t *logpb.AuditedTenants) {
	b.rows.set(auditedTenantsKey, encodeSetting(t))
}

// readOrEmpty returns the message in a row, or an empty one if there is no such row.
func readOrEmpty[M any, P message[M]](rows reader, key []byte) (P, error) {
	value, ok, err := rows.get(key)
	if err != nil || !ok {
		return new(M), withKey(key, err)
	}
	m, err := decodeMessage[M, P](value)
	return m, withKey(key, err)
}

// PutAudit stores the head row of the audit log and new records.
func (b *Batch) PutAudit(head *logpb.AuditHead, records ...*pb.AuditRecord) {
	b.rows.set(auditHeadKey, encodeSetting(head))
	for _, r := range records {
		b.rows.set(AuditKey(r.Chain, r.Sequence), encodeSetting(r))
	}
}

// ExpireAudit removes the n oldest records of a chain, and updates the chain.
func (b *Batch) ExpireAudit(chain *pb.AuditChain, n uint64) error {
	r := prefixRange(auditChainPrefix(chain.Name))
	r.lower = AuditKey(chain.Name, chain.ExpiredSequence+1) // skips the engine's tombstones
	var keys [][]byte
	err := scan(b.rows, r, func(key, value []byte) (bool, error) {
		oldest, err := decodeMessage[pb.AuditRecord](value)
		chain.ExpiredSequence, chain.ExpiredHash = oldest.GetSequence(), oldest.GetHash()
		keys = append(keys, bytes.Clone(key))
		return uint64(len(keys)) < n, err
	})
	for _, key := range keys {
		b.removeSetting(key)
	}
	chain.Records, chain.Expired = chain.Records-uint64(len(keys)), chain.Expired+uint64(len(keys))
	return err
}

// AuditRecords yields the records of a chain with a sequence from low up to but excluding high. If a row does not
// decode, the error wraps ErrDamaged and the record has only its chain and sequence.
func (sn *Snapshot) AuditRecords(chain string, low, high uint64, newestFirst bool) iter.Seq2[*pb.AuditRecord, error] {
	return func(yield func(*pb.AuditRecord, error) bool) {
		if low >= high {
			return
		}
		c, err := sn.reader().open(keyRange{AuditKey(chain, low), AuditKey(chain, high)}, newestFirst)
		if err != nil {
			yield(nil, fmt.Errorf("audit log: %w", err))
			return
		}
		defer c.close()
		for ok := c.first(); ok; ok = c.next() {
			key := c.key()
			value, err := c.value()
			var r *pb.AuditRecord
			if err == nil {
				r, err = decodeAuditRecord(key, value)
			}
			if err != nil {
				yield(&pb.AuditRecord{Chain: chain, Sequence: binary.BigEndian.Uint64(key[len(key)-8:])}, withKey(key, err))
				return
			}
			if !yield(r, nil) {
				return
			}
		}
		if err := c.err(); err != nil {
			yield(nil, fmt.Errorf("audit log: %w", err))
		}
	}
}

func decodeAuditRecord(key, value []byte) (*pb.AuditRecord, error) {
	r, err := decodeMessage[pb.AuditRecord](value)
	if err == nil && !bytes.Equal(key, AuditKey(r.Chain, r.Sequence)) {
		err = fmt.Errorf("holds record %d of chain %.40q: %w", r.Sequence, r.Chain, ErrDamaged)
	}
	return r, err
}

// decodeAuditRow decodes any row of the audit log.
func decodeAuditRow(key, value []byte) (proto.Message, error) {
	switch {
	case bytes.Equal(key, auditHeadKey):
		return decodeMessage[logpb.AuditHead](value)
	case bytes.Equal(key, auditedTenantsKey):
		return decodeMessage[logpb.AuditedTenants](value)
	case bytes.HasPrefix(key, auditPrefix):
		return decodeAuditRecord(key, value)
	}
	return nil, errNoKey
}

func isAuditRow(key []byte) bool {
	isSystemRow := len(key) > 1 && key[0] == spaceSystem
	return isSystemRow && key[1] >= kindAuditHead && key[1] <= kindAuditedTenants
}

// audit emits the rows of the audit log.
func (w *recordWalk) audit() error {
	return w.each(keyRange{auditHeadKey, successor(auditedTenantsKey)}, func(key, value []byte) error {
		m, err := decodeAuditRow(key, value)
		if err != nil {
			return err
		}
		switch key[1] {
		case kindAuditHead:
			w.record.Record = &logpb.StateRecord_AuditHead{AuditHead: graph.Encode(m)}
		case kindAuditRecord:
			w.record.Record = &logpb.StateRecord_AuditRecord{AuditRecord: graph.Encode(m)}
		default:
			w.record.Record = &logpb.StateRecord_AuditedTenants{AuditedTenants: graph.Encode(m)}
		}
		return w.fn(&w.record)
	})
}

func (l *Load) auditRow(key, encoded []byte) error {
	m, err := decodeAuditRow(key, append([]byte{rowFormat}, encoded...))
	if err != nil {
		return withKey(key, err)
	}
	return l.covered(key, encodeSetting(m))
}

func (l *Load) auditRecord(encoded []byte) error {
	r, err := decodeMessage[pb.AuditRecord](append([]byte{rowFormat}, encoded...))
	if err != nil {
		return fmt.Errorf("audit record: %w", err)
	}
	return l.covered(AuditKey(r.Chain, r.Sequence), encodeSetting(r))
}

// auditRow checks the encoding of a row of the audit log. Package check verifies the chains.
func (c *check) auditRow(key, value []byte) {
	if m, err := decodeAuditRow(key, value); err != nil {
		c.fault(FaultValue, key, "%v", err)
	} else if !bytes.Equal(encodeSetting(m), value) {
		c.fault(FaultForm, key, "is not canonically encoded")
	}
}

package usage

// This file reads and writes rows of any kind, whether they are grouped or not.

import "github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"

// isGrouped reports whether the rows of a kind are grouped by their trace.
func isGrouped(kind byte) bool { return kind == kindTracePart || kind == kindTraceTotal }

func byTrace(kind byte) derived.Grouped {
	return derived.Grouped{Kind: kind, PrefixBytes: len(traceKey{})}
}

func getRow(tx *derived.Tx, kind byte, key []byte) ([]byte, error) {
	if isGrouped(kind) {
		return byTrace(kind).Get(tx, key)
	}
	return tx.Get(kind, key)
}

// scanRows is [derived.Tx.Scan]. For a grouped kind, the prefix of the range must begin with a trace.
func scanRows(tx *derived.Tx, r derived.Range, fn func(key, value []byte) (more bool, err error)) error {
	if isGrouped(r.Kind) {
		return byTrace(r.Kind).Scan(tx, r, fn)
	}
	return tx.Scan(r, fn)
}

// put stores a row; a nil value removes it. It keeps the key and the value of a grouped row, which reads see only
// after flushGroups.
func (s *step) put(kind byte, key, value []byte) {
	if isGrouped(kind) {
		s.grouped[kind] = append(s.grouped[kind], derived.Row{Key: key, Value: value})
	} else {
		s.tx.Put(kind, key, value)
	}
}

// putOfNode is put for a row whose key ends with the position of a node. Such a row is removed before it is written
// again, so it needs no read.
func (s *step) putOfNode(kind byte, key, value []byte) {
	if value == nil || isGrouped(kind) {
		s.put(kind, key, value)
	} else {
		s.tx.Insert(kind, key, value)
	}
}

func (s *step) flushGroups() {
	for kind, changes := range s.grouped {
		s.ok(byTrace(kind).Update(s.tx, changes))
	}
	clear(s.grouped)
}

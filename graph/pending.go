package graph

import "slices"

// PendingKey maps the lookup key of a trace or session key to the lookup key of its pending nodes. The first key of a
// pending node is that of its trace.
func PendingKey(key []byte) []byte {
	derived := slices.Clone(key)
	for i := range derived {
		derived[i] ^= 0xff
	}
	return derived
}

// removePending removes the pending nodes of every trace that a record of a deleted session took part in, or that names
// the session's key.
func (s *sweep) removePending(rec NodeRecord) error {
	if count, err := s.view.CountNodes(0, pending); err != nil || count == 0 || !s.at.Session {
		return err
	}
	n, err := rec.Node()
	if err != nil {
		return err
	}
	var keys [][]byte
	for _, key := range slices.Concat(n.GetRecording().GetKeys(), n.GetRecording().GetSessionKeys()) {
		keys = append(keys, PendingKey(key))
	}
	for i := 0; i < len(keys); i++ {
		found, err := lookup(s.view, keys[i])
		if err != nil {
			return err
		}
		for _, at := range found {
			rec, ok, err := s.view.NodeAt(at)
			if err != nil || !ok {
				return orDamaged(err, at)
			}
			if n, err = rec.Node(); err != nil {
				return err
			}
			if own := n.GetRecording().GetKeys(); n.Type == pending && len(own) > 0 {
				if len(own) > 1 {
					keys = append(keys, own[0])
				}
				s.c.Tx.RemoveNode(rec)
				s.limit -= rowsOf(rec)
			}
		}
	}
	return nil
}

func lookup(v View, key []byte) (found []Position, err error) {
	if len(key) != LookupKeyBytes {
		return nil, nil
	}
	for at, err := range v.Lookup(0, key) {
		if err != nil {
			return nil, err
		}
		found = append(found, at)
	}
	return found, nil
}

package vault

import (
	"hash/crc32"
	"sync"
)

// locks exclude concurrent changes of one archive. Two archives rarely share a lock.
type locks [1024]sync.Mutex

func (l *locks) lock(id string) (unlock func()) {
	m := &l[crc32.ChecksumIEEE([]byte(id))%uint32(len(l))]
	m.Lock()
	return m.Unlock
}

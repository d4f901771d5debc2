package module

import (
	"sync"
	"sync/atomic"

	"github.com/tetratelabs/wazero/experimental"
)

// memory is an instance's linear memory. It is outside the Go heap, so untouched pages are free, growth copies nothing,
// and it is released as soon as the instance closes.
type memory struct {
	limit int
	// refused is set when the instance requested more memory than its limit.
	refused atomic.Bool

	mu    sync.Mutex
	bytes []byte
}

// Allocate is called once, by the runtime, for the only memory that a module can have.
func (m *memory) Allocate(_, _ uint64) experimental.LinearMemory { return m }

func (m *memory) Reallocate(size uint64) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	if size > uint64(m.limit) {
		m.refused.Store(true)
		return nil
	}
	if m.bytes == nil {
		b, err := reserve(m.limit)
		if err != nil {
			m.refused.Store(true)
			return nil
		}
		m.bytes = b
	}
	return m.bytes[:size]
}

// Free is idempotent. Both the runtime and the owner call it, because the runtime omits it for an instance that timed
// out just as it returned.
func (m *memory) Free() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.bytes != nil {
		release(m.bytes)
		m.bytes = nil
	}
}

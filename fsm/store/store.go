package store

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
)

// Defaults of Options.
const (
	DefaultCacheBytes    = 256 << 20
	DefaultMemTableBytes = 64 << 20
)

// Options of a store on disk. The zero value is usable.
type Options struct {
	// CacheBytes is the size of the block cache; 0 means DefaultCacheBytes.
	CacheBytes int64
	// MemTableBytes is the size of each of the two memtables; 0 means DefaultMemTableBytes. It bounds what a crash
	// loses, and so what Raft must replay.
	MemTableBytes uint64
	// MaxOpenFiles is about how many tables each generation of the store keeps open, at least 64; 0 means 4096.
	MaxOpenFiles int
	// Keys encrypts new files under its active key, and decrypts existing ones. With nil, files are in plaintext, and an
	// encrypted store is refused with an error that wraps keyring.ErrMissingKey.
	Keys *keyring.Keyring
	// OnMessage receives the engine's log messages, such as flushes and compactions. It must not block and may be nil.
	OnMessage func(text string)
	// OnError receives failures, mainly from background work: a failed write or sync, a corrupt file. A failure may be
	// reported more than once. It must not block, may be called concurrently and may be nil.
	OnError func(error)
	// OnFull is called when a write to a file fails because the disk is full. It returns true if it freed space, and
	// the write is then retried. If it is nil, the write fails like any other.
	OnFull func(path string) bool
	// Pause is called after each failed write but the first, so that retries do not spin. It may be nil.
	Pause func()
}

func (o Options) withDefaults() Options {
	if o.CacheBytes == 0 {
		o.CacheBytes = DefaultCacheBytes
	}
	if o.MemTableBytes == 0 {
		o.MemTableBytes = DefaultMemTableBytes
	}
	return o
}

func (o Options) report(err error) {
	if o.OnError != nil && err != nil {
		o.OnError(err)
	}
}

// home manages the generations of a store, one of which is current.
type home interface {
	// kind identifies the engine in checkpoints. It is stored: never renumber.
	kind() byte
	// scratch returns a directory name for a checkpoint.
	scratch() string
	// land prepares a new generation.
	land() (landing, error)
	// discard removes a generation that is no longer in use.
	discard(name string) error
	close() error
}

// landing receives the files of an incoming checkpoint.
type landing interface {
	accept(name string, size int64, r io.Reader) error
	// open opens what was accepted; the caller closes the engine.
	open() (engine, error)
	// adopt durably makes this the generation that the next start opens.
	adopt() error
	// name returns the generation's name, for home.discard.
	name() string
}

// The kinds of engines in checkpoints.
const (
	kindMemoryEngine = 1
	kindPebbleEngine = 2
)

// generation is one engine instance: the current one, or a replaced one that snapshots still read.
type generation struct {
	engine engine
	cache  *writeCache // used only by the writer
	name   string
	// journaled is set once the state is known to have derived rows. Guarded by Store.commitMu.
	journaled bool
	users     int  // guarded by Store.mu: the store itself while current, snapshots, batches
	discard   bool // guarded by Store.mu: remove it when the last user is gone
}

// Store holds the rows of one replica. One goroutine at a time may use a Batch; all other methods are safe for
// concurrent use.
type Store struct {
	o    Options
	home home

	// commitMu orders the commits of a Batch and of a DerivedBatch. It is taken before mu.
	commitMu sync.Mutex
	// derivedMu is the lock of LockDerived.
	derivedMu sync.Mutex
	// rowsWritten is the result of RowsWritten.
	rowsWritten atomic.Uint64

	mu      sync.Mutex
	current *generation   // guarded by mu; nil once closed
	system  System        // guarded by mu: as of the last commit
	epoch   uint64        // guarded by mu
	writing bool          // guarded by mu: a Batch is open
	buffers *batchBuffers // guarded by mu: for the next Batch; nil while one is open
	flushed System        // guarded by mu: system as of the last completed flush
	// expiry is a lower bound on the keys of the expiry index, so that scans skip deleted entries. Guarded by mu.
	expiry []byte
	open   int // guarded by mu: generations whose engine is open
	// latest caches the read state of the last commit, or is nil. latestUsed records whether it was used since the last
	// Rest. version counts its invalidations.
	latest     *readState // guarded by mu
	latestUsed bool       // guarded by mu
	version    uint64     // guarded by mu
	// states holds the read states that are in use or cached. Guarded by mu.
	states      map[*readState]struct{}
	apiKeys     atomic.Uint64 // see APIKeysVersion
	plugins     uint64        // guarded by mu: see PluginsVersion
	erasures    uint64        // guarded by mu: see ErasuresVersion
	readStateMu sync.Mutex
	// tenantsChanged is the channel that TenantsChanged returns, or nil. Guarded by mu.
	tenantsChanged chan struct{}

	recent recent
}

// OpenMemory makes an empty store in memory.
func OpenMemory() *Store {
	return newStore(Options{}.withDefaults(), memoryHome{}, &generation{engine: newMemoryEngine(), cache: newWriteCache()}, System{})
}

func newStore(o Options, h home, g *generation, sys System) *Store {
	g.users = 1
	s := &Store{o: o, home: h, current: g, system: sys, flushed: sys, open: 1, states: map[*readState]struct{}{}}
	s.recent.restart(sys)
	return s
}

// System returns the system row as of the last commit.
func (s *Store) System() System {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.system
}

// Epoch counts the successful calls of Install. A snapshot from an earlier epoch reads the replaced state.
func (s *Store) Epoch() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.epoch
}

// DurableApplied returns the last log entry whose effects would survive a crash now; in memory, the last applied one.
// If the durable state cannot be read, it returns the entry of the last completed Flush.
func (s *Store) DurableApplied() (index, term uint64) {
	g, err := s.acquire()
	if err != nil {
		return s.lastFlushed()
	}
	defer s.release(g)
	b, ok, err := g.engine.durable(systemKey)
	if err == nil && !ok {
		return 0, 0
	}
	var sys System
	if err == nil {
		sys, err = decodeSystem(b)
	}
	if err != nil {
		s.o.report(fmt.Errorf("read durable state: %w", err))
		return s.lastFlushed()
	}
	return sys.Applied, sys.Term
}

func (s *Store) lastFlushed() (index, term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.flushed.Applied, s.flushed.Term
}

// Flush makes all earlier commits durable. It does not block commits.
func (s *Store) Flush() error {
	g, err := s.acquire()
	if err != nil {
		return fmt.Errorf("flush: %w", err)
	}
	defer s.release(g)
	return s.flush(g)
}

func (s *Store) flush(g *generation) error {
	sys := s.System()
	if err := g.engine.flush(); err != nil {
		return fmt.Errorf("flush: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == g && s.flushed.Applied < sys.Applied {
		s.flushed = sys
	}
	return nil
}

// acquire keeps the current generation open until release.
func (s *Store) acquire() (*generation, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return nil, ErrClosed
	}
	s.current.users++
	return s.current, nil
}

// release closes a generation after its last user, and the home after the last generation of a closed store.
func (s *Store) release(g *generation) {
	if err := s.releaseErr(g); err != nil {
		s.o.report(err)
	}
}

func (s *Store) releaseErr(g *generation) error {
	s.mu.Lock()
	g.users--
	last := g.users == 0
	s.mu.Unlock()
	if !last {
		return nil
	}
	err := g.engine.close()
	if g.discard {
		err = errors.Join(err, s.home.discard(g.name))
	}
	s.mu.Lock()
	s.open--
	done := s.current == nil && s.open == 0
	s.mu.Unlock()
	if done {
		err = errors.Join(err, s.home.close())
	}
	if err != nil {
		return fmt.Errorf("close generation: %w", err)
	}
	return nil
}

// Close flushes and closes the store. Open snapshots stay readable, and the last of them releases the files.
func (s *Store) Close() error {
	err := s.Flush()
	if errors.Is(err, ErrClosed) {
		return nil
	}
	s.mu.Lock()
	g := s.current
	s.current = nil
	stale := s.invalidateReadStateLocked()
	s.mu.Unlock()
	stale.release()
	if g == nil {
		return nil
	}
	return errors.Join(err, s.releaseErr(g))
}

// Install replaces the whole state with the staged one and sets its applied index and term. It is atomic: after a crash
// the store is either the old or the new one. Open snapshots stay readable. No Batch may be open. Install panics if it
// cannot determine which of the two states the next start will open.
func (s *Store) Install(st *Staged, appliedIndex, appliedTerm uint64) error {
	if err := s.install(st, appliedIndex, appliedTerm); err != nil {
		return errors.Join(fmt.Errorf("install: %w", err), st.Close())
	}
	return nil
}

// errInstallIndeterminate means that the next start may open either the old or the new generation.
var errInstallIndeterminate = errors.New("replaced, but the replacement may not be durable")

func (s *Store) install(st *Staged, index, term uint64) error {
	s.mu.Lock()
	busy, closed := s.writing, s.current == nil
	s.mu.Unlock()
	switch {
	case closed:
		return ErrClosed
	case busy:
		return errors.New("a batch is open")
	case st.engine == nil:
		return errors.New("already installed or closed")
	}
	if seeded.InstallKeepsOldRows {
		_ = s.Snapshot().WalkRows(func(key, value []byte) error {
			return st.engine.apply(slices.Values([]*write{{key: key, value: value}}))
		})
	}
	sys := st.system
	sys.Applied, sys.Term = index, term
	row := &write{key: systemKey, value: sys.encode()}
	if err := st.engine.apply(func(yield func(*write) bool) { yield(row) }); err != nil {
		return err
	}
	if err := st.engine.flush(); err != nil {
		return err
	}
	if err := st.landing.adopt(); errors.Is(err, errInstallIndeterminate) {
		panic(fmt.Sprintf("store: install: %v", err)) // the next start may open the old rows or the new ones: both must stay
	} else if err != nil {
		return err
	}
	next := &generation{engine: st.engine, cache: newWriteCache(), name: st.landing.name(), users: 1}
	st.engine = nil
	s.mu.Lock()
	old := s.current
	if seeded.StaleWriteCacheAfterInstall {
		next.cache = old.cache
	}
	old.discard = true
	old.engine.retire()
	s.current = next
	s.system = sys
	s.flushed = sys
	s.expiry = nil
	s.epoch++
	s.apiKeys.Add(1)
	s.plugins++
	s.erasures++
	s.notifyTenantsLocked()
	s.open++
	stale := s.invalidateReadStateLocked()
	s.mu.Unlock()
	s.recent.restart(sys)
	stale.release()
	s.release(old)
	return nil
}

// memoryHome is the home of an in-memory store, optionally backed by a MemoryDisk.
type memoryHome struct{ disk *MemoryDisk }

func (memoryHome) kind() byte           { return kindMemoryEngine }
func (memoryHome) scratch() string      { return "" }
func (memoryHome) discard(string) error { return nil }
func (memoryHome) close() error         { return nil }

func (h memoryHome) land() (landing, error) {
	return &memoryLanding{tree: newMemoryTree(), disk: h.disk}, nil
}

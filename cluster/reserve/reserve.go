package reserve

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Disk space thresholds.
const (
	// LeastDefaultBytes and DefaultShare define the default reserve: DefaultShare percent of the file system, but at
	// least LeastDefaultBytes.
	LeastDefaultBytes = 1 << 30
	DefaultShare      = 5
	// MaxBallastBytes caps the ballast, which is otherwise a quarter of the reserve.
	MaxBallastBytes = 64 << 20
	// leastBytes must be free before writes resume after a disk-full error, however small the reserve, because bbolt
	// grows its file in steps of that size. On a small disk, 1/leastShare of its size is enough.
	leastBytes = 16 << 20
	leastShare = 8
	// nearBytes is the margin above the reserve within which every log entry triggers a measurement, because the disk
	// could fill between two polls.
	nearBytes = 512 << 20
)

// Interval is how often free space is polled.
const Interval = time.Second

// None as Options.Bytes disables the reserve: writes continue until the disk is full.
const None = -1

// Options of a Guard.
type Options struct {
	// Folder is an existing directory on the monitored file system. It holds the ballast.
	Folder string
	// Bytes is the space to keep free: 0 for the default, or None.
	Bytes int64
	// Changed is called, in order, whenever the guard starts or stops refusing writes. It may be nil. It must not block
	// or trigger a measurement (Look, Admit or Met).
	Changed func(State)
	// Warn receives the guard's own errors, from measuring free space or writing the ballast.
	Warn func(error)

	// Measure, if not nil, replaces the file system query in tests.
	Measure func(folder string) (Space, error)
}

// Space is a file system's capacity in bytes. Free counts only the space available to this process.
type Space struct{ Free, Total uint64 }

// State is a guard's view of its disk.
type State struct {
	// Folder is the monitored directory.
	Folder string
	// Free is the available space in bytes. Writes are refused once it falls below Reserve, until it reaches Resume.
	Free, Reserve, Resume uint64
	// Refusing is true while there is too little free space for writes.
	Refusing bool
	// Ballast is how many bytes the ballast file holds.
	Ballast uint64
}

// FullError means that there is too little free space for a write.
type FullError struct{ State State }

// Error names the directory, the free space and the space required.
func (e *FullError) Error() string {
	return fmt.Sprintf("disk of data directory %s is full: %d bytes are free, %d are needed before this node accepts writes again: free some space, or grow the disk",
		e.State.Folder, e.State.Free, e.State.Resume)
}

// A Guard monitors the free space of one data directory. It is safe for concurrent use. A nil Guard, as used by an
// in-memory node, never refuses a write.
type Guard struct {
	o       Options
	ballast ballast

	// looking serializes measuring, updating the state and calling Changed, so that a stale measurement cannot override
	// a newer one. It is locked before mu.
	looking sync.Mutex
	// mu guards state and met.
	mu    sync.Mutex
	state State
	// met is set when a write hits a full disk, whatever was measured. It is cleared once free space reaches Resume.
	met bool
}

// New returns a guard after a first measurement. It fails if that does, because the reserve could not be enforced.
func New(o Options) (*Guard, error) {
	if o.Measure == nil {
		o.Measure = measure
	}
	g := &Guard{o: o, ballast: ballast{folder: o.Folder}}
	space, err := o.Measure(o.Folder)
	if err != nil {
		return nil, fmt.Errorf("free space of %s: %w", o.Folder, err)
	}
	g.state = State{Folder: o.Folder, Reserve: reserveOf(o.Bytes, space.Total), Ballast: g.ballast.held()}
	g.judge(space)
	return g, nil
}

func reserveOf(bytes int64, total uint64) uint64 {
	switch {
	case bytes < 0:
		return 0
	case bytes > 0:
		return uint64(bytes)
	}
	return max(LeastDefaultBytes, total/100*DefaultShare)
}

// Run polls the disk every Interval until ctx is done, and maintains the ballast while there is space for it.
func (g *Guard) Run(ctx context.Context) {
	tick := time.NewTicker(Interval)
	defer tick.Stop()
	for {
		g.keepBallast()
		select {
		case <-tick.C:
			g.Look()
		case <-ctx.Done():
			return
		}
	}
}

// Look measures free space now and returns the updated state.
func (g *Guard) Look() State {
	g.looking.Lock()
	defer g.looking.Unlock()
	space, err := g.o.Measure(g.o.Folder)
	if err != nil {
		g.warn(fmt.Errorf("free space of %s: %w", g.o.Folder, err))
		return g.State()
	}
	return g.judge(space)
}

// judge updates the state from a measurement. Writes stop below the reserve and resume at 1.5 times the reserve; the
// hysteresis prevents flapping. Except in New, the caller holds g.looking.
func (g *Guard) judge(space Space) State {
	g.mu.Lock()
	before := g.state.Refusing
	g.state.Free, g.state.Resume = space.Free, g.resumeLocked(space)
	switch {
	case space.Free >= g.state.Resume:
		g.state.Refusing, g.met = false, false
	case space.Free < g.state.Reserve, g.met:
		g.state.Refusing = true
	}
	now := g.state
	g.mu.Unlock()
	if now.Refusing != before && g.o.Changed != nil {
		g.o.Changed(now)
	}
	return now
}

// resumeLocked returns the free space required for writes to resume.
func (g *Guard) resumeLocked(space Space) uint64 {
	resume := g.state.Reserve / 2 * 3
	if g.met {
		resume = max(resume, min(leastBytes, space.Total/leastShare))
	}
	return resume
}

// State returns the state as of the last measurement.
func (g *Guard) State() State {
	if g == nil {
		return State{}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state
}

// Refusal returns a [*FullError] while there is too little free space for writes, else nil.
func (g *Guard) Refusal() error {
	if g == nil {
		return nil
	}
	if s := g.State(); s.Refusing {
		return &FullError{s}
	}
	return nil
}

// RefusalOfGC is Refusal for cleanup writes, which need some space in order to free more. They may use half of the
// reserve, unless a write has already hit a full disk.
func (g *Guard) RefusalOfGC() error {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.state.Refusing && (g.met || g.state.Free < g.state.Reserve/2) {
		return &FullError{g.state}
	}
	return nil
}

// Admit returns a [*FullError] if no entry may be appended to the log, not even a cleanup write. Near the reserve it
// takes a fresh measurement first.
func (g *Guard) Admit() error {
	if g == nil {
		return nil
	}
	if s := g.State(); s.Free < s.Reserve+nearBytes {
		g.Look()
	}
	return g.RefusalOfGC()
}

// IsMet reports whether a write has hit a full disk and free space has not recovered since.
func (g *Guard) IsMet() bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.met
}

// Met records that a write hit a full disk. Writes are then refused until enough space is free.
func (g *Guard) Met() {
	if g == nil {
		return
	}
	g.mu.Lock()
	g.met = true
	g.mu.Unlock()
	g.Look()
}

// FreeBallast deletes the ballast and reports whether that freed any space.
func (g *Guard) FreeBallast() bool {
	if g == nil {
		return false
	}
	freed, err := g.ballast.release()
	if err != nil {
		g.warn(fmt.Errorf("free the ballast: %w", err))
	}
	g.note()
	return freed
}

// keepBallast writes the ballast if doing so leaves at least Resume bytes free.
func (g *Guard) keepBallast() {
	s := g.State()
	want := min(s.Reserve/4, MaxBallastBytes)
	if want == s.Ballast || s.Refusing || s.Free+s.Ballast < s.Resume+want {
		return
	}
	if err := g.ballast.keep(want); err != nil {
		g.warn(fmt.Errorf("ballast: %w", err))
	}
	g.note()
}

func (g *Guard) note() {
	held := g.ballast.held()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.state.Ballast = held
}

func (g *Guard) warn(err error) {
	if g.o.Warn != nil {
		g.o.Warn(err)
	}
}

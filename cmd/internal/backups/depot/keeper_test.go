package depot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	ours, theirs = "0000000a", "0000000b"
	day          = 24 * time.Hour
)

// memory is a depot in memory that fails when it is told to. It tells of no upload that never ended.
type memory struct {
	names map[string]string
	// fails names the call that fails, with what, until it is nil.
	fails string
	err   error
	// rots says that what is written is not what is read.
	rots bool
}

func (m *memory) failing(call string) error {
	if m.fails == call {
		return m.err
	}
	return nil
}

func (m *memory) list(context.Context) (map[string]int64, error) {
	sizes := map[string]int64{}
	for name, text := range m.names {
		sizes[name] = int64(len(text))
	}
	return sizes, m.failing("list")
}

func (m *memory) put(_ context.Context, name string, body io.Reader, _ int64) error {
	text, err := io.ReadAll(body)
	call := "put"
	if !strings.HasSuffix(name, ".mgb") {
		call = "mark"
	}
	if err = errors.Join(err, m.failing(call)); err != nil {
		return err
	}
	if m.rots {
		text = bytes.ToUpper(text)
	}
	m.names[name] = string(text)
	return nil
}

func (m *memory) open(_ context.Context, name string) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader(m.names[name])), m.failing("open")
}

func (m *memory) remove(_ context.Context, name string) error {
	if err := m.failing("remove"); err != nil {
		return err
	}
	delete(m.names, name)
	return nil
}

func (m *memory) tidy(context.Context, time.Time) error { return m.failing("tidy") }
func (m *memory) Close() error                          { return nil }

// backups are the names of those there, without their marks.
func (m *memory) backups() (names []string) {
	for name := range m.names {
		if _, ours := parseName(name); ours {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// world is a leader with a depot, in a bubble where time is virtual.
type world struct {
	t        *testing.T
	files    *memory
	config   Config
	revision uint64
	// breaks names the step of the graph that fails.
	breaks   string
	failures int
	good     Backup
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, files: &memory{names: map[string]string{}}}
	w.config = Config{
		Depot: &Depot{w.files}, Interval: day, Keep: 3, Logger: hclog.NewNullLogger(), Freeze: w.freeze, Verify: w.verify,
		Verified: func(b Backup) { w.good = b }, Failed: func() { w.failures++ },
	}
	return w
}

func (w *world) broken(step string) error {
	if w.breaks == step {
		return errors.New("test: " + step)
	}
	return nil
}

func (w *world) freeze(context.Context) (State, error) {
	w.revision++
	return State{Lineage: ours, Revision: w.revision, Close: func() {}, Write: func(out io.Writer) error {
		_, err := fmt.Fprintf(out, "graph %d", w.revision)
		return errors.Join(err, w.broken("write"))
	}}, w.broken("freeze")
}

func (w *world) verify(_ context.Context, in io.Reader) (string, error) {
	text, err := io.ReadAll(in)
	if err = errors.Join(err, w.broken("verify")); err == nil && !bytes.HasPrefix(text, []byte("graph ")) {
		err = ErrFaulty
	}
	return "good", err
}

// lead leads for a time.
func (w *world) lead(d time.Duration) {
	ctx, cancel := context.WithTimeout(w.t.Context(), d)
	defer cancel()
	New(w.config).Run(ctx)
}

func (w *world) wants(backups int, failures bool) {
	w.t.Helper()
	if got := w.files.backups(); len(got) != backups || (w.failures > 0) != failures {
		w.t.Errorf("%d failures, and the depot has %q, want %d backups", w.failures, got, backups)
	}
}

// TestABackupIsTakenOnceAnInterval, whoever leads, and as many stay as are to.
func TestABackupIsTakenOnceAnInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.lead(time.Minute)
		w.wants(1, false)
		first := w.good
		if first.Verdict != Good || time.Since(first.Taken) > time.Minute || first.Bytes == 0 {
			t.Errorf("it tells of %+v", first)
		}
		for range 10 { // leaders come and go
			w.good = Backup{}
			w.lead(time.Hour)
			if w.good != first {
				t.Errorf("the next leader tells of %+v, want %+v", w.good, first)
			}
		}
		w.wants(1, false)
		w.lead(day)
		w.wants(2, false)
		w.lead(10 * day)
		w.wants(3, false)
		if age := time.Since(w.good.Taken); age > day {
			t.Errorf("the newest backup is %v old", age)
		}
		if len(w.files.names) != 6 {
			t.Errorf("beside the backups and their marks there are %q", slices.Sorted(maps.Keys(w.files.names)))
		}
	})
}

func TestOldBackupsGoButNeverTheNewestGoodOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.config.Keep, w.config.KeepAge = 0, 5*day/2
		w.lead(10*day + time.Hour)
		w.wants(3, false)
		last := w.files.backups()[2]
		w.breaks = "write"
		w.lead(100 * day)
		w.wants(3, true)
		w.breaks, w.config.KeepAge = "", time.Second
		w.lead(time.Minute)
		if got := w.files.backups(); len(got) != 1 || got[0] <= last {
			t.Errorf("left are %q, want one newer than %s", got, last)
		}
	})
}

// TestAFailureAtAnyStepDeletesNothing, is tried again, ever later, and is over when the cause is.
func TestAFailureAtAnyStepDeletesNothing(t *testing.T) {
	for _, step := range []string{"freeze", "write", "verify", "list", "put", "mark", "open", "remove"} {
		t.Run(step, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.lead(2*day + time.Hour)
				before := w.files.backups()
				w.breaks, w.files.fails, w.files.err = step, step, errors.New("test: "+step)
				w.lead(3 * day)
				after := w.files.backups()
				for _, name := range before {
					if !slices.Contains(after, name) {
						t.Errorf("%s is gone", name)
					}
				}
				if w.failures < 5 || w.failures > 40 {
					t.Errorf("%d failures in three days", w.failures)
				}
				// What cannot be verified is not written again at every try.
				if len(after) > len(before)+3 {
					t.Errorf("the depot has %q", after)
				}
				w.breaks, w.files.fails, w.failures = "", "", 0
				w.lead(time.Minute)
				w.wants(3, false)
				if w.good.Name != w.files.backups()[2] || time.Since(w.good.Taken) > day {
					t.Errorf("the newest good one is %+v", w.good)
				}
			})
		})
	}
}

// TestABackupThatIsNotGoodIsToldAndFollowedByAnother: it takes the place of none, and goes when there is a good one.
func TestABackupThatIsNotGoodIsToldAndFollowedByAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.lead(time.Minute)
		good := w.good
		w.files.rots = true
		w.lead(2 * day)
		all, err := w.config.Depot.List(t.Context())
		if err != nil || all[0] != good || all[1].Verdict != Faulty || w.good != good {
			t.Errorf("the depot has %+v, %v; the newest good one is %+v", all, err, w.good)
		}
		if n := len(all); n < 3 || n > 6 {
			t.Errorf("%d backups in two days, of which one is good", n)
		}
		w.files.rots = false
		w.lead(time.Minute)
		w.wants(2, true)
	})
}

// TestABackupThatNobodyHasVerifiedIsVerified: the leader that took it ended before that.
func TestABackupThatNobodyHasVerifiedIsVerified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		name := nameOf(time.Now().Add(-time.Hour), ours, 1)
		w.files.names[name] = "graph 1"
		w.lead(time.Minute)
		w.wants(1, false)
		if w.good.Name != name {
			t.Errorf("the newest good one is %+v", w.good)
		}
	})
}

// TestBackupsOfOthersStay: of another lineage, as after a restore or beside an empty cluster that was begun by mistake, of clocks that are wrong, and
// what is no backup.
func TestBackupsOfOthersStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.config.Keep, w.config.KeepAge = 1, time.Hour
		others := map[string]string{
			nameOf(time.Now().Add(-30*day), theirs, 7): "graph 7", nameOf(time.Now(), theirs, 9): "graph 9",
			nameOf(time.Now().Add(1000*day), ours, 3): "graph 3", "notes.txt": "mine", "backup-today.mgb": "mine",
		}
		maps.Copy(w.files.names, others)
		w.lead(5 * day)
		if w.good.Lineage != ours || time.Since(w.good.Taken) > day {
			t.Errorf("the newest good one is %+v", w.good)
		}
		maps.DeleteFunc(w.files.names, func(name, _ string) bool { return strings.HasPrefix(name, strings.TrimSuffix(w.good.Name, ".mgb")) })
		if diff := cmp.Diff(others, w.files.names); diff != "" {
			t.Error(diff)
		}
	})
}

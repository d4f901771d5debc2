package background

import (
	"errors"
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

// enable calls Enable as if the machine were idle, and undoes it after the test.
func enable(t *testing.T, gomaxprocs string) bool {
	t.Setenv("GOMAXPROCS", gomaxprocs)
	before := runtime.GOMAXPROCS(0)
	idle = idleMeter{measured: time.Now().Add(time.Hour), enough: true}
	t.Cleanup(func() {
		cores.Store(0)
		runtime.GOMAXPROCS(before)
	})
	return Enable(time.Now)
}

func nice(t *testing.T, thread int) int {
	n, err := niceOf(thread)
	if err != nil {
		t.Error(err)
	}
	return n
}

func ownNice(t *testing.T) int {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	return nice(t, unix.Gettid())
}

// Goroutines that background work starts or wakes need new threads, which must not inherit its priority either.
func TestABackgroundThreadRunsNoOtherGoroutine(t *testing.T) {
	enable(t, "")
	normal := nice(t, unix.Getpid())
	var requests sync.WaitGroup
	request := func() {
		if got := ownNice(t); got != normal {
			t.Errorf("a request ran at nice %d, not %d", got, normal)
		}
	}
	for range 500 {
		Run(func() {
			Enter()
			if got, want := ownNice(t), min(normal+niceIncrement, 19); got != want && unix.Gettid() != unix.Getpid() {
				t.Errorf("background work ran at nice %d, not %d", got, want)
			}
			for range 8 {
				requests.Go(request)
			}
			requests.Wait()
		})
		request()
	}
}

func TestCoresExcludeTheAddedProcessors(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	enable(t, "")
	for _, want := range []int{before + extraProcessors, before} {
		setProcessors(want > before)
		if !Enable(time.Now) || Cores() != before || runtime.GOMAXPROCS(0) != want {
			t.Errorf("%d processors became %d, with %d cores; want %d", before, runtime.GOMAXPROCS(0), Cores(), want)
		}
	}
}

func TestAnExplicitGOMAXPROCSHolds(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	if enable(t, "3") || Available() || Cores() != before || runtime.GOMAXPROCS(0) != before {
		t.Errorf("%d processors became %d, with %d cores", before, runtime.GOMAXPROCS(0), Cores())
	}
}

func TestWorkKeepsTheNormalPriority(t *testing.T) {
	for name, prepare := range map[string]func(){
		"on a busy machine":    func() { idle.enough = false },
		"if setpriority fails": func() { setPriority = func(_, _, _ int) error { return unix.EPERM } },
	} {
		t.Run(name, func(t *testing.T) {
			enable(t, "")
			defer func() { setPriority = unix.Setpriority }()
			prepare()
			var got []int
			for range 2 { // one of them may be on the main thread
				Run(func() { got = append(got, ownNice(t)) })
			}
			if normal := nice(t, unix.Getpid()); len(got) != 2 || got[0] != normal || got[1] != normal {
				t.Errorf("ran at nice %v, want %d twice", got, normal)
			}
		})
	}
}

func TestAPanicReachesTheCaller(t *testing.T) {
	enable(t, "")
	err := panics.Catch(func() error {
		Run(func() { panic("planted") })
		return nil
	})
	if !errors.Is(err, panics.ErrPanic) {
		t.Errorf("got %v", err)
	}
}

func TestThisMachinesTimesAreReadable(t *testing.T) {
	if times := readCPUTimes(); times.total <= 0 || times.idle > times.total {
		t.Errorf("got %+v", times)
	}
}

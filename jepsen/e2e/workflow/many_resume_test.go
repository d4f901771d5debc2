//go:build unix

package workflow_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// A manyRun is the progress of TestManySessions. It is stored beside the node's data and vault.
type manyRun struct {
	Sessions int
	// Sample has the encoded records of some sessions from before their archival. It is nil until the node is filled.
	Sample map[string][]byte
	// Archived is the count after the last sweep. Took is the time of all sweeps, and Runs the test runs that had one.
	Archived, Runs int
	Took           time.Duration

	t   *testing.T
	dir string
}

// openManyRun continues the run of that many sessions below a directory. It starts over if that run had not filled its node.
func openManyRun(t *testing.T, parent string, sessions int) *manyRun {
	t.Helper()
	run := &manyRun{Sessions: sessions, t: t, dir: filepath.Join(parent, fmt.Sprint("archives-", sessions))}
	text, err := os.ReadFile(run.path())
	if errors.Is(err, fs.ErrNotExist) {
		err = errors.Join(os.RemoveAll(run.dir), os.MkdirAll(run.dir, 0o700))
	} else if err == nil {
		err = json.Unmarshal(text, run)
		t.Logf("continuing in %s after %s of archival", run.dir, run.Took.Round(time.Second))
	}
	if err != nil {
		t.Fatal(err)
	}
	return run
}

func (r *manyRun) path() string { return filepath.Join(r.dir, "progress.json") }

func (r *manyRun) save() {
	text, err := json.Marshal(r)
	if err == nil {
		err = os.WriteFile(r.path()+".new", text, 0o600)
	}
	if err == nil {
		err = os.Rename(r.path()+".new", r.path())
	}
	if err != nil {
		r.t.Error(err)
	}
}

// startClock adds to Took until stop is called. It saves every two seconds, which is the most that a killed run omits.
func (r *manyRun) startClock() (stop func()) {
	origin := time.Now().Add(-r.Took)
	stopped := make(chan struct{})
	var clock sync.WaitGroup
	clock.Go(func() {
		for running := true; running; {
			select {
			case <-time.After(2 * time.Second):
			case <-stopped:
				running = false
			}
			r.Took = time.Since(origin)
			r.save()
		}
	})
	return func() {
		close(stopped)
		clock.Wait()
	}
}

// remove ends a finished run, so that the next one measures again.
func (r *manyRun) remove(node *cluster.Node) {
	if err := errors.Join(node.Kill(), os.Remove(r.path()), os.RemoveAll(r.dir)); err != nil {
		r.t.Error(err)
	}
}

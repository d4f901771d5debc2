package console

// This file keeps the work that outlasts its request. It is in this node's memory only.

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"
)

const (
	maxRunning          = 16
	maxRunningPerTenant = 4
	// The limits on kept work include the running.
	maxKept          = 64
	maxKeptPerTenant = 16
	maxWorkFormBytes = 1 << 20
	workTimeout      = 2 * time.Hour
	keepResultFor    = 30 * time.Minute
)

// A Launcher audits one work as a call of a method on some nodes, and starts it in a goroutine that shutdown cancels and awaits.
// The context of the work carries the visitor's credential.
type Launcher func(auditMethod string, nodeIDs []string, work func(context.Context) error) error

// A work is the execution of a submitted form.
type work struct {
	id, tenant string
	// page is the address of the form, and Link that of the work, both relative to visit.Base.
	page, Link string
	Title      string
	form       url.Values
	// subject and tasks are digests of the plan's.
	subject, tasks string

	stopped context.Context
	stop    context.CancelFunc
	// done is closed once reports and failure are set.
	done    chan struct{}
	reports taskReports
	failure string

	mu       sync.Mutex
	progress string
}

func (w *work) isRunning() bool {
	select {
	case <-w.done:
		return false
	default:
		return true
	}
}

func (w *work) setProgress(text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.progress = text
}

// A workState is what a page shows of a work.
type workState struct {
	Running           bool
	Progress, Failure string
	Reports           taskReports
}

func (w *work) state() *workState {
	if !w.isRunning() {
		return &workState{Reports: slices.Clone(w.reports), Failure: w.failure}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return &workState{Running: true, Progress: w.progress}
}

// A workList has the running and the recent work of all tenants, oldest first.
type workList struct {
	mu  sync.Mutex
	all []*work
}

func selectWork(list []*work, keep func(*work) bool) []*work {
	return slices.DeleteFunc(slices.Clone(list), func(w *work) bool { return !keep(w) })
}

func (l *workList) of(tenant string) []*work {
	l.mu.Lock()
	defer l.mu.Unlock()
	return selectWork(l.all, func(w *work) bool { return w.tenant == tenant })
}

// add lists new work and returns it. If the form was sent before, or the same tasks are running, it returns that work instead.
func (l *workList) add(added *work) (*work, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	own := selectWork(l.all, func(w *work) bool { return w.tenant == added.tenant })
	for _, w := range own {
		sameIsRunning := w.tasks == added.tasks && w.isRunning()
		if w.id == added.id || sameIsRunning {
			return w, nil
		}
	}
	tenantIsBusy := len(selectWork(own, (*work).isRunning)) >= maxRunningPerTenant
	nodeIsBusy := len(selectWork(l.all, (*work).isRunning)) >= maxRunning
	switch {
	case tenantIsBusy || nodeIsBusy:
		const format = "A node works on at most %d tries, tests and runs of a tenant, and %d in all. Wait for one, or stop it."
		return nil, &pageError{http.StatusTooManyRequests, fmt.Sprintf(format, maxRunningPerTenant, maxRunning)}
	case len(own) >= maxKeptPerTenant:
		l.removeLocked(oldestFinished(own).id)
	case len(l.all) >= maxKept:
		l.removeLocked(oldestFinished(l.all).id)
	}
	l.all = append(l.all, added)
	return added, nil
}

func oldestFinished(list []*work) *work {
	return list[slices.IndexFunc(list, func(w *work) bool { return !w.isRunning() })]
}

func (l *workList) finish(w *work, reports taskReports, failure string) {
	w.reports = reports
	w.failure = failure
	close(w.done)
	id := w.id // the timer must not retain evicted work
	time.AfterFunc(keepResultFor, func() { l.remove(id) })
}

// remove stops and forgets a work.
func (l *workList) remove(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.removeLocked(id)
}

func (l *workList) removeLocked(id string) {
	at := slices.IndexFunc(l.all, func(w *work) bool { return w.id == id })
	if at >= 0 {
		l.all[at].stop()
		l.all = slices.Delete(l.all, at, at+1)
	}
}

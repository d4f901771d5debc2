package history

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// Recorder writes a history during a run. It is safe for concurrent use, with one Worker per goroutine.
type Recorder struct {
	now func() time.Duration

	mu        sync.Mutex
	out       *bufio.Writer
	length    int
	processes Process
	last      time.Duration
	errs      []error
}

// maxRecorderErrors is how many of its errors a recorder keeps.
const maxRecorderErrors = 8

// NewRecorder returns a recorder that writes to out, which Close does not close. now returns the monotonic time since
// the start of the run.
func NewRecorder(out io.Writer, now func() time.Duration) *Recorder {
	return &Recorder{now: now, out: bufio.NewWriter(out)}
}

// Close flushes the history and returns the errors of the whole recording. After an error the history is incomplete.
func (r *Recorder) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.out.Flush(); err != nil {
		r.noteLocked(err)
	}
	return errors.Join(r.errs...)
}

// Nemesis records a step of a fault: Invoke before it is injected or healed, OK once that is confirmed, and Fail if it
// did not take effect.
func (r *Recorder) Nemesis(t Type, f string, value any) {
	r.add(Op{Type: t, Process: Nemesis, F: f}, value)
}

// Worker returns a new sequential client.
func (r *Recorder) Worker() *Worker { return &Worker{recorder: r, process: r.process()} }

// process returns an unused process number.
func (r *Recorder) process() Process {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.processes++
	return r.processes - 1
}

// add assigns an operation its index and time, and writes it. Lines are in the order of these calls.
func (r *Recorder) add(o Op, value any) Op {
	encoded, err := json.Marshal(value)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.noteLocked(fmt.Errorf("value of %s: %w", o.F, err))
		encoded = json.RawMessage("null")
	}
	r.last = max(r.last, r.now())
	o.Index = r.length
	o.Time = r.last
	o.Value = encoded
	r.length++
	line, err := json.Marshal(o)
	if err == nil {
		_, err = r.out.Write(append(line, '\n'))
	}
	if err != nil {
		r.noteLocked(err)
	}
	return o
}

func (r *Recorder) noteLocked(err error) {
	if len(r.errs) < maxRecorderErrors {
		r.errs = append(r.errs, fmt.Errorf("record a history: %w", err))
	}
}

// Worker records the calls of one goroutine. After an indeterminate call it continues as a new process.
type Worker struct {
	recorder *Recorder
	process  Process
	open     *Pending
}

// What describes a call as it is sent.
type What struct {
	F         string
	Value     any
	Node, RPC string
	// Request is the idempotency key.
	Request string
}

// Reply describes a response. A nil Value or an empty Node defaults to that of the call.
type Reply struct {
	Value    any
	Node     string
	Revision uint64
}

// Pending is a call that has been sent.
type Pending struct {
	worker *Worker
	what   What
}

// Process returns the process number of the worker's next call.
func (w *Worker) Process() Process { return w.process }

// Call records a call that is about to be sent. It panics if the previous call has not completed.
func (w *Worker) Call(what What) *Pending {
	if w.open != nil {
		panic(fmt.Sprintf("history: process %d calls %s while its %s is open", w.process, what.F, w.open.what.F))
	}
	w.open = &Pending{worker: w, what: what}
	w.recorder.add(Op{Type: Invoke, Process: w.process, F: what.F, Node: what.Node, RPC: what.RPC, Request: what.Request}, what.Value)
	return w.open
}

// Wrote records the outcome of a write, as determined by Classify, and returns it.
func (p *Pending) Wrote(reply Reply, err error) Type { return p.end(Classify(err), reply, err) }

// Answered records the outcome of a read. An unanswered read is Fail, because it changed nothing.
func (p *Pending) Answered(reply Reply, err error) Type {
	if err != nil {
		return p.end(Fail, reply, err)
	}
	return p.end(OK, reply, nil)
}

func (p *Pending) end(t Type, reply Reply, err error) Type {
	w := p.worker
	if w.open != p {
		panic(fmt.Sprintf("history: %s ends twice", p.what.F))
	}
	w.open = nil
	o := Op{
		Type: t, Process: w.process, F: p.what.F, Node: reply.Node, Error: Describe(err),
		Revision: reply.Revision, RPC: p.what.RPC, Request: p.what.Request,
	}
	o.Node = cmp.Or(o.Node, p.what.Node)
	value := reply.Value
	if value == nil {
		value = p.what.Value
	}
	// Take the new number before writing the line, because a reader of the line may look for the next process.
	if t == Info {
		w.process = w.recorder.process()
	}
	w.recorder.add(o, value)
	return t
}

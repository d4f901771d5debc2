//go:build linux

package operations

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/e2e/story"
)

const (
	soakUsers = 30
	// flushInterval is the number of conversations after which a sender flushes, while traffic.flushing is set.
	flushInterval = 10
)

var senders = []string{"sdk", "otlp-http", "otlp-grpc"}

// callID identifies a call by its conversation and its completion tokens, which differ within a conversation.
type callID struct {
	Key    string
	Tokens int
}

func (c callID) String() string { return fmt.Sprintf("%s/%d", c.Key, c.Tokens) }

// report is a line of a sender's output. It has the key of a conversation that has ended, or a delivery.
type report struct {
	Played   string
	Delivery *delivery
}

// delivery is one export, or one call of the SDK, with its retries.
type delivery struct {
	sender       string
	Calls        []callID
	Began, Ended time.Time
	Acknowledged bool
	// Warnings are what the sender's libraries logged meanwhile.
	Warnings []string
}

func (d *delivery) wait() time.Duration { return d.Ended.Sub(d.Began) }

// sentSession is a conversation that a sender was given.
type sentSession struct {
	*story.Session
	given  time.Time
	played bool
}

// traffic feeds conversations to one process of soak/app.py for each sender, and records what they report.
type traffic struct {
	// pace is the time.Duration between two conversations of one sender.
	pace atomic.Int64
	// flushing makes the senders wait for their acknowledgements, so that they cannot outrun the cluster.
	flushing    atomic.Bool
	playedCalls atomic.Int64
	// stop returns when the senders have flushed and exited. The fields below need no lock after that.
	stop func()

	mu         sync.Mutex
	sessions   map[string]*sentSession
	retired    map[string]bool
	deliveries map[callID]*delivery
	// acknowledged has, for each sender, when the latest delivery that succeeded began.
	acknowledged map[string]time.Time
}

// route says how the senders reach a cluster.
type route struct {
	security *cluster.Security
	launch   launcher
	nodes    []string
	// direct makes the SDK call the nodes instead of nginx.
	direct bool
}

func userName(n int) string { return fmt.Sprintf("customer%02dx", n) }

// startTraffic starts nginx and the senders, and returns when each sender has had a call acknowledged.
func startTraffic(t *testing.T, p *proxied, via route, pace time.Duration) *traffic {
	p.edits = []string{
		p.dir + "/ca.pem", via.security.CertFile, "localhost", via.security.ClientTLS().ServerName,
		"\nserver {", fmt.Sprintf("\nlog_format attempts '%s';\nserver { access_log %s attempts;", attemptFormat, attemptLog),
	}
	p.launchNginx(t, via.launch, via.nodes...)
	eventually(t, func() error {
		_, err := os.Stat(filepath.Join(p.dir, "nginx.pid")) // nginx writes it once it listens
		return err
	})
	tr := &traffic{
		sessions: map[string]*sentSession{}, retired: map[string]bool{},
		deliveries: map[callID]*delivery{}, acknowledged: map[string]time.Time{},
	}
	tr.pace.Store(int64(pace))
	tr.startSenders(t, p, via)
	for _, sender := range senders {
		check(t, tr.awaitAcknowledgement(bounded(t), sender, time.Time{}))
	}
	return tr
}

func (tr *traffic) startSenders(t *testing.T, p *proxied, via route) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	tr.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(tr.stop)
	for i, sender := range senders {
		url := p.url
		ca := filepath.Join(p.dir, "ca.pem")
		if sender == "sdk" && via.direct {
			url = strings.Join(via.nodes, ",")
			ca = via.security.CertFile
		}
		key := via.security.APIKey
		log := must(os.Create(filepath.Join(p.dir, sender+".log")))(t)
		defer func() { check(t, log.Close()) }()
		cmd := exec.CommandContext(t.Context(), *python, "soak/app.py", sender, url)
		cmd.Env = []string{
			"PYTHONPATH=../../../rpc/client/python/src", "PYTHONPYCACHEPREFIX=" + filepath.Join(*soakDir, "pycache"),
			"MEMORY_GRAPH_TLS_CA=" + ca, "MEMORY_GRAPH_API_KEY=" + key,
			"OTEL_EXPORTER_OTLP_CERTIFICATE=" + ca, "OTEL_EXPORTER_OTLP_HEADERS=authorization=Bearer%20" + key,
		}
		cmd.Stderr = log
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		input := must(cmd.StdinPipe())(t)
		output := must(cmd.StdoutPipe())(t)
		check(t, via.launch(cmd))
		running.Go(func() {
			if err := tr.feed(ctx, i, input); err != nil {
				t.Errorf("feed %s: %v", sender, err)
			}
		})
		running.Go(func() {
			tr.readReports(t, sender, output)
			if err := cmd.Wait(); err != nil {
				t.Errorf("%s: %v; see %s", sender, err, log.Name())
			}
		})
	}
}

func (tr *traffic) feed(ctx context.Context, sender int, input io.WriteCloser) error {
	defer func() { _ = input.Close() }() // a sender that has ended reports its own failure
	for n := 0; ; n++ {
		due := time.After(time.Duration(tr.pace.Load()))
		s := tr.newSession(sender, n)
		line, err := json.Marshal(s)
		if err != nil {
			return err
		}
		// The user's name precedes each of the story's markers, so one search of the disks finds any text of theirs.
		text := strings.ReplaceAll(string(line), " zq", " "+s.User+" zq")
		if tr.flushing.Load() && n%flushInterval == 0 {
			text += "\nflush"
		}
		if _, err := fmt.Fprintln(input, text); err != nil {
			return err
		}
		select {
		case <-due:
		case <-ctx.Done():
			return nil
		}
	}
}

// newSession returns a sender's nth conversation, which has all features that the sender can play if n is even.
func (tr *traffic) newSession(sender, n int) *story.Session {
	// soak/app.py cannot cancel a call. It would send a second failure, which has the same tokens as the first.
	way := story.Way{Name: senders[sender], Lacks: story.Features{story.Cancel}}
	plan := story.Generate(uint64(n), []story.Way{way}, []story.Event{{Name: "soak"}})
	c := plan.Steps[n%2].Conversations[0]
	c.ID = 10 * (n*len(senders) + sender)
	for i := range c.Turns {
		c.Turns[i].ID = c.ID + 1 + i
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	c.User = userName(n % soakUsers)
	if tr.retired[c.User] {
		c.User = userName(soakUsers)
	}
	s := story.NewSession(c, time.Time{})
	s.Model = fmt.Sprint("atlas-", n%5)
	tr.sessions[s.Key] = &sentSession{Session: s, given: time.Now()}
	return s
}

func (tr *traffic) readReports(t *testing.T, sender string, output io.Reader) {
	for reports := json.NewDecoder(output); ; {
		var r report
		if err := reports.Decode(&r); err != nil {
			if !errors.Is(err, io.EOF) {
				t.Errorf("read the reports of %s: %v", sender, err)
			}
			return
		}
		tr.record(sender, r)
	}
}

func (tr *traffic) record(sender string, r report) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if r.Delivery == nil {
		s := tr.sessions[r.Played]
		s.played = true
		tr.playedCalls.Add(int64(len(s.Calls())))
		return
	}
	r.Delivery.sender = sender
	for _, call := range r.Delivery.Calls {
		tr.deliveries[call] = r.Delivery
	}
	if r.Delivery.Acknowledged {
		tr.acknowledged[sender] = r.Delivery.Began
	}
}

// awaitAcknowledgement waits until a delivery that a sender began after a given time has succeeded.
func (tr *traffic) awaitAcknowledgement(ctx context.Context, sender string, after time.Time) error {
	for {
		tr.mu.Lock()
		latest := tr.acknowledged[sender]
		tr.mu.Unlock()
		if latest.After(after) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("no call of %s was acknowledged: %w", sender, ctx.Err())
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// calls returns the calls of all users who were not erased.
func (tr *traffic) calls() (calls []callID) {
	for key, session := range tr.sessions {
		if tr.retired[session.User] {
			continue
		}
		for _, call := range session.Calls() {
			calls = append(calls, callID{key, call.Completion})
		}
	}
	return calls
}

// retire gives a user no more conversations, and fails until the last has ended. Its calls may still be queued then.
func (tr *traffic) retire(user string) error {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.retired[user] = true
	for _, s := range tr.sessions {
		if s.User == user && !s.played {
			return fmt.Errorf("%s has not played %s", s.Way, s.Key)
		}
	}
	return nil
}

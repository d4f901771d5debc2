//go:build linux

package operations

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/story"
)

const soakUsers = 30

var senders = []string{"sdk", "otlp-http", "otlp-grpc"}

// sentSession is a conversation that a sender was given.
type sentSession struct {
	*story.Session
	played bool
	// acknowledged has the calls by their completion tokens, which differ within a conversation.
	acknowledged map[int]bool
}

// traffic feeds conversations to one process of soak/app.py for each sender, and records what they report.
type traffic struct {
	// factor multiplies the base load.
	factor                         atomic.Int64
	playedCalls, acknowledgedCalls atomic.Int64
	// stop returns when the senders have flushed and exited. The maps need no lock after that.
	stop func()

	mu       sync.Mutex
	sessions map[string]*sentSession
	retired  map[string]bool
}

func userName(n int) string { return fmt.Sprintf("customer%02dx", n) }

func startTraffic(t *testing.T, p *proxied) *traffic {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	tr := &traffic{sessions: map[string]*sentSession{}, retired: map[string]bool{}}
	tr.factor.Store(1)
	tr.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(tr.stop)
	ca := filepath.Join(p.dir, "ca.pem")
	for i, sender := range senders {
		log := must(os.Create(filepath.Join(p.dir, sender+".log")))(t)
		defer log.Close()
		cmd := exec.CommandContext(t.Context(), *python, "soak/app.py", sender, p.url)
		cmd.Env = []string{
			"PYTHONPATH=../../../rpc/client/python/src", "PYTHONPYCACHEPREFIX=" + filepath.Join(*soakDir, "pycache"),
			"MEMORY_GRAPH_TLS_CA=" + ca, "MEMORY_GRAPH_API_KEY=" + proxiedKey,
			"OTEL_EXPORTER_OTLP_CERTIFICATE=" + ca, "OTEL_EXPORTER_OTLP_HEADERS=authorization=Bearer%20" + proxiedKey,
		}
		cmd.Stderr = log
		input := must(cmd.StdinPipe())(t)
		output := must(cmd.StdoutPipe())(t)
		check(t, cmd.Start())
		running.Go(func() {
			if err := tr.feed(ctx, i, input); err != nil {
				t.Errorf("feed %s: %v", sender, err)
			}
		})
		running.Go(func() {
			tr.readReports(t, output)
			if err := cmd.Wait(); err != nil {
				t.Errorf("%s: %v; see %s", sender, err, log.Name())
			}
		})
	}
	return tr
}

func (tr *traffic) feed(ctx context.Context, sender int, input io.WriteCloser) error {
	defer input.Close()
	for n := 0; ; n++ {
		due := time.After(*soakPace / time.Duration(tr.factor.Load()))
		s := tr.newSession(sender, n)
		line, err := json.Marshal(s)
		if err != nil {
			return err
		}
		// The user's name precedes each of the story's markers, so one search of the disks finds any text of theirs.
		if _, err := fmt.Fprintln(input, strings.ReplaceAll(string(line), " zq", " "+s.User+" zq")); err != nil {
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
	tr.sessions[s.Key] = &sentSession{Session: s, acknowledged: map[int]bool{}}
	return s
}

func (tr *traffic) readReports(t *testing.T, output io.Reader) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		var event, key string
		var tokens int
		_, err := fmt.Sscan(lines.Text(), &event, &key, &tokens)
		tr.mu.Lock()
		switch s := tr.sessions[key]; {
		case err != nil || s == nil:
			t.Errorf("a sender printed %q", lines.Text())
		case event == "played":
			s.played = true
			tr.playedCalls.Add(int64(len(s.Calls())))
		default:
			s.acknowledged[tokens] = true
			tr.acknowledgedCalls.Add(1)
		}
		tr.mu.Unlock()
	}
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

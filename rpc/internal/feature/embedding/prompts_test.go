package embedding

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/embedding/minilm"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

type obj = map[string]any

// A wordEncoder is no model: each word is one dimension, which a few synonyms share. It reads only ASCII.
type wordEncoder struct {
	// texts are those that it has embedded, and afterPass, if not nil, is called after each.
	texts     []string
	afterPass func()
}

var synonyms = strings.NewReplacer("puppy", "dog", "refused", "broken", "upstream", "broken", "connection", "broken")

func (*wordEncoder) ReadsScript(string) bool     { return true }
func (*wordEncoder) CountTokens(text string) int { return len(strings.Fields(text)) }

func (*wordEncoder) ReadsLanguage(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r > unicode.MaxASCII })
}

func (e *wordEncoder) Embed(ctx context.Context, text string) ([]float64, error) {
	return e.EmbedFirst(ctx, text, minilm.MaxTokens, nil)
}

func (e *wordEncoder) EmbedFirst(_ context.Context, text string, tokens int, _ func()) ([]float64, error) {
	words := strings.Fields(text)
	words = words[:min(len(words), tokens)]
	e.texts = append(e.texts, strings.Join(words, " "))
	vector := make([]float64, minilm.Dimensions)
	for _, word := range words {
		h := fnv.New32a()
		_, _ = h.Write([]byte(synonyms.Replace(strings.Trim(word, "?")))) // a hash cannot fail
		vector[h.Sum32()%minilm.Dimensions]++
	}
	if e.afterPass != nil {
		e.afterPass()
	}
	return vector, nil
}

// A jobRig has a job whose steps the test takes, on an idle machine.
type jobRig struct {
	*calltest.Graph
	t        *testing.T
	job      *Job
	model    *wordEncoder
	searches *search.Service
	memories *memory.Service
}

func newWordClient(t testing.TB, model *wordEncoder) *Client {
	client := txntest.Must(NewClient(Config{LocalDir: "unused", BatchSize: 4, MinSimilarity: 0.4, AssumeIdle: true}))(t)
	client.local.model = model
	close(client.local.checked)
	close(client.local.loaded)
	return client
}

func newJobRig(t *testing.T) *jobRig {
	r := &jobRig{t: t, model: &wordEncoder{}}
	rows := store.OpenMemory()
	r.job = NewJob(JobConfig{
		Client: newWordClient(t, r.model), Store: rows, Logger: hclog.NewNullLogger(), OnBatch: func(int, time.Duration, error) {},
		Propose: func(ctx context.Context, t graph.Tenant, v *logpb.SetVectors) error {
			_, err := r.ProposeInternal(ctx, t, &logpb.Command{Operation: &logpb.Command_SetVectors{SetVectors: v}})
			return err
		},
	})
	r.job.pacer.cores = func() int { return 4 }
	g := txntest.NewOn(t, rows, memory.Consumer(), r.job.Consumer(), search.Consumer(derived.DefaultStepBytes))
	r.Graph = calltest.On(t, g)
	r.searches = &search.Service{
		Graph: g, Clock: g.Clock, Scanning: make(chan struct{}, 1), Embed: r.job.Embed, LocalProblem: r.job.Client.LocalProblem,
	}
	r.memories = &memory.Service{Graph: g, Search: r.searches, Clock: g.Clock}
	r.becomeLeader()
	r.wantEmbedded()
	return r
}

// becomeLeader drops what the job has in memory.
func (r *jobRig) becomeLeader() {
	r.awaitQueue()
	txntest.Must(0, r.job.begin())(r.t)
}

func (r *jobRig) awaitQueue() {
	_, rows, err := r.OpenDerived(r.t.Context(), r.job.Consumer().Name)
	txntest.Must(rows, err)(r.t).Close()
}

// work runs the job until it has nothing to do, and returns the texts that it embedded.
func (r *jobRig) work() []string {
	r.model.texts = nil
	for more := true; more; {
		r.awaitQueue()
		more = txntest.Must(r.job.step(r.t.Context()))(r.t)
	}
	return r.model.texts
}

func (r *jobRig) wantEmbedded(want ...string) {
	r.t.Helper()
	if got := r.work(); !slices.Equal(got, want) {
		r.t.Errorf("embedded %q, want %q", got, want)
	}
}

func (r *jobRig) wantStatus(want string) {
	r.t.Helper()
	r.awaitQueue()
	if got := r.job.Describe(); got != want {
		r.t.Errorf("got the status %q, want %q", got, want)
	}
}

// chat returns a call in a session of its own. user may be empty.
func chat(user, input, output string) obj {
	call := obj{"session_key": user + input, "input": input, "output": output}
	if user != "" {
		call["session_metadata"] = obj{"user_id": user}
	}
	return call
}

func (r *jobRig) remember(text string, sources ...string) *pb.Memory {
	puts := []*pb.PutMemoryRequest{{User: "ada", Text: text, SourceIds: sources}}
	return txntest.Must(r.memories.Batch(r.t.Context(), &pb.BatchMemoriesRequest{Puts: puts}))(r.t).Memories[0]
}

func TestOnlyTheMessagesOfUsersAreEmbedded(t *testing.T) {
	r := newJobRig(t)
	r.Record(chat("", "without a user", "answer"))
	r.wantStatus("")
	experiment := chat("ada", "an experiment", "answer")
	experiment["environment"] = stored.ExperimentEnvironment
	nested := chat("ada", "a title", "answer")
	nested["metadata"] = obj{stored.RoleMetadata: stored.ApplicationRole}
	for _, call := range []obj{experiment, nested, chat("ada", "我住在東京", "好"), chat("ada", strings.Repeat("long ", 200), "answer")} {
		r.Record(call)
	}
	r.Record(chat("bob", "hello", "answer"))
	r.wantStatus("5 prompts waiting for a vector")
	r.wantEmbedded("hello", strings.TrimSpace(strings.Repeat("long ", maxPromptTokens)))
	r.wantStatus("")
	r.becomeLeader()
	r.wantStatus("0 prompts waiting for a vector, and more to check")
	r.wantEmbedded()
}

func TestAPromptIsEmbeddedOnceItBecomesAUsers(t *testing.T) {
	r := newJobRig(t)
	r.Record(obj{"session_key": "late", "input": "before the login", "output": "answer"})
	r.wantEmbedded()
	r.Record(obj{"session_key": "late", "session_metadata": obj{"user_id": "ada"}, "input": "after the login", "output": "answer"})
	r.wantEmbedded("after the login", "before the login")

	check := chat("ada", "checked first", "safe")
	check["metadata"] = obj{stored.RoleMetadata: stored.ApplicationRole}
	r.Record(check)
	r.wantEmbedded()
	r.Record(chat("ada", "checked first", "answer"))
	r.wantEmbedded("checked first")
}

func TestMemoriesGoFirstAndThenTheNewestPrompts(t *testing.T) {
	for _, isNewLeader := range []bool{false, true} {
		r := newJobRig(t)
		r.remember("old fact")
		want := []string{"old fact"}
		for i := range 2*promptsPerBatch + 1 {
			r.Record(chat("ada", fmt.Sprint("message ", i), "answer"))
			want = slices.Insert(want, 1, fmt.Sprint("message ", i))
		}
		if isNewLeader {
			r.becomeLeader()
		}
		r.model.afterPass = func() {
			if len(r.model.texts) == 3 {
				r.remember("new fact")
				r.awaitQueue()
			}
		}
		r.wantEmbedded(slices.Insert(want, 3, "new fact")...)
	}
}

func TestPromptsWaitForIdleTimeButNotForAPass(t *testing.T) {
	r := newJobRig(t)
	r.job.pacer = pacer{cores: r.job.pacer.cores, read: func() cpuTimes { return cpuTimes{idle: 1} }}
	r.Record(chat("ada", "hello", "answer"))
	r.remember("a fact")
	r.becomeLeader()
	r.wantEmbedded("a fact")
	r.wantStatus("1 prompt waiting for a vector; paused until the machine has idle time")

	r.job.pacer = pacer{cores: r.job.pacer.cores, read: func() cpuTimes { return cpuTimes{} }}
	for range cap(r.job.Client.local.passes) {
		r.job.Client.local.passes <- struct{}{}
	}
	r.wantEmbedded("hello")
}

func TestAFailedCommitLosesNoPrompt(t *testing.T) {
	r := newJobRig(t)
	r.Record(chat("ada", "hello", "answer"))
	r.awaitQueue()
	propose := r.job.Propose
	errNoLeader := errors.New("no leader")
	r.job.Propose = func(context.Context, graph.Tenant, *logpb.SetVectors) error { return errNoLeader }
	if _, err := r.job.step(t.Context()); !errors.Is(err, errNoLeader) {
		t.Errorf("got the error %v", err)
	}
	r.job.Propose = propose
	r.wantEmbedded("hello")
}

func TestAFullQueueKeepsTheNewestPromptsAndScansForTheOthers(t *testing.T) {
	var q promptQueue
	q.reset(map[graph.Tenant]waitingPrompts{})
	var positions []graph.Position
	for at := range graph.Position(maxQueuedPrompts + 10) {
		positions = append(positions, at)
	}
	q.add(1, waitingPrompts{positions: positions})
	if count, hasScan, _ := q.count(); count != maxQueuedPrompts || !hasScan {
		t.Errorf("%d prompts wait, with a scan: %t", count, hasScan)
	}
	if part := q.take(1, 1); part.positions[0] != maxQueuedPrompts+9 || part.scan != nil {
		t.Errorf("got %v from a full queue", part)
	}
	if part := q.take(1, maxQueuedPrompts/2); part.scan == nil {
		t.Error("a half empty queue does not scan")
	}
}

func TestAScanThatStartsOverReplacesTheRestOfAnother(t *testing.T) {
	rest := scanOfSessions()
	rest.From = &graph.Place{Position: 7}
	for _, scans := range [][]*graph.Walk{{rest, scanOfSessions()}, {scanOfSessions(), rest}} {
		var q promptQueue
		q.reset(map[graph.Tenant]waitingPrompts{})
		for _, scan := range scans {
			q.add(graph.DefaultTenant, waitingPrompts{scan: scan})
		}
		if from := q.take(graph.DefaultTenant, 1).scan.From; from != nil {
			t.Errorf("the scan continues from %v", from)
		}
	}
}

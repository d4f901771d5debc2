package erase_test

// This file tests a user's search and profile. It is here because only this layer has search, memories and erasures.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// obj is a JSON object.
type obj = map[string]any

// usersRig has two services on one graph: one that lists a user's documents and caches counts, and one that does neither.
type usersRig struct {
	*calltest.Graph
	random            *rand.Rand
	own, unrestricted *memory.Service
	// hits and items count what the compared answers had.
	hits, items int
}

func startUsers(t *testing.T, seed uint64, stepBytes, cacheBytes int) *usersRig {
	g := calltest.New(t, memory.Consumer(), search.Consumer(stepBytes))
	now := g.Clock()
	service := func(s *search.Service) *memory.Service {
		s.Graph = g.Engine
		s.Clock = func() time.Time { return now }
		s.Scanning = make(chan struct{}, 1)
		return &memory.Service{Graph: g.Engine, Search: s, Clock: s.Clock}
	}
	return &usersRig{
		Graph: g, random: rand.New(rand.NewPCG(seed, 1)),
		own:          service(&search.Service{Counts: search.NewCountCache(cacheBytes)}),
		unrestricted: service(&search.Service{Unrestricted: true}),
	}
}

func (r *usersRig) oneOf(choices ...string) string { return choices[r.random.IntN(len(choices))] }

func (r *usersRig) user() string { return r.oneOf("ada", "bob", "eve", "kim") }

func (r *usersRig) word() string {
	return r.oneOf("chess", "kayak", "lemon", "piano", "pianos", "tulip", "order_id", "orderId", "app/billing.py")
}

func (r *usersRig) text() string {
	words := make([]string, []int{1, 1, 2, 3, 6, 200}[r.random.IntN(6)])
	for i := range words {
		words[i] = r.word()
	}
	return strings.Join(words, " ")
}

func (r *usersRig) awaitIndex() {
	_, rows, err := r.Engine.OpenDerived(r.T.Context(), search.Name)
	txntest.Must(rows, err)(r.T).Close()
}

func (r *usersRig) newSession(user, title string) string {
	req := &pb.CreateSessionRequest{Metadata: map[string]string{"user_id": user, "title": title}}
	return txntest.Must(r.CreateSession(r.T.Context(), req))(r.T).Id
}

func (r *usersRig) update(prompt *pb.Node, text string) {
	prompt.GetPrompt().Content = text
	txntest.Must(r.UpdateNode(r.T.Context(), &pb.UpdateNodeRequest{Node: prompt}))(r.T)
}

func (r *usersRig) write() {
	ctx := r.T.Context()
	prompts := r.NodesOf(stored.PromptType)
	op := r.random.IntN(12)
	if op < 3 || len(prompts) == 0 {
		r.Response(r.Prompt(r.newSession(r.user(), r.word()), r.text()).Id, r.text())
		return
	}
	prompt := prompts[r.random.IntN(len(prompts))]
	switch op {
	case 3:
		r.Prompt(prompt.SessionId, r.text())
	case 4:
		tool := &pb.ToolInvocationNode{ResponseId: r.Response(prompt.Id, r.text()).Id, ToolName: "find", Parameters: r.text()}
		txntest.Must(r.AddToolInvocation(ctx, &pb.AddToolInvocationRequest{ToolInvocation: tool}))(r.T)
	case 5:
		txntest.Must(r.own.Put(ctx, &pb.PutMemoryRequest{User: r.user(), Text: r.text()}))(r.T)
	case 6:
		txntest.Must(r.DeleteSession(ctx, &pb.DeleteSessionRequest{SessionId: prompt.SessionId}))(r.T)
	case 7:
		r.Record(obj{
			"session_key": fmt.Sprint(r.random.Uint32()), "session_metadata": obj{"user_id": r.user()}, "output": r.text(),
			"input": []any{obj{"role": "system", "content": r.text()}, obj{"role": "user", "content": r.text()}},
		})
	default:
		r.update(prompt, r.text())
	}
}

// oneMember is a cluster whose only member has no disk to purge.
type oneMember struct{}

func (oneMember) Members() ([]erasure.Member, error) {
	return []erasure.Member{{ID: "n1", Leads: true}}, nil
}

func (oneMember) Pad(context.Context, uint64) error { return nil }

func (oneMember) Purge(context.Context, erasure.Member, uint64) (bool, error) { return true, nil }

func (r *usersRig) erase(user string) {
	r.newSession(user, "") // so that there is something to erase
	service := &erase.Service{Engine: r.Engine, Machine: r.Engine.Machine, Logger: r.Engine.Logger}
	service.Archiver = func() (erase.Archiver, error) { return nil, errors.New("no vault") }
	e := txntest.Must(service.Erase(r.T.Context(), &pb.EraseRequest{User: user}))(r.T)
	worker := &erasure.Worker{Graph: service.Graph(), Members: oneMember{}, Interval: time.Millisecond, Now: time.Now, Logger: service.Logger}
	ctx, stop := context.WithTimeout(r.T.Context(), 2*time.Minute)
	var working sync.WaitGroup
	defer working.Wait()
	defer stop()
	working.Go(func() { worker.Run(ctx) })
	for poll := time.Tick(time.Millisecond); e.FinishedAt == nil; <-poll {
		txntest.Must(0, ctx.Err())(r.T)
		if chore := txntest.Must(r.Engine.Machine.GC(fsm.Retention{}))(r.T); chore != nil {
			txntest.Must(r.Engine.Log.Propose(ctx, chore))(r.T)
		}
		e = txntest.Must(service.Show(ctx, &pb.ShowErasureRequest{ErasureId: e.ErasureId}))(r.T)
	}
}

// snapshot returns a function that restores the current state, with its index.
func (r *usersRig) snapshot() (restore func()) {
	r.awaitIndex()
	rows := r.Engine.Machine.Store()
	var checkpoint bytes.Buffer
	txntest.Must(rows.WriteCheckpoint(&checkpoint))(r.T)
	return func() {
		staged := txntest.Must(rows.Stage(bytes.NewReader(checkpoint.Bytes())))(r.T)
		txntest.Must(0, r.Engine.Machine.Install(staged, rows.System().Applied, rows.System().Term))(r.T)
	}
}

func (r *usersRig) request() *pb.SearchRequest {
	form := r.oneOf("%s %s", "%s %s", "what about %s and %s?", `"%s %s"`, "%s -%s", "%.3s* %s")
	req := &pb.SearchRequest{
		Q: fmt.Sprintf(form, r.word(), r.word()), User: r.user(), Limit: 100,
		OrderBy: r.oneOf("", "", "", "time", "time_asc"), GroupBySession: r.random.IntN(5) == 0,
	}
	types := []pb.NodeType{stored.PromptType, stored.ToolType, stored.SessionType, stored.MemoryType, stored.MessageType}
	if i := r.random.IntN(2 * len(types)); i < len(types) {
		req.Types = types[i : i+1]
	}
	return req
}

func (r *usersRig) compare(req *pb.SearchRequest) {
	r.T.Helper()
	answers := func(s *memory.Service) (*pb.SearchResponse, *pb.RecallResponse) {
		found := txntest.Must(s.Search.Search(r.T.Context(), proto.CloneOf(req)))(r.T)
		return found, txntest.Must(s.Recall(r.T.Context(), &pb.RecallRequest{Q: req.Q, User: req.User, Profile: true}))(r.T)
	}
	wantHits, wantProfile := answers(r.unrestricted)
	for range 2 { // the second time all counts are known
		hits, profile := answers(r.own)
		if diff := cmp.Diff([]any{wantHits, wantProfile}, []any{hits, profile}, protocmp.Transform()); diff != "" {
			r.T.Fatalf("%v (-unrestricted +own):\n%s", req, diff)
		}
	}
	r.hits += len(wantHits.Hits)
	r.items += len(wantProfile.Items)
}

//test:norace
func TestAUsersSearchAndProfileEqualTheUnrestrictedOnes(t *testing.T) {
	for seed, sizes := range []struct{ step, cache int }{{1, 1 << 20}, {1 << 10, 1 << 20}, {4 << 10, 4 << 10}} {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := startUsers(t, uint64(seed), sizes.step, sizes.cache)
			var restore func()
			for step := range 90 {
				r.write()
				switch step % 45 {
				case 20:
					restore = r.snapshot()
				case 30:
					restore()
				case 40:
					r.erase(r.user())
				}
				r.compare(r.request())
			}
			if r.hits < 50 || r.items < 50 {
				t.Errorf("only %d hits and %d items were compared", r.hits, r.items)
			}
		})
	}
}

func TestNoCountOutlivesARewriteOfTheSameSizeOrASnapshot(t *testing.T) {
	r := startUsers(t, 0, 1, 1<<20)
	r.Prompt(r.newSession("ada", ""), "chess")
	r.Prompt(r.newSession("ada", ""), "kayak lemon")
	bob := r.newSession("bob", "")
	r.awaitIndex()
	other := r.Node(r.Prompt(bob, "chess").Id) // alone in its segment
	req := &pb.SearchRequest{Q: "chess kayak lemon", User: "ada"}
	r.compare(req)
	restore := r.snapshot()
	r.update(other, "kayak")
	r.compare(req)
	restore()
	r.update(other, "piano") // the segment gets the directory entry that it had with kayak
	r.compare(req)
}

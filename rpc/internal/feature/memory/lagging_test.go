package memory_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	piiredactor "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/pii_redactor"
)

// waitingGraph makes every read wait until all nodes are indexed.
type waitingGraph struct{ search.Graph }

func (g waitingGraph) OpenScoped(ctx context.Context, consumer string, _ derived.Scope) (*txn.Snapshot, *derived.Reader, error) {
	return g.OpenDerived(ctx, consumer)
}

// A follower applies the commands of a leader only at its read barriers. Its indexer takes a step only when the test says so,
// so a read that waits for it fails.
type follower struct {
	txn.Log // applies a command to the follower
	engine  *txn.Engine
	service *memory.Service
	leader  *rig
	// missed are the commands that it has yet to apply, and now is its clock.
	missed []stampedCommand
	now    time.Time
}

type stampedCommand struct {
	command []byte
	stamp   time.Time
}

// replicatingLog is the leader's log.
type replicatingLog struct {
	txn.Log
	to *follower
}

func (l replicatingLog) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	result, err := l.Log.Propose(ctx, command)
	l.to.missed = append(l.to.missed, stampedCommand{command, l.to.leader.Now})
	return result, err
}

func (f *follower) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	result, err := f.leader.Engine.Log.Propose(ctx, command)
	return result, errors.Join(err, f.Barrier(ctx, 0))
}

func (f *follower) Barrier(ctx context.Context, _ time.Duration) error {
	for _, c := range f.missed {
		f.now = c.stamp
		if _, err := f.Log.Propose(ctx, c.command); err != nil {
			return err
		}
	}
	f.missed = nil
	return nil
}

func (f *follower) catchUp() {
	if err := errors.Join(f.Barrier(f.leader.t.Context(), 0), f.engine.Indexer.CatchUp()); err != nil {
		f.leader.t.Fatal(err)
	}
}

// startWithFollower returns a leader whose reads wait for its index and use no shortcut, and a follower.
func startWithFollower(t *testing.T) (*rig, *follower) {
	leader := start(t)
	leader.service.Search.Graph = waitingGraph{leader.Engine}
	leader.service.Search.Unrestricted = true
	leader.service.Quarantines = &quarantine.Service{Graph: leader.Engine}
	f := &follower{leader: leader, now: leader.Now}
	rows := txntest.Must(store.OpenPebble(t.TempDir(), store.Options{}))(t)
	e := txntest.Must(txn.OpenOn(t.Context(), rows, func() time.Time { return f.now }))(t)
	t.Cleanup(func() {
		if err := e.Machine.Close(); err != nil {
			t.Error(err)
		}
	})
	e.Indexer = derived.New(rows, e.Logger, memory.Consumer(), search.Consumer(derived.DefaultStepBytes), search.WithoutUserConsumer())
	f.engine = e
	f.Log = e.Log
	e.Log = f
	leader.Engine.Log = replicatingLog{leader.Engine.Log, f}
	searches := &search.Service{Graph: e, Clock: e.Clock, Scanning: make(chan struct{}, 1), Counts: search.NewCountCache(1 << 20)}
	f.service = &memory.Service{Graph: e, Search: searches, Clock: e.Clock, Quarantines: &quarantine.Service{Graph: e}}
	f.catchUp()
	return leader, f
}

// fillIndex stores so many texts that a reader indexes no node outside its scope.
func (r *rig) fillIndex() {
	r.addFiller(txntest.Must(r.CreateSession(r.t.Context(), &pb.CreateSessionRequest{Metadata: map[string]string{"user": "zoe"}}))(r.t).Id, 2000)
}

func (r *rig) addFiller(sessionID string, count int) {
	var prompts []*pb.Node
	for range count {
		prompts = append(prompts, &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: sessionID, Content: "filler"}}})
	}
	for batch := range slices.Chunk(prompts, 200) {
		txntest.Must(r.BatchCreateNodes(r.t.Context(), &pb.BatchCreateNodesRequest{Nodes: batch}))(r.t)
	}
}

// answersOf returns what the reads of a user find for a word, without the order, which depends on the texts of other users.
func answersOf(t *testing.T, s *memory.Service, user, word string) (lines []string) {
	t.Helper()
	found := txntest.Must(s.Search.Search(t.Context(), &pb.SearchRequest{Q: word, User: user, Limit: search.MaxLimit}))(t)
	for _, hit := range found.Hits {
		lines = append(lines, fmt.Sprint("search: ", hit.Snippet, " ", hit.Node.Id))
	}
	lines = append(lines, found.Warnings...)
	for _, isProfile := range []bool{false, true} {
		req := &pb.RecallRequest{Q: word, User: user, Profile: isProfile, Limit: 100, MaxChars: 100_000, MinRelevance: new(0.0)}
		reply := txntest.Must(s.Recall(t.Context(), req))(t)
		for _, item := range reply.Items {
			lines = append(lines, fmt.Sprint("recall: ", item.Text, " ", item.Kind, " ", isProfile, " ", item.SupersededBy != ""))
		}
		lines = append(lines, reply.Warnings...)
	}
	for _, m := range txntest.Must(s.List(t.Context(), &pb.ListMemoriesRequest{Q: word, User: user, Limit: 100}))(t).Memories {
		lines = append(lines, "list: "+m.Text)
	}
	slices.Sort(lines)
	return lines
}

// A crowd makes random writes for several users.
type crowd struct {
	*rig
	follower *follower
	random   *rand.Rand
	chats    []*chat
	// said has the calls, and kept the memories. They may have been deleted since.
	said []saying
	kept []fact
	// user and word are those of the last write.
	user, word string
	texts      int
}

type fact struct{ id, user, word, promptID string }

type saying struct {
	*pb.RecordCallResponse
	user, word string
}

func pick[T any](random *rand.Rand, list []T) T { return list[random.IntN(len(list))] }

// text returns a new text with the crowd's word. All texts have one length, so that an update keeps the size of a segment.
func (c *crowd) text() string {
	c.texts++
	return fmt.Sprintf("My %s has the number %d.", c.word, 1000+c.texts)
}

func (c *crowd) sayIn(in *chat) {
	c.user = in.user
	c.said = append(c.said, saying{in.say(c.text(), "", "Noted: "+c.text()), c.user, c.word})
}

func (c *crowd) exists(id string) bool {
	st := txntest.Must(c.Engine.BeginRead(c.t.Context()))(c.t)
	defer st.Close()
	return txntest.Must(stored.Decode(st.Graph.NodeByID(id)))(c.t).Node != nil
}

func (c *crowd) write() {
	c.user = pick(c.random, []string{"ada@example.com", "bob@example.com", "eve"})
	c.word = pick(c.random, []string{"chess", "kayak", "lemon", "tulip"})
	c.said = slices.DeleteFunc(c.said, func(s saying) bool { return !c.exists(s.PromptId) })
	c.kept = slices.DeleteFunc(c.kept, func(m fact) bool { return !c.exists(m.id) || !c.exists(m.promptID) })
	switch op := c.random.IntN(16); {
	case op < 2 || len(c.said) == 0:
		c.chats = append(c.chats, c.chat(c.user, fmt.Sprint("chat", len(c.chats))))
		c.sayIn(c.chats[len(c.chats)-1])
	case op == 2: // the new session has copies of the turns of another
		resent := *pick(c.random, c.chats)
		resent.key = fmt.Sprint("chat", len(c.chats))
		resent.history = slices.Clone(resent.history)
		c.chats = append(c.chats, &resent)
		c.sayIn(&resent)
	case op == 3:
		in := pick(c.random, c.chats)
		in.isPrivate = c.random.IntN(3) == 0
		c.sayIn(in)
	case op == 4: // a chat names its user after it has been indexed
		key := fmt.Sprint("late", c.texts)
		c.exchange(key, "app=shop", c.text(), c.text())
		c.follower.catchUp()
		c.said = append(c.said, saying{c.exchange(key, "user_id="+c.user, c.text(), c.text()), c.user, c.word})
	case op == 5: // a put under a key replaces the text
		c.putMemory(&pb.PutMemoryRequest{Namespace: []string{c.user[:3]}, Key: "k", User: c.user, Text: c.text()})
	default:
		c.followUp(op, c.said[max(0, len(c.said)-1-c.random.IntN(8))])
	}
}

// followUp makes a write that depends on an earlier call.
func (c *crowd) followUp(op int, s saying) {
	ctx := c.t.Context()
	c.user = s.user
	if op == 6 {
		prompt := c.Node(s.PromptId)
		prompt.GetPrompt().Content = c.text()
		txntest.Must(c.UpdateNode(ctx, &pb.UpdateNodeRequest{Node: prompt}))(c.t)
		return
	}
	c.word = s.word
	switch {
	case op == 7:
		if c.random.IntN(4) == 0 { // too large for one command, so it leaves a tombstone
			c.addFiller(s.SessionId, 600)
		}
		txntest.Must(c.DeleteSession(ctx, &pb.DeleteSessionRequest{SessionId: s.SessionId}))(c.t)
	case op == 8:
		if sweep := txntest.Must(c.Engine.Machine.GC(fsm.Retention{}))(c.t); sweep != nil {
			txntest.Must(c.Engine.Log.Propose(ctx, sweep))(c.t)
		}
	case op < 13 || len(c.kept) == 0:
		c.kept = append(c.kept, fact{c.rememberOf(s.user, c.text(), s.PromptId).Id, s.user, s.word, s.PromptId})
	default:
		m := pick(c.random, c.kept)
		c.user = m.user
		c.word = m.word
		if op == 13 {
			c.deleteByID(m.id)
		} else {
			request := c.exchange(fmt.Sprint("forget", c.texts), "user_id="+m.user, "Forget this. "+c.text(), "Done.")
			c.withdraw(request.PromptId, m.id)
		}
	}
}

func maskingPlugins(t *testing.T) *plugin.Host {
	host := txntest.Must(plugin.New(plugin.Options{Timeout: time.Minute}))(t)
	t.Cleanup(func() {
		if err := host.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err := host.Install(plugin.BuiltIn(piiredactor.New)); err != nil {
		t.Fatal(err)
	}
	host.Follow([]plugin.Setting{{Name: "pii_redactor", Enabled: true}})
	return host
}

//test:norace
func TestAFollowerWithALaggingIndexHasAllWritesOfAUser(t *testing.T) {
	seeds := uint64(12)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			leader, f := startWithFollower(t)
			if seed%3 != 2 {
				leader.fillIndex()
				f.catchUp()
			}
			if seed%2 == 1 {
				leader.Engine.Plugins = maskingPlugins(t)
				f.engine.Plugins = leader.Engine.Plugins
			}
			c := &crowd{rig: leader, follower: f, random: rand.New(rand.NewPCG(seed, 142))}
			compared := 0
			for step := range 60 {
				c.write()
				user := c.user
				if c.random.IntN(16) == 0 {
					f.catchUp()
				} else if c.random.IntN(4) == 0 {
					user = "ada@example.com"
				}
				got := answersOf(t, f.service, user, c.word)
				if diff := cmp.Diff(answersOf(t, leader.service, user, c.word), got); diff != "" {
					t.Fatalf("step %d, %s for %s (-current index +lagging index):\n%s", step, c.word, user, diff)
				}
				compared += len(got)
			}
			if compared < 100 {
				t.Errorf("the answers had only %d items", compared)
			}
		})
	}
}

func TestCountsOfUnindexedTextsAreNotCached(t *testing.T) {
	leader, f := startWithFollower(t)
	prompt := leader.Node(leader.exchange("k", "user=ada", "kayak", "fine").PromptId)
	for _, word := range []string{"kayak", "lemon"} {
		prompt.GetPrompt().Content = word
		txntest.Must(leader.UpdateNode(t.Context(), &pb.UpdateNodeRequest{Node: prompt}))(t)
		found := txntest.Must(f.service.Search.Search(t.Context(), &pb.SearchRequest{Q: "lemon", User: "ada"}))(t)
		if isFound := len(found.Hits) == 1; isFound != (word == "lemon") {
			t.Errorf("while the prompt is %q, a search for lemon finds %v", word, found.Hits)
		}
	}
}

func TestOnlyItsOwnBacklogMakesARecallWait(t *testing.T) {
	leader, f := startWithFollower(t)
	leader.exchange("a", "user=ada", "My kayak is red.", "Noted.")
	for i := range 40 {
		leader.exchange(fmt.Sprint("b", i), "user=bob", strings.Repeat("kayak ", 2000), "Noted.")
	}
	if reply := txntest.Must(f.service.Recall(t.Context(), &pb.RecallRequest{Q: "kayak", User: "ada"}))(t); len(reply.Items) != 1 {
		t.Errorf("Ada's recall has %v", reply.Items)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	f.engine.Stop = stopped // ends every wait for the index
	if _, err := f.service.Recall(t.Context(), &pb.RecallRequest{Q: "kayak", User: "bob"}); !errors.Is(err, derived.ErrBehind) {
		t.Errorf("Bob's recall ends with %v, want it to wait for the index", err)
	}
}

func TestARecallWithoutAUserReadsNoSessionOfAUser(t *testing.T) {
	leader, f := startWithFollower(t)
	leader.exchange("anonymous", "app=shop", "My kayak is red.", "Noted.")
	leader.exchange("late", "app=shop", "My kayak is blue.", "Noted.")
	f.catchUp()
	leader.exchange("late", "user=ada", "Hello.", "Noted.")
	rowsRead := func() uint64 {
		counts := txntest.Must(f.engine.Machine.Store().Operations())(t)
		return counts.PointReads + counts.Seeks + counts.Steps
	}
	var rows []uint64
	for _, sessions := range []int{10, 200} {
		for i := range sessions {
			leader.exchange(fmt.Sprint(sessions, "-", i), fmt.Sprint("user_id=", i), "A kayak.", "Noted.")
		}
		f.catchUp()
		before := rowsRead()
		reply := txntest.Must(f.service.Recall(t.Context(), &pb.RecallRequest{Q: "kayak"}))(t)
		rows = append(rows, rowsRead()-before)
		if len(reply.Items) != 1 || reply.Items[0].Text != "My kayak is red." {
			t.Errorf("beside %d sessions of users, the recall has %v", sessions, reply.Items)
		}
	}
	if rows[1] > rows[0]+50 {
		t.Errorf("the recall reads %d rows beside 10 sessions of users, and %d beside 210", rows[0], rows[1])
	}
}

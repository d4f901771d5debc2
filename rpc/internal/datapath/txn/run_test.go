package txn_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

const prompts = pb.NodeType_NODE_TYPE_PROMPT

// A session is a graph with one session, to which the tests add prompts.
type session struct {
	*txntest.Graph
	t  *testing.T
	id string
}

func newSession(t *testing.T) *session {
	s := &session{Graph: txntest.New(t), t: t, id: txn.NewID()}
	n := &pb.Node{Id: s.id, Type: stored.SessionType, NodeData: &pb.Node_Session{Session: &pb.Session{Id: s.id}}}
	txntest.Must(s.begin(t.Context()).Run(func(*txn.Snapshot) (*txn.Plan, error) {
		return &txn.Plan{Steps: []*txn.Step{{RecordWrite: txn.Create(n)}}}, nil
	}))(t)
	s.Commands = nil
	return s
}

func (s *session) begin(ctx context.Context) *txn.Txn {
	s.t.Helper()
	return txntest.Must(s.Begin(ctx, &pb.AddPromptRequest{}))(s.t)
}

// plan adds n prompts if nobody else has written to the session. Its result is the last of them.
func (s *session) plan(st *txn.Snapshot, n int) *txn.Plan {
	s.t.Helper()
	current, _, err := stored.GetSession(st.Graph, s.id)
	guard := &txn.Guard{ID: s.id, Guarded: true, Updated: txntest.Must(current, err)(s.t).UpdatedAt.AsTime().UnixNano()}
	p := &txn.Plan{Sessions: []*txn.Guard{guard}, Final: true}
	for range n {
		p.ResultID = txn.NewID()
		prompt := &pb.PromptNode{Id: p.ResultID, SessionId: s.id, Content: "q", Metadata: &pb.PromptMetadata{Model: "m"}}
		node := &pb.Node{Id: prompt.Id, Type: prompts, SessionId: s.id, NodeData: &pb.Node_Prompt{Prompt: prompt}}
		p.Steps = append(p.Steps, &txn.Step{RecordWrite: txn.Create(node), Session: guard})
	}
	return p
}

func (s *session) add(t *txn.Txn, n int) fsm.Result {
	s.t.Helper()
	return txntest.Must(t.Run(func(st *txn.Snapshot) (*txn.Plan, error) { return s.plan(st, n), nil }))(s.t)
}

// addAgainstRival adds a prompt while another writer adds one during each of the first plans.
func (s *session) addAgainstRival(conflicts int) (plans int, err error) {
	_, err = s.begin(s.t.Context()).Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		plans++
		if plans <= conflicts {
			s.add(s.begin(s.t.Context()), 1)
		}
		return s.plan(st, 1), nil
	})
	return plans, err
}

func (s *session) wantPrompts(want int) {
	s.t.Helper()
	if got := s.Count(prompts); got != want {
		s.t.Errorf("%d prompts, want %d", got, want)
	}
}

func TestRunPlansAgainAfterAConflict(t *testing.T) {
	s := newSession(t)
	if plans, err := s.addAgainstRival(2); plans != 3 || err != nil {
		t.Errorf("%d plans and error %v, want 3 and none", plans, err)
	}
	s.wantPrompts(3)
}

func TestRunGivesUpAfter256Conflicts(t *testing.T) {
	s := newSession(t)
	_, err := s.addAgainstRival(1000)
	s.WantRefusal(err, graph.Stale, graph.ReasonPlanStale)
	s.wantPrompts(256) // those of the rival
}

func TestRunProposesNothingForAnEmptyOrFailedPlan(t *testing.T) {
	s, failure := newSession(t), errors.New("no plan")
	s.add(s.begin(t.Context()), 0)
	_, err := s.begin(t.Context()).Run(func(*txn.Snapshot) (*txn.Plan, error) { return nil, failure })
	if !errors.Is(err, failure) || len(s.Commands) > 0 {
		t.Errorf("error %v and %d commands, want the plan's error and none", err, len(s.Commands))
	}
}

func TestARetryGetsTheFirstResult(t *testing.T) {
	s := newSession(t)
	first, racing, failing := s.begin(s.Keyed("k")), s.begin(s.Keyed("k")), s.begin(s.Keyed("k"))
	want := txn.FirstNode(s.add(first, 1)).Id
	s.add(racing, 1)
	txntest.Must(failing.Run(func(*txn.Snapshot) (*txn.Plan, error) { return nil, errors.New("it exists") }))(t)
	for name, retry := range map[string]*txn.Txn{"racing": racing, "failing": failing, "later": s.begin(s.Keyed("k"))} {
		if retry.Replayed == nil || txn.FirstNode(*retry.Replayed).GetId() != want {
			t.Errorf("the %s retry got %v, want prompt %s", name, retry.Replayed, want)
		}
	}
	s.wantPrompts(1)
	_, err := s.Begin(s.Keyed("k"), &pb.AddPromptRequest{Content: "another request"})
	s.WantRefusal(err, graph.Invalid, graph.ReasonKeyReused)
}

func TestALargePlanTakesSeveralCommandsAndTheLastHasTheKey(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*txn.Plan)
		writes []int
	}{
		"plain":     {func(*txn.Plan) {}, []int{4, 2}},
		"continued": {func(p *txn.Plan) { p.Steps[4].Continued = true }, []int{5, 1}},
		"atomic":    {func(p *txn.Plan) { p.Atomic = true }, []int{6}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSession(t)
			txntest.Must(s.begin(s.Keyed("k")).Run(func(st *txn.Snapshot) (*txn.Plan, error) {
				p := s.plan(st, 6)
				for _, step := range p.Steps {
					step.GetCreate().GetPrompt().Content = strings.Repeat("x", 550_000)
				}
				c.change(p)
				return p, nil
			}))(t)
			var writes []int
			for i, encoded := range s.Commands {
				command := txntest.Must(fsm.DecodeCommand(encoded))(t)
				writes = append(writes, len(command.GetWriteRecords().Writes))
				if command.Keyed != (i == len(s.Commands)-1) {
					t.Errorf("command %d has the key: %v", i, command.Keyed)
				}
			}
			if !slices.Equal(writes, c.writes) {
				t.Errorf("the commands have %v writes, want %v", writes, c.writes)
			}
			s.wantPrompts(6)
		})
	}
}

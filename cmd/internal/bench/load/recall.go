package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/traffic"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// pastSessions are the sessions that have memories. Their users are those of the workload calls.
const pastSessions = 1000

func pastTurn(session int) traffic.Turn {
	return traffic.Session(uint64(session), time.Now().Add(-sessionAge))[0]
}

func (b *bench) recalls(ctx context.Context) error { return b.recall(ctx, false) }

func (b *bench) profiles(ctx context.Context) error { return b.recall(ctx, true) }

// recall measures recalls. With a Preload of 0 it relies on the memories of an earlier run.
func (b *bench) recall(ctx context.Context, profile bool) error {
	b.result.Size = 0
	b.result.Sessions = pastSessions
	if b.Preload > 0 {
		var writers []script
		for i := range b.Clients {
			writers = append(writers, &memoryWriter{session: i, step: b.Clients})
		}
		if err := b.target.exhaust(ctx, writers); err != nil {
			return fmt.Errorf("store the memories: %w", err)
		}
		b.result.Acknowledged = pastSessions * traffic.FactsPerTurn
		b.result.ReadBack = b.result.Acknowledged
	}
	return b.measure(ctx, b.each(func() script { return &recaller{random: b.random(), profile: profile} }))
}

// A memoryWriter goes through its share of the past sessions. It records a call of each, stores the facts, and reads them back.
type memoryWriter struct {
	session, step int
	facts         *pb.BatchMemoriesRequest // nil until the session's call is recorded
	isStored      bool
}

func (w *memoryWriter) next(b []byte) (method, []byte) {
	switch {
	case w.facts == nil:
		return methodRecordCall, appendRequest(b, pastTurn(w.session).RecordCall(0))
	case !w.isStored:
		return methodBatchMemories, appendRequest(b, w.facts)
	default:
		return methodListMemories, appendRequest(b, &pb.ListMemoriesRequest{User: w.facts.Puts[0].User, Limit: maxReadBack})
	}
}

func (w *memoryWriter) took(data []byte) error {
	switch {
	case w.facts == nil:
		var reply pb.RecordCallResponse
		err := proto.Unmarshal(data, &reply)
		w.facts = pastTurn(w.session).Memories(reply.PromptId)
		return err
	case !w.isStored:
		w.isStored = true
		return nil
	default:
		return w.compareFacts(data)
	}
}

func (w *memoryWriter) compareFacts(data []byte) error {
	var reply pb.ListMemoriesResponse
	if err := proto.Unmarshal(data, &reply); err != nil {
		return err
	}
	for _, put := range w.facts.Puts {
		if !slices.ContainsFunc(reply.Memories, func(m *pb.Memory) bool { return m.Text == put.Text }) {
			return fmt.Errorf("read back: %s lacks the memory %q", put.User, put.Text)
		}
	}
	*w = memoryWriter{session: w.session + w.step, step: w.step}
	return nil
}

func (w *memoryWriter) operations() int64 { return 1 }

func (w *memoryWriter) more() bool { return w.session < pastSessions }

// A recaller asks for users at random, and fails unless it gets a memory.
type recaller struct {
	random  *rand.Rand
	profile bool
	asked   *pb.RecallRequest
}

func (r *recaller) next(b []byte) (method, []byte) {
	r.asked = pastTurn(r.random.IntN(pastSessions)).Recall(r.random, r.profile)
	return methodRecall, appendRequest(b, r.asked)
}

func (r *recaller) took(data []byte) error {
	var reply pb.RecallResponse
	if err := proto.Unmarshal(data, &reply); err != nil {
		return err
	}
	if !slices.ContainsFunc(reply.Items, func(item *pb.RecalledItem) bool { return item.Kind == "memory" }) {
		return fmt.Errorf("a recall of %q for %s returned no memory (--preload 0 needs those of an earlier run); warnings: %q", r.asked.Q, r.asked.User, reply.Warnings)
	}
	return nil
}

func (r *recaller) operations() int64 { return 1 }

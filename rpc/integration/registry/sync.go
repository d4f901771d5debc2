package registry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
)

const (
	// callsAtOnce is how many calls of a batch run concurrently.
	callsAtOnce = outbound.DefaultMaxCalls
	// maxRegisteredSessions limits each of the two sets of sessions that are remembered as registered.
	maxRegisteredSessions = 10_000
)

// Sync forwards events to a registry, one batch at a time.
type Sync struct {
	registry *Client
	graph    Graph
	logger   hclog.Logger
	// Refused is called with the number of items that the registry rejected in a batch. It may be nil.
	Refused func(int)
	// Tenant owns the events and the Graph; 0 means `default`. Set it before the first delivery.
	Tenant graph.Tenant
	// ReadNode returns a node and the event of its creation; each is nil if it is gone. If ReadNode is nil, tokens that arrive
	// after their response are missed.
	ReadNode func(id string) (*pb.Node, *logpb.StoredEvent, error)

	told recent
	// unreported has the responses that were deleted before their creation was delivered.
	unreported recent
	// unknown holds the models that the registry did not know, with the time of the lookup.
	mu      sync.Mutex
	unknown map[string]time.Time // guarded by mu
}

// NewSync returns the job.
func NewSync(registry *Client, graph Graph, logger hclog.Logger) *Sync {
	return &Sync{registry: registry, graph: graph, logger: logger}
}

// payload holds the fields of an event's payload that Sync uses.
type payload struct {
	NodeID    string `json:"node_id"`
	NodeType  string `json:"node_type"`
	SessionID string `json:"session_id"`
	// Tokens is nil when the response is gone.
	Tokens *Usage `json:"tokens_used"`
}

// report is the usage of one response.
type report struct {
	response string
	usage    Usage
}

// Deliver sends a batch of events, and returns nil once all are handled. After an error, retry with the same events;
// the registry ignores duplicates. Permanently rejected items are logged and skipped, as are those deleted in the
// meantime.
func (s *Sync) Deliver(ctx context.Context, events []*pb.Event) error {
	ctx = tenantctx.With(ctx, s.Tenant)
	sessions, reports, updated := s.wanted(events)
	b := &batch{Sync: s}
	// Register the sessions first: some registries reject usage of an unknown session.
	if err := each(ctx, sessions, b.register); err != nil {
		return err
	}
	if err := each(ctx, reports, b.report); err != nil {
		return err
	}
	if err := each(ctx, updated, b.reportLate); err != nil {
		return err
	}
	if b.missing.Load() && !b.accepted.Load() {
		if err := s.registry.Health(ctx); err != nil {
			return fmt.Errorf("%w; and before that: %w", err, b.first)
		}
	}
	if n := int(b.refused.Load()); n > 0 {
		s.logger.Warn("the registry rejected a request permanently: skipped", "count", n, "first", b.first)
		if s.Refused != nil {
			s.Refused(n)
		}
	}
	return nil
}

// wanted returns the sessions that may need registering, the usage of new responses, and the ids of updated responses.
func (s *Sync) wanted(events []*pb.Event) (sessions []string, reports []report, updatedIDs []string) {
	seen := map[string]bool{}
	for _, e := range events {
		created := e.GetType() == pb.EventType_EVENT_TYPE_NODE_CREATED
		updated := e.GetType() == pb.EventType_EVENT_TYPE_NODE_UPDATED
		if !created && !updated && e.GetType() != pb.EventType_EVENT_TYPE_SESSION_CREATED {
			continue
		}
		var p payload
		if err := json.Unmarshal([]byte(e.GetPayload()), &p); err != nil {
			s.logger.Error("skipped an event: its payload is not JSON", "event", e.GetId(), "error", err)
			continue
		}
		isResponse := p.NodeType == pb.NodeType_NODE_TYPE_RESPONSE.String()
		if updated {
			if isResponse && s.ReadNode != nil && !seen[p.NodeID] {
				seen[p.NodeID] = true
				updatedIDs = append(updatedIDs, p.NodeID)
			}
			continue
		}
		if isResponse && p.Tokens != nil {
			p.Tokens.SessionID = p.SessionID
			reports = append(reports, report{p.NodeID, *p.Tokens})
		} else if isResponse {
			s.unreported.add(p.NodeID)
		}
		// A session without model_id can be registered once it has a prompt.
		mayRegister := !created || p.NodeType == pb.NodeType_NODE_TYPE_PROMPT.String()
		if mayRegister && !seen[p.SessionID] && !s.told.has(p.SessionID) {
			seen[p.SessionID] = true
			sessions = append(sessions, p.SessionID)
		}
	}
	return sessions, reports, updatedIDs
}

// batch tracks the registry's responses to one batch.
type batch struct {
	*Sync
	refused atomic.Int64
	// missing is set after a 404 or 405 response. A proxy without a backend sends the same, and trusting it would lose
	// every event until the registry is back. A real registry has accepted a request, or passes the health check.
	missing, accepted atomic.Bool
	once              sync.Once
	first             error
}

// pass counts a permanent rejection, and treats it as a success.
func (b *batch) pass(err error) error {
	if err == nil {
		b.accepted.Store(true)
	}
	if !outbound.Refused(err) {
		return err
	}
	if hasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed) {
		b.missing.Store(true)
	}
	b.refused.Add(1)
	b.once.Do(func() { b.first = err })
	return nil
}

func (b *batch) register(ctx context.Context, id string) error {
	begun, err := b.graph.Beginning(ctx, id)
	if err != nil || begun == nil || begun.model() == "" {
		return err
	}
	err = b.registry.RegisterSession(ctx, Session{SessionID: id, ModelID: begun.model(), Metadata: begun.Metadata})
	if err == nil {
		var known bool
		if known, err = b.annotate(ctx, id, begun.model()); err != nil {
			return err
		}
		if known {
			b.told.add(id)
		}
	}
	return b.pass(err) // the next prompt tries again: a model may be known by then
}

// annotate adds the registry's current description of a session's model to the session, if the model is known. It
// reports whether the registry responded; if not, the next prompt tries again.
func (b *batch) annotate(ctx context.Context, id, model string) (known bool, err error) {
	if b.isUnknown(model) {
		return true, nil
	}
	m, err := b.registry.model(ctx, model, true) // it has just registered the session
	if errors.Is(err, ErrNoModel) {
		b.noteUnknown(model)
		return true, nil
	}
	if err != nil || m.Stale {
		return false, nil // usage and sessions must not wait for that
	}
	metadata := map[string]string{}
	for key, value := range map[string]string{graph.ModelVersionKey: m.Version, graph.ModelProviderKey: m.Provider} {
		if value != "" && len(value) <= graph.MaxNameBytes {
			metadata[key] = value
		}
	}
	if len(metadata) == 0 {
		return true, nil
	}
	return true, b.graph.Annotate(ctx, id, metadata)
}

func (b *batch) report(ctx context.Context, r report) error {
	return b.pass(b.registry.ReportUsage(ctx, r.response, r.usage))
}

// reportLate sends a second report for a recorded call that was created without tokens and has them now. It names the session
// of the first: a call can move, and a registry may compare keys only within a session.
func (b *batch) reportLate(ctx context.Context, id string) error {
	n, created, err := b.ReadNode(id)
	if err != nil || created.GetDetail() == nil || created.Detail.GetTokenUsage().GetTotalTokens() > 0 {
		return err
	}
	tokens := n.GetResponse().GetTokenUsage()
	if tokens.GetTotalTokens() == 0 || n.GetRecording().GetCall() == nil || n.Recording.Inferred {
		return nil
	}
	key := id + "-late"
	if replaced := n.GetResponse().GetMetadata().GetCustom()["replaces_response_id"]; replaced != "" {
		if !b.unreported.has(replaced) {
			return nil
		}
		key = replaced // an earlier attempt at the batch may have reported it
	}
	return b.report(ctx, report{key, Usage{created.SessionId, tokens.PromptTokens, tokens.CompletionTokens, tokens.TotalTokens}})
}

// isUnknown reports whether the registry recently did not know a model. That saves a lookup for each session.
func (s *Sync) isUnknown(model string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	asked, there := s.unknown[model]
	return there && time.Since(asked) < freshFor
}

func (s *Sync) noteUnknown(model string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unknown == nil || len(s.unknown) >= maxModels {
		s.unknown = map[string]time.Time{}
	}
	s.unknown[model] = time.Now()
}

// each processes items concurrently until one fails. It does not cancel calls in flight: one may be the probe that
// shows that the host has recovered, while the circuit breaker rejects the others.
func each[T any](ctx context.Context, items []T, do func(context.Context, T) error) error {
	var next atomic.Int64
	var failed atomic.Pointer[error]
	var workers panics.Group
	for range min(len(items), callsAtOnce) {
		workers.Go(func() {
			for ctx.Err() == nil && failed.Load() == nil {
				i := next.Add(1) - 1
				if i >= int64(len(items)) {
					return
				}
				if err := do(ctx, items[i]); err != nil {
					failed.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	workers.Wait()
	if err := failed.Load(); err != nil {
		return *err
	}
	return context.Cause(ctx)
}

// recent remembers the last ids that were added, maxRegisteredSessions at least.
type recent struct {
	mu         sync.Mutex
	young, old map[string]struct{} // guarded by mu
}

func (r *recent) add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.young == nil || len(r.young) >= maxRegisteredSessions {
		r.young, r.old = map[string]struct{}{}, r.young
	}
	r.young[id] = struct{}{}
}

func (r *recent) has(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, young := r.young[id]
	_, old := r.old[id]
	return young || old
}

package extract

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	hclog "github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
)

const (
	// maxSteps bounds the model calls of one request.
	maxSteps = 8
	// leasePoll is how often a request checks whether another extraction has finished with its session.
	leasePoll = 250 * time.Millisecond
)

// The reasons of refusals.
const (
	// reasonUnavailable says that the endpoint accepts no call at present. Nothing was paid.
	reasonUnavailable = "EXTRACTION_UNAVAILABLE"
	reasonOff         = "EXTRACTION_OFF"
	reasonFailed      = "EXTRACTION_FAILED"
	reasonBudget      = "EXTRACTION_BUDGET"
	reasonInProgress  = "EXTRACTION_IN_PROGRESS"
)

func errInProgress() error {
	return &graph.Error{Kind: graph.Stale, Reason: reasonInProgress, Message: "another extraction is working on this session; try again later"}
}

// The events that [Dependencies.Count] receives.
const (
	eventFactStored      = "fact_stored"
	eventFactRejected    = "fact_rejected"
	eventCallFailed      = "call_failed"
	eventBatchAbandoned  = "batch_abandoned"
	eventMessageSkipped  = "message_skipped"
	eventBudgetExhausted = "budget_exhausted"
)

// Events returns all events.
func Events() []string {
	return []string{eventFactStored, eventFactRejected, eventCallFailed, eventBatchAbandoned, eventMessageSkipped, eventBudgetExhausted}
}

// Graph is what extraction needs of a [txn.Engine].
type Graph interface {
	Begin(ctx context.Context, req proto.Message) (*txn.Txn, error)
	OpenCurrentSnapshot(context.Context) (*txn.Snapshot, error)
	selection.Snapshots
}

// Memories finds the memories that the model sees.
type Memories interface {
	List(context.Context, *pb.ListMemoriesRequest) (*pb.ListMemoriesResponse, error)
	Recall(context.Context, *pb.RecallRequest) (*pb.RecallResponse, error)
	Quarantined(*txn.Snapshot) *quarantine.Filter
}

// Dependencies connect an [Extractor] to a server.
type Dependencies struct {
	Graph    Graph
	Memories Memories
	// Sessions finds the sessions of a user. It may be nil.
	Sessions selection.Index
	// GetPrompt reads a managed prompt of the context's tenant.
	GetPrompt func(context.Context, *pb.PromptRequest) (*pb.Prompt, error)
	Clock     func() time.Time
	Logger    hclog.Logger
	// Stop is cancelled when the server begins to shut down.
	Stop context.Context
	// Count adds to the counter of one of the [Events].
	Count func(event string, n int)
}

// An Extractor implements MemoryService.Extract, and does the work of the leader's [Job].
type Extractor struct {
	Dependencies
	config Config
	rules  []rule
	// model is nil if no endpoint is configured.
	model *model
	// background has the work that outlives a request. It ends soon after Stop.
	background sync.WaitGroup
}

// New returns an extractor. Without a URL, it refuses every request. Set its Dependencies before the first request.
func New(c Config) (x *Extractor, err error) {
	x = &Extractor{config: c}
	if c.URL == "" {
		return x, nil
	}
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if x.rules, err = parseRules(c.Rules); err != nil {
		return nil, err
	}
	x.model, err = newModel(c)
	return x, err
}

// Close waits for the work in the background, and closes idle connections.
func (x *Extractor) Close() {
	x.background.Wait()
	if x.model != nil {
		x.model.client.Close()
	}
}

func (x *Extractor) newRun(stop context.Context, sessionID string, template []string) *run {
	return &run{
		Extractor: x, stop: stop, template: template, reply: &pb.ExtractMemoriesResponse{SessionId: sessionID},
		otherRoles: map[string]bool{}, parentEntries: map[string]string{},
	}
}

func (x *Extractor) validate(req *pb.ExtractMemoriesRequest) error {
	if (req.GetSessionId() == "") == (req.GetSessionKey() == "") {
		return graph.Invalidf("session_id", "or session_key is required, but not both")
	}
	var err error
	if req.SessionId != "" {
		_, err = graph.CheckSessionID("session_id", req.SessionId)
	}
	if err = cmp.Or(err, checkNamespace(req.Namespace)); err != nil || x.model != nil {
		return err
	}
	return &graph.Error{Kind: graph.Precondition, Reason: reasonOff, Message: "extraction is off on this node: set EXTRACTION_URL and EXTRACTION_MODEL"}
}

// Extract stores the facts in the new messages of a session.
func (x *Extractor) Extract(ctx context.Context, req *pb.ExtractMemoriesRequest) (*pb.ExtractMemoriesResponse, error) {
	if err := x.validate(req); err != nil {
		return nil, err
	}
	start, r := time.Now(), x.newRun(x.Stop, strings.ToLower(req.SessionId), req.Namespace)
	r.tenantName = txn.CallOf(ctx).TenantName
	r.dryRun = req.DryRun
	r.promptName = req.InstructionsPrompt
	r.includesExperiments = req.IncludeExperiments
	t, err := x.Graph.Begin(ctx, req)
	if err != nil {
		return nil, err
	}
	if t.Replayed != nil {
		return replayed(t), nil
	}
	if err := t.View(func(st *txn.Snapshot) error { return r.find(st, req.SessionKey) }); err != nil {
		return nil, err
	}
	unlock, err := t.Lock("extracting memories" + r.reply.SessionId)
	if err != nil {
		return nil, err
	}
	defer unlock()
	for more := true; more && err == nil; {
		deadline, limited := ctx.Deadline()
		late := ctx.Err() != nil || limited && time.Until(deadline) < time.Since(start) // half of the time is over
		stopsEarly := r.steps > 0 && (r.dryRun || late)
		more, err = r.step(ctx, r.steps == maxSteps || stopsEarly)
		if txn.HasReason(err, reasonInProgress) && !late {
			select {
			case <-time.After(leasePoll):
				more, err = true, nil
			case <-ctx.Done():
			case <-x.Stop.Done():
			}
		}
	}
	r.awaitOtherChats(ctx)
	return r.finish(ctx, req, err)
}

// find sets the session and the namespace template of a request, and the prompt of its rule.
func (r *run) find(st *txn.Snapshot, key string) (err error) {
	if key != "" {
		if r.reply.SessionId, err = routing.SessionOfKey(st, key); err != nil {
			return err
		}
	}
	s, err := readSession(st, r.reply.SessionId)
	if err != nil || len(r.template) > 0 {
		return err
	}
	const noRule = "is required, because no extraction rule matches the session"
	matching, nearMiss := ruleFor(r.rules, r.tenantName, st, s.metadata)
	switch {
	case matching == nil && nearMiss == "":
		return graph.Invalidf("namespace", noRule)
	case matching == nil:
		return graph.Invalidf("namespace", noRule+"; %s", nearMiss)
	case nearMiss != "":
		r.warn(nearMiss)
	}
	r.template = matching.namespace
	r.promptName = cmp.Or(r.promptName, matching.promptName)
	return nil
}

// finish returns the reply of a run that ended with an error or without, and stores its memories' ids for a retry.
func (r *run) finish(ctx context.Context, req *pb.ExtractMemoriesRequest, failure error) (*pb.ExtractMemoriesResponse, error) {
	if failure != nil && (r.steps == 0 || errors.Is(failure, graph.NotFound)) {
		return nil, failure
	}
	if refusal, ok := errors.AsType[*graph.Error](failure); ok {
		r.reply.More = true
		r.warn("extraction stopped early: " + refusal.Message)
	} else if failure != nil {
		return nil, failure
	}
	if r.abandoned > 0 {
		r.warn(fmt.Sprintf("%d %s unread after %d failed model calls each; "+
			"a request that finds no new message tries one of them again",
			r.abandoned, plural.Choose(r.abandoned, "batch of messages is", "batches of messages are"), maxFailures))
	}
	if txn.CallOf(ctx).IdempotencyKey == "" || r.dryRun {
		return r.reply, nil
	}
	ctx, cancel := detach(ctx, r.stop, commitTime)
	defer cancel()
	t, err := r.Graph.Begin(ctx, req)
	if err == nil && t.Replayed == nil && len(r.reply.Memories) > 0 {
		plan := &txn.Plan{Final: true, Atomic: true, ResultOnly: true}
		for _, m := range r.reply.Memories {
			plan.ResultIDs = append(plan.ResultIDs, m.Id)
		}
		_, err = t.Run(func(*txn.Snapshot) (*txn.Plan, error) { return plan, nil })
	}
	if err == nil && t.Replayed != nil && len(r.reply.Memories) == 0 { // it waited for its first attempt
		return replayed(t), nil
	}
	if err != nil {
		r.Logger.Debug("a retry of this extraction will not return its memories", "error", err)
	}
	return r.reply, nil
}

// replayed returns the reply to a retry. Whether the first attempt read all messages is not stored, so it asks for another call.
func replayed(t *txn.Txn) *pb.ExtractMemoriesResponse {
	reply := &pb.ExtractMemoriesResponse{More: true}
	for _, n := range t.Replayed.Nodes {
		m := stored.Memory(n)
		reply.Memories = append(reply.Memories, m)
		reply.Namespace = m.GetNamespace()
		for _, id := range m.GetSessionIds() {
			reply.SessionId = id
		}
	}
	return reply
}

package extract

// This file takes one batch through its steps: claim, model call, record, commit.

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// commitTime is what a step may take besides its model call.
const commitTime = 30 * time.Second

// maxStepCalls bounds the model calls of a step: the first, one without cues, one with nearer memories, one with JSON
// values, and a recheck.
const maxStepCalls = 5

// A run is the work of one request, or of the job, on one session.
type run struct {
	// committed is true once the model has answered a batch and its facts are stored.
	committed bool

	*Extractor
	// stop interrupts a model call. The caller's deadline does not: the call would be paid for, and its answer lost.
	stop                               context.Context
	dryRun, byJob, includesExperiments bool
	tenantName                         string
	// onlyBeforeRequests ends the run at the first batch that no request to forget concerns.
	onlyBeforeRequests bool
	// chatsToRead are the user's other chats that a rule matches, once a batch has had a request to forget.
	chatsToRead []dueSession
	// chatsToReread are the user's other chats that have got an open batch, because they may restate a forgotten fact.
	chatsToReread []dueSession
	// isSuspect is true if the endpoint has seemed unavailable during an earlier call for this session.
	isSuspect bool
	// template is the namespace before its placeholders are filled.
	template []string
	// promptName names the managed prompt with a team's instructions, and ownInstructions has them once they are read.
	promptName, ownInstructions string
	reply                       *pb.ExtractMemoriesResponse
	// steps counts the batches that the run has finished. abandoned counts the session's abandoned batches at the last
	// step.
	steps, abandoned int
	// passedOver has the open batches that the run does not take again: a dry run has shown them, or they are pages that failed.
	passedOver []string

	// prompts reads the snapshot from which the current batch is selected.
	prompts *recorded.Prompts
	// promptsRead and entriesRead are cursors, so that a step does not read the whole session again.
	promptsRead, entriesRead *graph.Place
	// otherRoles has the ids of the prompts that are not a user's, and resent is the cache of isResent.
	otherRoles, resent map[string]bool
	// parentEntries maps a user's prompt to the context entry before its own, which is "" for a first message.
	parentEntries map[string]string
	// long and longSkipped keep the last message that needs several batches, so that it is cleaned and screened once.
	long        passage
	longSkipped string
}

func (r *run) warn(warning string) {
	if !slices.Contains(r.reply.Warnings, warning) {
		r.reply.Warnings = append(r.reply.Warnings, warning)
	}
}

// view reads the run's session.
func (r *run) view(t *txn.Txn, read func(*txn.Snapshot, *session) error) error {
	return t.View(func(st *txn.Snapshot) error {
		s, err := readSession(st, r.reply.SessionId)
		if err != nil {
			return err
		}
		return read(st, s)
	})
}

// detach returns a context that ignores the end of ctx. It ends after a timeout, or shortly after stop.
func detach(ctx, stop context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	unregister := context.AfterFunc(stop, func() { time.AfterFunc(txn.HandlerGrace, cancel) })
	return ctx, func() {
		unregister()
		cancel()
	}
}

// step extracts the next batch, and reports whether to go on. If peek is set, it only notes whether there is one.
func (r *run) step(ctx context.Context, peek bool) (more bool, err error) {
	ctx, cancel := detach(ctx, r.stop, maxStepCalls*r.config.Timeout+commitTime)
	defer cancel()
	t, err := r.Graph.Begin(ctx, nil)
	if err != nil {
		return false, err
	}
	if err := r.loadInstructions(ctx); err != nil {
		return false, err
	}
	a := &attempt{run: r, t: t}
	if err := r.view(t, a.read); err != nil || a.batch == nil || peek {
		r.reply.More = a.batch != nil
		return false, err
	}
	isRestatement := a.digest != nil && a.CallId == "" // see rereadRestatements
	if r.onlyBeforeRequests && len(a.passages) > 0 && !a.hasLaterRequests() && !isRestatement {
		return false, nil
	}
	if len(a.passages) > 0 {
		err = a.decide(ctx)
	}
	if err == nil {
		err = a.commit()
	}
	if err != nil {
		a.release(err)
		// The earlier pages stand, so a request reports a failed one in a warning. The job backs off instead.
		if r.byJob || !a.isPage() || !a.hasCallFailed(err) {
			return false, err
		}
		r.passedOver = append(r.passedOver, a.id)
		r.warn("a further page of a request to forget has failed: " + err.Error())
	}
	r.steps++
	return len(a.passages) > 0 || !r.dryRun, nil
}

// decide gets the answer that decides about a batch, and finds what its requests to forget may reach.
func (a *attempt) decide(ctx context.Context) (err error) {
	if a.isPage() {
		err = a.askPage(ctx)
	} else if a.facts == nil {
		err = a.ask(ctx)
	}
	if err == nil && !a.isPage() {
		err = a.askAboutValues(ctx)
	}
	if err == nil {
		err = a.recheck(ctx)
	}
	if err != nil || len(a.requests) == 0 {
		return err
	}
	a.otherChats, err = a.findOtherChats(ctx)
	if err != nil || a.isPage() {
		return err
	}
	a.quarantined, err = a.findQuarantined(ctx)
	if err != nil {
		return err
	}
	a.broad, err = a.reachOf(ctx, a.mostNamingRequest())
	return err
}

// An attempt is one step's work on a batch.
type attempt struct {
	*run
	*batch
	t       *txn.Txn
	session *session
	// inputDigest identifies what the model is asked, apart from the memories.
	inputDigest []byte
	// output is empty until a valid answer is recorded.
	output
	// doubted is the first answer, once output is that of a recheck. recheckNote tells the model why it is asked again.
	doubted     *output
	recheckNote string
	// otherChats are the user's other chats, if the output has a request to forget.
	otherChats []dueSession
	// quarantined has the user's memories that a quarantine withholds from the model, if the output has such a request.
	quarantined []*pb.Memory
	// broad is nil unless a request to forget may concern more memories than the model saw.
	broad *broadRequest
	// claimed is true once the batch is leased. correction is the tokens used minus the tokens reserved.
	claimed    bool
	correction budget.Charge
	// probeFailed is true if the endpoint fails without messages too, so that the failure does not count against the batch.
	probeFailed bool
	// omitsCues asks for facts without cues, which take fewer tokens and less time.
	omitsCues bool
}

// read selects the batch, and finds the answer that a dry run or an interrupted attempt has recorded for it.
func (a *attempt) read(st *txn.Snapshot, s *session) (err error) {
	// These run at every step, because a user may join.
	if err := cmp.Or(checkUserIsSet(s.metadata, a.template), a.checkOneUser(st, s)); err != nil {
		return err
	}
	if a.reply.Namespace == nil {
		if a.reply.Namespace, err = fillNamespace(a.t, st, s, a.template); err != nil {
			return err
		}
	}
	a.session = s
	if s.isPrivate() && !a.byJob {
		a.warn("the session is private, so it yields no facts")
	}
	if s.isPrivate() && !a.config.Forget {
		return nil
	}
	a.batch, err = a.nextBatch(a.t, st, s)
	if a.batch == nil {
		return err
	}
	if err := a.addLaterRequests(st); err != nil {
		return err
	}
	asked := []string{a.model.name + a.addedInstructions(), input(a.passages, nil)}
	a.inputDigest = st.Digester().Sum("extraction", append(asked, a.reply.Namespace...)...)
	if !bytes.Equal(a.inputDigest, a.InputDigest) {
		return nil
	}
	return a.reuseAnswers(st)
}

// reuseAnswers reads the recorded answer of the batch, and that of its recheck.
func (a *attempt) reuseAnswers(st *txn.Snapshot) error {
	first, err := a.recordedOutput(st, a.firstCallID())
	a.output = first
	if err != nil || first.facts == nil || a.firstCallID() == a.CallId {
		return err
	}
	second, err := a.recordedOutput(st, a.CallId)
	if second.facts != nil {
		a.doubted = &first
		a.output = second
	}
	return err
}

// recordedOutput returns the output of a recorded call. It is empty if the call has failed, or a plugin has broken its answer.
func (a *attempt) recordedOutput(st *txn.Snapshot, callID string) (output, error) {
	response, err := recorded.FindNode(st.Graph, callID)
	call := stored.Call(response)
	if call == nil || call.Failed {
		return output{}, err
	}
	out, _ := a.parse(response.GetResponse().GetContent(), call.MemoryIds) // the model is then asked again
	return out, err
}

// parse reads an answer, and drops what does not apply to the batch.
func (a *attempt) parse(text string, shown []string) (output, error) {
	out, err := parseOutput(text)
	out.shown = shown
	if !a.config.Forget {
		out.requests = nil
	}
	// The facts in a request from another chat, or in the request of a further page, were stored with that request.
	out.facts = slices.DeleteFunc(out.facts, func(f fact) bool {
		isFromAnotherChat := quoted(a.passages, f.Quote) != nil && quoted(a.ownPassages(), f.Quote) == nil
		return isFromAnotherChat || a.isPage()
	})
	return out, err
}

// ask gets the facts of the batch. If they resemble memories that did not fit into the input, it asks again with those.
func (a *attempt) ask(ctx context.Context) error {
	// Before the batch is abandoned, rule out that cues make the call too slow or too large for the endpoint.
	a.omitsCues = a.Failures >= maxFailures-1
	ids, err := a.candidates(ctx, a.batch)
	if err == nil && a.config.Forget && a.session.userName() != "" {
		ids, err = a.withSuperseded(ctx, ids)
	}
	if err != nil {
		return err
	}
	memories, err := a.memoriesToShow(a.t, a.batch, ids, onlyTexts)
	if err == nil {
		err = a.call(ctx, memories)
	}
	if err != nil || len(memories) == len(ids) {
		return err
	}
	near, err := a.nearFacts(ctx, a.output, a.shown)
	if err != nil {
		return err
	}
	memories, err = a.memoriesToShow(a.t, a.batch, appendNew(near, a.shown...), onlyTexts)
	if err != nil || !slices.ContainsFunc(memories, func(m shownMemory) bool { return !slices.Contains(a.shown, m.ID) }) {
		return err
	}
	return a.call(ctx, memories)
}

// write adds a new state of the batch to a plan. It fails if another extraction has taken the batch or its messages.
func (a *attempt) write(st *txn.Snapshot, plan *txn.Plan, state *pb.Extraction) error {
	s, err := readSession(st, a.reply.SessionId)
	if err != nil {
		return err
	}
	n := &pb.Node{Id: a.id, Type: stored.ExtractionType, SessionId: s.Id, Recording: &pb.Recording{Kind: &pb.Recording_Extraction{Extraction: state}}}
	if a.digest == nil && !a.claimed {
		count, err := st.Graph.CountNodes(s.Record.Position, stored.ExtractionType)
		if err != nil || count != a.siblings {
			return cmp.Or(err, errInProgress())
		}
		// Of two new batches with messages only one commits, because each claim changes the tenant's budget.
		plan.Sessions = append(plan.Sessions, s.guard)
		plan.Steps = append(plan.Steps, keepingRetention(txn.Create(n)))
		return nil
	}
	current, err := stored.Decode(st.Graph.NodeByID(a.id))
	if err != nil || !proto.Equal(current.GetRecording().GetExtraction(), a.Extraction) {
		return cmp.Or(err, errInProgress())
	}
	// The condition on the session keeps the facts of an erased one out of the log.
	plan.Nodes = append(plan.Nodes, &logpb.NodeCondition{Id: s.Id}, &logpb.NodeCondition{Id: a.id, Digest: graph.NodeDigest(current.Record)})
	plan.Steps = append(plan.Steps, keepingRetention(txn.Replace(n)))
	return nil
}

// keepingRetention returns the step for a write of a batch. It leaves the session's updated_at, from which retention counts.
func keepingRetention(write *logpb.RecordWrite) *txn.Step {
	write.KeepsUpdatedAt = true
	return &txn.Step{RecordWrite: write}
}

// settle adds the end of the attempt to a plan: the batch without its lease, and the tokens that were really used.
func (a *attempt) settle(st *txn.Snapshot, plan *txn.Plan, done, failed bool) error {
	state := proto.CloneOf(a.Extraction)
	state.Done = done
	state.LeasedUntil = nil
	state.ByJob = false
	if a.claimed && !failed {
		state.Failures--
	}
	b, err := budget.Read(st, budget.Extraction)
	if err != nil {
		return err
	}
	if err := a.write(st, plan, state); err != nil {
		return err
	}
	return b.Add(st, plan, a.correction)
}

// commit stores the facts that pass the checks, and marks the batch as done, in one command.
func (a *attempt) commit() error {
	var proposals []proposal
	for _, f := range a.facts {
		if a.session.isPrivate() {
			break
		}
		p, err := a.propose(a.t, a.session, f, a.batch, a.shown)
		if err != nil {
			return err
		}
		proposals = append(proposals, p)
	}
	var o outcome
	result, err := a.t.Run(func(st *txn.Snapshot) (plan *txn.Plan, err error) {
		o, plan, err = a.planFacts(st, proposals)
		if a.dryRun {
			plan = &txn.Plan{Atomic: a.claimed}
		}
		if err != nil || a.dryRun && !a.claimed {
			return plan, err
		}
		return plan, a.settle(st, plan, !a.dryRun, false)
	})
	if err != nil {
		return err
	}
	a.reply.Rejected = append(a.reply.Rejected, o.rejected...)
	a.reply.Warnings = append(a.reply.Warnings, a.skipped...)
	a.reply.ForgottenIds = append(a.reply.ForgottenIds, o.forgotten...)
	for _, warning := range o.warnings {
		a.warn(warning)
	}
	a.reportPage(o)
	if a.dryRun {
		for _, put := range o.puts {
			put.Id, put.Key = "", ""
			a.reply.Memories = append(a.reply.Memories, put.Memory)
		}
		a.passedOver = append(a.passedOver, a.id)
		return nil
	}
	for _, n := range result.Nodes {
		a.reply.Memories = append(a.reply.Memories, stored.Memory(n))
	}
	a.committed = true
	for _, chat := range a.otherChats {
		if slices.Contains(o.reopened, chat.id) {
			a.chatsToReread = append(a.chatsToReread, chat)
		}
	}
	if o.hasNewRequest {
		a.chatsToRead = slices.DeleteFunc(a.otherChats, func(chat dueSession) bool { return chat.rule == nil })
	}
	a.Count(eventFactStored, len(o.puts))
	a.Count(eventFactRejected, len(o.rejected))
	a.Count(eventMessageSkipped, len(a.skipped))
	return nil
}

// release ends the lease of an attempt that failed. If that fails too, the lease expires and the reserved tokens stay charged.
func (a *attempt) release(cause error) {
	if txn.HasReason(cause, reasonBudget) {
		a.Count(eventBudgetExhausted, 1)
	}
	if !a.claimed {
		return
	}
	failed := a.facts == nil && !a.isOutage(cause)
	_, err := a.t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		plan := &txn.Plan{Atomic: true}
		return plan, a.settle(st, plan, false, failed)
	})
	if err == nil && failed && a.Failures == maxFailures {
		a.Count(eventBatchAbandoned, 1)
		a.Logger.Error("extraction has abandoned a batch of messages; `memory-graph memory extract` tries it again",
			"session", a.reply.SessionId, "messages", len(a.passages), "error", cause)
	}
}

package embedding

// "Which car do I have?" shares no word with Ada's earlier message "I drive a Volvo". So the local model also embeds what
// users wrote. This file does that in the time that memories and requests leave.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

const (
	// maxPromptTokens is how much of a prompt the model reads.
	maxPromptTokens = 96
	// promptsPerBatch bounds the work between two checks for idle time. Each batch is a commit, which a write may wait for.
	promptsPerBatch = 32

	respondsTo = pb.EdgeType_EDGE_TYPE_RESPONDS_TO
	follows    = pb.EdgeType_EDGE_TYPE_FOLLOWS
)

// Describe says how many prompts wait for a vector, or returns "" if none does.
func (j *Job) Describe() string {
	count, hasScan, isPaused := j.prompts.count()
	if count == 0 && !hasScan {
		return ""
	}
	text := plural.Count(count, "prompt") + " waiting for a vector"
	if hasScan {
		text += ", and more to check"
	}
	if isPaused {
		text += "; paused until the machine has idle time"
	}
	return text
}

// stepPrompts embeds a batch of the next tenant that has prompts, and reports whether more work is due.
func (j *Job) stepPrompts(ctx context.Context) (more bool, err error) {
	tenants := j.prompts.waiting()
	isPaused := len(tenants) > 0 && !j.pacer.hasIdleTime()
	j.prompts.setPaused(isPaused)
	limit := promptsPerBatch
	if isPaused { // a scan is cheap, and goes on so that the status is right
		limit = 0
	}
	next, _ := slices.BinarySearch(tenants, j.nextTenant)
	for _, t := range slices.Concat(tenants[next:], tenants[:next]) {
		if !j.pacer.rest(ctx, j.backlogs.wake) {
			return true, nil
		}
		j.nextTenant = t + 1
		part := j.prompts.take(t, limit)
		if part.isEmpty() {
			continue
		}
		var b promptBatch
		err := panics.Catch(func() error { return j.runPrompts(ctx, t, part, &b) }) // a panic must not lose part
		if err == nil {
			j.prompts.finish(t, b.remaining)
			return true, nil
		}
		j.prompts.finish(t, part)
		if !errors.Is(err, errSuspended) {
			return false, jobfailure.OfTenant(cmp.Or(b.tenant, "default"), err)
		}
	}
	return false, nil
}

// A promptBatch has the prompts of a part of the queue that users wrote, newest first.
type promptBatch struct {
	batch
	// remaining returns to the queue.
	remaining waitingPrompts
}

// runPrompts fills in b, and commits its vectors. As soon as a memory arrives, it moves the other prompts to b.remaining.
func (j *Job) runPrompts(ctx context.Context, t graph.Tenant, part waitingPrompts, b *promptBatch) error {
	started := time.Now()
	err := j.collectPrompts(t, part, b)
	j.pacer.charge(started)
	if err != nil {
		return err
	}
	var vectors [][]byte
	for _, text := range b.texts {
		if !j.pacer.rest(ctx, j.backlogs.wake) {
			break
		}
		vector, err := j.embedPrompt(ctx, text)
		if err != nil {
			return err
		}
		vectors = append(vectors, vector)
	}
	b.remaining.positions = append(b.remaining.positions, b.positions[len(vectors):]...)
	b.positions = b.positions[:len(vectors)]
	if len(vectors) == 0 {
		return nil
	}
	j.embedded = true
	j.pacer.giveWay(maxGivingWay)
	err = j.commit(ctx, t, b.batch, vectors)
	if ctx.Err() == nil {
		j.OnBatch(len(vectors), time.Since(started), err)
	}
	return err
}

// embedPrompt runs the model outside the limit on concurrent passes, so that no query waits for it. The vector is nil if
// the model cannot read the text.
func (j *Job) embedPrompt(ctx context.Context, text string) ([]byte, error) {
	started := time.Now()
	var waited time.Duration
	defer func() { j.pacer.charge(started.Add(waited)) }()
	model := j.Client.local.model
	if !model.ReadsLanguage(text) {
		return nil, nil
	}
	pause := func() { waited += j.pacer.giveWay(maxGivingWay - waited) }
	vector, err := model.EmbedFirst(ctx, text, maxPromptTokens, pause)
	return quantize(vector), err
}

// collectPrompts reads the texts of a part of the queue, and continues its scan.
func (j *Job) collectPrompts(t graph.Tenant, part waitingPrompts, b *promptBatch) error {
	sn := j.Store.Snapshot()
	defer sn.Close()
	var exists bool
	var err error
	b.tenant, exists, err = checkTenant(sn, t)
	if err != nil || !exists {
		return err
	}
	f := j.newPromptFinder(sn.View(t))
	senders := recorded.NewPrompts(f.view)
	experiments := recorded.Experiments{View: f.view}
	for _, at := range slices.Backward(part.positions) {
		n, err := f.readIfWaiting(at)
		if err != nil {
			return err
		}
		text := graph.EmbeddingText(n)
		if text == "" || senders.IsNested(n) || experiments.Own(n) {
			continue
		}
		b.positions = append(b.positions, at)
		b.texts = append(b.texts, text)
		b.cues = append(b.cues, "")
		if err := f.addLinked(graph.EdgeWalk{Node: at, Type: follows}); err != nil {
			return err
		}
	}
	if err := cmp.Or(senders.Err, experiments.Err); err != nil {
		return err
	}
	if part.scan != nil {
		b.remaining.scan, err = f.scan(*part.scan)
	}
	isInPart := func(at graph.Position) bool { return slices.Contains(part.positions, at) }
	b.remaining.positions = slices.DeleteFunc(f.found, isInPart)
	return err
}

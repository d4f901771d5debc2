package fsm

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// CheckJob validates a job state before it is stored.
func CheckJob(j *logpb.JobState) error {
	switch {
	case !isSystemName(j.GetName()):
		return graph.Invalidf("name", "is 1 to %d of a-z, 0-9, - and _", maxSystemNameBytes)
	case j.Mode <= logpb.JobMode_JOB_MODE_UNSPECIFIED || j.Mode > logpb.JobMode_JOB_MODE_OFF:
		return graph.Invalidf("mode", "%v is none", j.Mode)
	}
	return nil
}

// setJob creates or updates the state of a job.
func (a *applier) setJob(j *logpb.JobState) error {
	if err := CheckJob(j); err != nil {
		return err
	}
	all, err := a.batch.Jobs()
	if err != nil {
		return fmt.Errorf("read job states: %w", err)
	}
	found, err := known(all, j, "job", reasonJobChanged)
	switch {
	case err != nil:
		return err
	case !found && len(all) >= graph.MaxJobs:
		return &graph.Error{Kind: graph.Exhausted, Reason: "JOBS", Message: fmt.Sprintf("there are %d jobs already", len(all))}
	}
	j = proto.CloneOf(j)
	j.Change = a.batch.System().Commands
	a.batch.PutJob(j)
	return nil
}

// trim removes old events, but none that a job has yet to consume (docs/internals/decisions.md, D17).
func (a *applier) trim(t *logpb.TrimEvents) error {
	jobs, err := a.batch.Jobs()
	if err != nil {
		return fmt.Errorf("read job states: %w", err)
	}
	_, err = a.batch.TrimEvents(min(graph.Revision(t.BelowRevision), firstUnconsumed(jobs)), int(t.Limit))
	return err
}

// firstUnconsumed returns the lowest revision with events that an enabled job may not have consumed.
func firstUnconsumed(jobs []*logpb.JobState) graph.Revision {
	first := graph.Revision(math.MaxUint64)
	for _, j := range jobs {
		if j.Mode == logpb.JobMode_JOB_MODE_OFF {
			continue
		}
		at := graph.Revision(j.Revision)
		if j.Ordinal == math.MaxUint32 { // the whole revision is consumed
			at++
		}
		first = min(first, at)
	}
	return first
}

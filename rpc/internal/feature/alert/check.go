package alert

// This file decides which alerts begin and end.

import (
	"bytes"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// maxOnsetAge is how long an onset stays open without a recovery. By then the fault is the baseline.
	maxOnsetAge = 7 * 24 * time.Hour
	// keepEnded is how long an alert is listed after its end.
	keepEnded = 30 * 24 * time.Hour
	// minSecondFault is how many traces show that a repaired fault is back.
	minSecondFault = 20
)

// periodUntil selects what a check at a time compares.
func periodUntil(end time.Time) *pb.PeriodRequest {
	return &pb.PeriodRequest{Before: timestamppb.New(end), ExcludeEnvironment: stored.ExperimentEnvironment}
}

// check ends, opens and deletes the alerts of the tenant of ctx. It sends nothing.
func (s *Service) check(ctx context.Context) error {
	now := s.Engine.Clock()
	l, err := s.readLedger(ctx)
	if err != nil {
		return err
	}
	ends, err := s.findEnds(ctx, l, now)
	if err != nil {
		return err
	}
	found, err := s.findFaults(ctx, l, now)
	if err != nil {
		return err
	}
	isObsolete := func(r record) bool {
		isAwaited := s.webhook != nil && len(r.Unsent) > 0
		return !r.isOpen() && !isAwaited && now.Sub(r.EndedAt.AsTime()) > keepEnded
	}
	found = slices.DeleteFunc(found, func(r record) bool { return isKnown(r, l.records) })
	if len(ends) == 0 && len(found) == 0 && !slices.ContainsFunc(l.records, isObsolete) {
		return nil
	}
	return s.write(ctx, func(d *txn.Draft, current []record) {
		for _, r := range found {
			if !isKnown(r, current) {
				put(d, r)
			}
		}
		for _, r := range current {
			if status := ends[r.id]; status != "" && r.isOpen() {
				s.end(r, status, now)
				put(d, r)
			} else if isObsolete(r) {
				d.Delete(r.id)
			}
		}
	})
}

// isKnown reports whether a fault has an alert: an open one of its topic, or one that ended after the fault began.
func isKnown(fault record, all []record) bool {
	return slices.ContainsFunc(all, func(r record) bool {
		if !bytes.Equal(r.TopicDigest, fault.TopicDigest) {
			return false
		}
		if r.isOpen() {
			return true
		}
		if r.isSilence() { // the last activity of a second silence is before the check that ended the first
			return !fault.Since.AsTime().After(r.Since.AsTime())
		}
		return fault.Since.AsTime().Before(r.EndedAt.AsTime())
	})
}

// end closes an alert. Without a webhook, one that nobody was told of stays untold, so that a new webhook gets no history.
func (s *Service) end(r record, status string, now time.Time) {
	r.Status = status
	r.EndedAt = timestamppb.New(now)
	if s.webhook == nil && len(r.Unsent) > 0 {
		r.Unsent = nil
		return
	}
	r.Unsent = append(r.Unsent, status)
}

// findFaults returns an alert for each onset and silence. It leaves out the traces of resolved onsets, which would
// otherwise hide a second fault for three days.
func (s *Service) findFaults(ctx context.Context, l *ledger, now time.Time) (found []record, _ error) {
	repaired := l.filter(func(r record) bool { return r.Status == resolved && !r.isSilence() })
	without := l.onsets(repaired)
	for i, r := range repaired {
		without[i].Checked = r.EndedAt.AsTime()
	}
	changes, err := s.Usage.ListChangesWithout(ctx, periodUntil(now), without)
	if err != nil {
		return nil, err
	}
	for _, f := range slices.Concat(changes.Onsets, l.newSilences(changes.Findings)) {
		r := l.newRecord(f, now)
		if err := s.beginAfterRepair(ctx, l, r, repaired); err != nil {
			return nil, err
		}
		if !isKnown(r, found) {
			found = append(found, r)
		}
	}
	return found, nil
}

// beginAfterRepair handles an onset that seems to begin before the end of a resolved one. If the traces since that end
// have half of its rise, it is a second fault, and begins there. Otherwise it is a remainder of the first, and stays known.
func (s *Service) beginAfterRepair(ctx context.Context, l *ledger, fault record, repaired []record) error {
	at := slices.IndexFunc(repaired, func(r record) bool { return isKnown(fault, []record{r}) })
	if at < 0 {
		return nil
	}
	end := repaired[at].EndedAt
	later := l.onsets([]record{fault})
	later[0].Since = end.AsTime()
	states, err := s.Usage.FollowOnsets(ctx, periodUntil(fault.CheckedAt.AsTime()), later)
	if err != nil {
		return err
	}
	since := states[0].Finding.GetCurrent()
	if since.GetTraces() >= minSecondFault && meanOf(since) >= (fault.BaselineMean+fault.Mean)/2 {
		fault.Since = end
	}
	return nil
}

// newSilences returns the silences among findings that are worth a message. That of the whole tenant and those of its
// applications are one fault, so it returns only one of the two kinds.
func (l *ledger) newSilences(findings []*pb.ChangeFinding) []*pb.ChangeFinding {
	silences := slices.DeleteFunc(slices.Clone(findings), func(f *pb.ChangeFinding) bool { return f.Measure != silence })
	open := l.filter(func(r record) bool { return r.isOpen() && r.isSilence() })
	isOfAll := func(r record) bool { return bytes.Equal(r.TopicDigest, l.silenceTopic(nil)) }
	if slices.ContainsFunc(open, isOfAll) {
		return nil
	}
	mayNameNone := len(silences) == 1 && len(open) == 0
	return slices.DeleteFunc(silences, func(f *pb.ChangeFinding) bool { return len(f.Causes) == 0 && !mayNameNone })
}

// findEnds returns the new status of each open alert that has ended, by id.
func (s *Service) findEnds(ctx context.Context, l *ledger, now time.Time) (map[string]string, error) {
	ends := map[string]string{}
	onsets := l.filter(func(r record) bool { return r.isOpen() && !r.isSilence() })
	states, err := s.Usage.FollowOnsets(ctx, periodUntil(now), l.onsets(onsets))
	if err != nil {
		return nil, err
	}
	for i, r := range onsets {
		if states[i].Recovery != "" {
			ends[r.id] = resolved
		} else if now.Sub(r.CheckedAt.AsTime()) >= maxOnsetAge {
			ends[r.id] = expired
		}
	}
	for _, r := range l.filter(func(r record) bool { return r.isOpen() && r.isSilence() }) {
		resumed, err := s.findResumed(ctx, l, r, now)
		if err != nil {
			return nil, err
		}
		if resumed != nil {
			ends[r.id] = resolved
		}
	}
	return ends, nil
}

// findResumed returns a silence with its causes if what was silent has a later trace before until, and otherwise nil.
func (s *Service) findResumed(ctx context.Context, l *ledger, r record, until time.Time) (*pb.ChangeFinding, error) {
	var resumed *pb.ChangeFinding
	period := periodUntil(until)
	if until.Sub(r.Since.AsTime()) < maxOnsetAge { // otherwise the default of a week bounds the scan
		period.After = timestamppb.New(r.Since.AsTime().Add(1))
	}
	err := s.Usage.EachSender(ctx, period, func(causes []*pb.RiseCause) {
		if bytes.Equal(l.silenceTopic(causes), r.TopicDigest) {
			resumed = &pb.ChangeFinding{Kind: "traffic", Measure: silence, Since: r.Since, Causes: causes}
		}
	})
	return resumed, err
}

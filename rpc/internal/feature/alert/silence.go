package alert

// This file decides when stopped recording begins an alert, and when it has resumed.

import (
	"bytes"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The silence of a tenant is the same fault as that of one of its parts if it began within sameStop of that, or after
// fewer than minLaterTraces further traces.
const (
	sameStop       = time.Hour
	minLaterTraces = 20
)

// newSilences returns an alert for each silence among findings that has none.
func (s *Service) newSilences(ctx context.Context, l *ledger, findings []*pb.ChangeFinding, now time.Time) (found []record, _ error) {
	known := l.filter(record.isSilence)
	for _, f := range slices.Backward(findings) { // the parts first, because their messages have names
		// The expired alert of an older silence may have been deleted.
		if f.Measure != silence || now.Sub(f.Since.AsTime()) > keepEnded {
			continue
		}
		fault := l.newRecord(f, now)
		isTold := false
		for _, r := range known {
			covers, err := s.covers(ctx, l, r, fault)
			if err != nil {
				return nil, err
			}
			isTold = isTold || covers
		}
		if !isTold {
			found = append(found, fault)
			known = append(known, fault)
		}
	}
	return found, nil
}

// covers reports whether the alert of a silence already stands for another silence.
func (s *Service) covers(ctx context.Context, l *ledger, r, fault record) (bool, error) {
	ofTenant := l.silenceTopic(nil)
	later := fault.Since.AsTime().Sub(r.Since.AsTime())
	switch {
	case bytes.Equal(r.TopicDigest, fault.TopicDigest):
		return r.isOpen() || later <= 0, nil
	case r.Status == resolved:
		return false, nil
	case bytes.Equal(r.TopicDigest, ofTenant):
		return later <= 0, nil
	case !bytes.Equal(fault.TopicDigest, ofTenant):
		return false, nil
	case later <= sameStop:
		return true, nil
	}
	between, err := s.Usage.GetHealth(ctx, periodAfter(r, fault.Since.AsTime()))
	return between.GetTotal().GetTraces() < minLaterTraces, err
}

// periodAfter selects the traces from the start of a silence to an instant.
func periodAfter(r record, until time.Time) *pb.PeriodRequest {
	period := periodUntil(until)
	period.After = timestamppb.New(r.Since.AsTime().Add(1))
	return period
}

// findResumed returns a silence with its causes if what was silent has a later trace before until, and otherwise nil.
func (s *Service) findResumed(ctx context.Context, l *ledger, r record, until time.Time) (*pb.ChangeFinding, error) {
	var resumed *pb.ChangeFinding
	err := s.Usage.EachSender(ctx, periodAfter(r, until), func(causes []*pb.RiseCause) {
		if bytes.Equal(l.silenceTopic(causes), r.TopicDigest) {
			resumed = &pb.ChangeFinding{Kind: "traffic", Measure: silence, Since: r.Since, Causes: causes}
		}
	})
	return resumed, err
}

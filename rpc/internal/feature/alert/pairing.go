package alert

// This file finds the onset that each alert stands for. An onset has no id: more traces can change its cause and its start.

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A pairing has the onset of each alert by id, and the onsets without an alert.
type pairing struct {
	byAlert  map[string]*pb.ChangeFinding
	unpaired []*pb.ChangeFinding
}

// pair pairs the alerts that existed at a time with the onsets of that time. An alert takes one of its own cause, or else
// one that is left. If their causes have merged, several alerts share an onset.
func (l *ledger) pair(changes *pb.ListChangesResponse, at time.Time) *pairing {
	all := slices.Concat(changes.Onsets, changes.EndedOnsets)
	p := &pairing{byAlert: map[string]*pb.ChangeFinding{}, unpaired: slices.Clone(all)}
	alerts := l.filter(func(r record) bool { return !r.isSilence() && !r.CheckedAt.AsTime().After(at) })
	for _, r := range alerts {
		p.take(r, p.unpaired, func(f *pb.ChangeFinding) bool { return l.fits(r, f, at) && bytes.Equal(l.groupOf(f), r.GroupDigest) })
	}
	for _, r := range alerts {
		p.take(r, p.unpaired, func(f *pb.ChangeFinding) bool { return l.fits(r, f, at) })
	}
	for _, r := range alerts {
		p.take(r, all, func(f *pb.ChangeFinding) bool { return l.fits(r, f, at) })
	}
	// Spending can be found first. Once a fault of cost explains it, only that one is listed.
	for _, r := range alerts {
		p.take(r, p.unpaired, func(f *pb.ChangeFinding) bool { return r.Measure == spending && f.Measure == cost && r.overlaps(f, at) })
	}
	return p
}

// take gives an alert without an onset the fitting one whose start is nearest to its own.
func (p *pairing) take(r record, onsets []*pb.ChangeFinding, fits func(*pb.ChangeFinding) bool) {
	if p.byAlert[r.id] != nil {
		return
	}
	fitting := slices.DeleteFunc(slices.Clone(onsets), func(f *pb.ChangeFinding) bool { return !fits(f) })
	if len(fitting) == 0 {
		return
	}
	distance := func(f *pb.ChangeFinding) time.Duration { return f.Since.AsTime().Sub(r.Since.AsTime()).Abs() }
	nearest := slices.MinFunc(fitting, func(a, b *pb.ChangeFinding) int { return cmp.Compare(distance(a), distance(b)) })
	p.byAlert[r.id] = nearest
	p.unpaired = slices.DeleteFunc(p.unpaired, func(f *pb.ChangeFinding) bool { return f == nearest })
}

// fits reports whether an onset has the measure of an alert, and overlaps it.
func (l *ledger) fits(r record, f *pb.ChangeFinding, at time.Time) bool {
	if f.Measure != r.Measure || f.OfSessions != r.OfSessions {
		return false
	}
	return bytes.Equal(l.onsetTopic(f.Measure, f.Score), r.TopicDigest) && r.overlaps(f, at)
}

// overlaps reports whether an onset overlaps the time that an alert's check saw. An alert that was resolved by a time
// stands for no onset that lasts.
func (r record) overlaps(f *pb.ChangeFinding, at time.Time) bool {
	if f.Since.AsTime().After(r.CheckedAt.AsTime()) {
		return false
	}
	if f.Until != nil {
		return f.Until.AsTime().After(r.Since.AsTime())
	}
	return r.Status != resolved || r.EndedAt.AsTime().After(at)
}

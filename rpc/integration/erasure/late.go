package erasure

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// newestOf returns the finished erasure with the highest index that the log has reached, or nil. An erasure restored
// from a backup has an index of another log. When this log reaches that index, members purge once more for each such
// erasure, although they have nothing to remove.
func newestOf(all []*logpb.Erasure, now uint64) (newest *logpb.Erasure) {
	for _, e := range all {
		if e.Step == done && e.Index <= now && e.Index > newest.GetIndex() {
			newest = e
		}
	}
	return newest
}

// lacksMembers reports whether a member is missing from the newest finished erasure.
func (w *Worker) lacksMembers() bool {
	if w.newest == nil {
		return false
	}
	members, err := w.Members.Members()
	return err == nil && slices.ContainsFunc(members, func(m Member) bool { return !hasPurged(w.newest, m) })
}

// catchUp purges a member that joined after the newest erasure: a removed node may return with its old data. The signed
// receipt does not change. If the member cannot purge, catchUp sets w.blocked.
func (w *Worker) catchUp(ctx context.Context) {
	next, err := w.nextLate(ctx, w.newest)
	if err == nil && next != nil {
		_, err = w.Graph.Save(ctx, next)
	}
	if err != nil && !errors.Is(err, errWaits) && ctx.Err() == nil {
		w.blocked = fmt.Errorf("a member that joined after erasure %s may still hold erased data: %w", w.newest.Name, err)
	}
}

// nextLate returns the next state of a finished erasure: with one more member purged, or with no members if all must
// purge again.
func (w *Worker) nextLate(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	members, err := w.Members.Members()
	if err != nil {
		return nil, err
	}
	leader := slices.IndexFunc(members, func(m Member) bool { return m.Leads })
	if leader < 0 || hasPurged(e, members[leader]) {
		return w.purgeNext(ctx, e, members)
	}
	if len(e.Members) == 0 {
		return w.purgeNext(ctx, e, members[leader:leader+1])
	}
	// Only a leader sends its files to other members. This one may have done so, so the others purge again after it.
	next := proto.CloneOf(e)
	next.Members = nil
	return next, nil
}

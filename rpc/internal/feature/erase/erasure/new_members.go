package erasure

// A receipt covers the members of its time. If n3 is removed, Ada is erased, and n3 returns with its old disk, the cluster has her
// bytes again. So this file has every member purge that the newest finished erasure does not list.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// newestOf returns the finished erasure with the highest log index that is at most now, or nil. now is the last applied
// log index, not a time.
//
// An erasure that was restored from a backup has an index of the log before the restore, which may be above now. It is
// ignored until this log reaches that index. Members then purge once more for each such erasure, although they have
// nothing to remove.
func newestOf(all []*logpb.Erasure, now uint64) (newest *logpb.Erasure) {
	for _, e := range all {
		if e.Step == done && e.Index <= now && e.Index > newest.GetIndex() {
			newest = e
		}
	}
	return newest
}

// lacksMembers reports whether the cluster has a member that the newest finished erasure does not list as purged. It
// returns false if the members cannot be read.
func (w *Worker) lacksMembers() bool {
	if w.newest == nil {
		return false
	}
	members, err := w.Members.Members()
	return err == nil && slices.ContainsFunc(members, func(m Member) bool { return !hasPurged(w.newest, m) })
}

// catchUp takes one step toward having every member purge, that is, remove the bytes of erased data from its own files.
// A member that joined after the newest erasure must purge too, because a removed node may return with its old data.
// catchUp saves the progress in the erasure's Members; the signed receipt does not change. If the step fails, catchUp
// sets w.blocked.
func (w *Worker) catchUp(ctx context.Context) {
	next, err := w.nextCatchUp(ctx, w.newest)
	if err == nil && next != nil {
		_, err = w.Graph.Save(ctx, next)
	}
	if err != nil && !errors.Is(err, errWaits) && ctx.Err() == nil {
		w.blocked = fmt.Errorf("a member that joined after erasure %s may still hold erased data: %w", w.newest.Name, err)
	}
}

// nextCatchUp returns the next state of a finished erasure, or nil if all members have purged. e.Members lists the members
// that have purged. The next state lists one more member, or has an empty list if all must purge again.
func (w *Worker) nextCatchUp(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	members, err := w.Members.Members()
	if err != nil {
		return nil, err
	}
	leader := slices.IndexFunc(members, func(m Member) bool { return m.Leads })
	if leader < 0 || hasPurged(e, members[leader]) {
		return w.purgeNext(ctx, e, members)
	}
	// The leader has not purged, and an empty list means that no other member counts as purged. The leader goes first.
	if len(e.Members) == 0 {
		return w.purgeNext(ctx, e, members[leader:leader+1])
	}
	// Only a leader sends its files to other members. This leader has not purged, so it may have sent erased data to
	// members that are already listed. Emptying the list makes the leader purge first, on the next pass, and the others
	// after it, when the leader has no erased data left to send.
	next := proto.CloneOf(e)
	next.Members = nil
	return next, nil
}

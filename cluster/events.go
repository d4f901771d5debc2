package cluster

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
)

// Events holds callbacks for metrics. Any may be nil. None may block: they are called on the write path.
type Events struct {
	// Leader: this node became a ready leader in a term, or stopped being one.
	Leader func(leading bool, term uint64)
	// LeaderChanged: this node learned of a different leader. Stood: this node became a candidate.
	LeaderChanged func(nodeID string)
	Stood         func()
	// ReadIndex: a read index request finished. ofLeader is true if a follower asked the leader, and false if the
	// leader confirmed with a quorum.
	ReadIndex func(ofLeader bool, took time.Duration, err error)
	// Entry: a proposed log entry was applied, or failed.
	Entry func(commands, bytes int, took time.Duration, err error)
	// Applied: one store batch applied this many entries and commands.
	Applied func(entries, commands int, took time.Duration)
	// Snapshot: the store was made durable up to an index, so that the log can be compacted.
	Snapshot func(index uint64, took time.Duration)
	// Installed: a snapshot from the leader replaced the store.
	Installed func(index uint64, took time.Duration)
	// GC: a garbage collection command was applied, or failed.
	GC func(err error)
	// SlowDisk: a write has been running this long and has not returned.
	SlowDisk func(operation string, running time.Duration)
	// Disk: the disk has become too full for writes, or has free space again.
	Disk func(reserve.State)
	// Rebuilt: the store was corrupt and is being rebuilt from the log. movedTo is the directory that holds the old
	// store; it is empty if the store had only lost its most recent writes.
	Rebuilt func(movedTo string, damage error)
	// Clock: this node is the leader and its clock is this far ahead of the voters' median (behind, if negative).
	// handedOver reports whether it transferred leadership.
	Clock func(ahead time.Duration, handedOver bool)
	// Compared: a consistency check found this many diverged members, possibly including this node. disputed means that
	// the states differ and none has a majority.
	Compared func(wrong int, disputed bool)
	// Quarantined: this node's state has diverged, and it has stopped serving.
	Quarantined func(why error)
	// Refused: a command was refused because the queue was full.
	Refused func()
	// Maintained: a background task of this node failed. If err is nil, it succeeded or has nothing to do.
	Maintained func(task string, err error)
}

func (e Events) leader(leading bool, term uint64) {
	if e.Leader != nil {
		e.Leader(leading, term)
	}
}

func (e Events) leaderChanged(nodeID string) {
	if e.LeaderChanged != nil {
		e.LeaderChanged(nodeID)
	}
}

func (e Events) stood() {
	if e.Stood != nil {
		e.Stood()
	}
}

func (e Events) readIndex(ofLeader bool, took time.Duration, err error) {
	if e.ReadIndex != nil {
		e.ReadIndex(ofLeader, took, err)
	}
}

func (e Events) entry(commands, bytes int, took time.Duration, err error) {
	if e.Entry != nil {
		e.Entry(commands, bytes, took, err)
	}
}

func (e Events) applied(entries, commands int, took time.Duration) {
	if e.Applied != nil {
		e.Applied(entries, commands, took)
	}
}

func (e Events) snapshot(index uint64, took time.Duration) {
	if e.Snapshot != nil {
		e.Snapshot(index, took)
	}
}

func (e Events) installed(index uint64, took time.Duration) {
	if e.Installed != nil {
		e.Installed(index, took)
	}
}

func (e Events) gc(err error) {
	if e.GC != nil {
		e.GC(err)
	}
}

func (e Events) slowDisk(operation string, running time.Duration) {
	if e.SlowDisk != nil {
		e.SlowDisk(operation, running)
	}
}

func (e Events) disk(s reserve.State) {
	if e.Disk != nil {
		e.Disk(s)
	}
}

func (e Events) rebuilt(movedTo string, damage error) {
	if e.Rebuilt != nil {
		e.Rebuilt(movedTo, damage)
	}
}

func (e Events) clock(ahead time.Duration, handedOver bool) {
	if e.Clock != nil {
		e.Clock(ahead, handedOver)
	}
}

func (e Events) compared(wrong int, disputed bool) {
	if e.Compared != nil {
		e.Compared(wrong, disputed)
	}
}

func (e Events) quarantined(why error) {
	if e.Quarantined != nil {
		e.Quarantined(why)
	}
}

func (e Events) refused() {
	if e.Refused != nil {
		e.Refused()
	}
}

func (e Events) maintained(task string, err error) {
	if e.Maintained != nil {
		e.Maintained(task, err)
	}
}

// Package seeded lists the bugs that can be built into the server on purpose, and builds such servers.
//
// A harness that finds nothing is either right or blind. Each bug here is one that a store over Raft could have, made in the place where
// it would be made; it says under which fault it shows. Package graph/seeded has the switches. This one
// refuses to know how a bug is made, and how it is found.
package seeded

import (
	"context"
	"fmt"
	"os/exec"
	"time"
)

// A Bug can be built into the server.
type Bug struct {
	// ID is its name, S1 and so on.
	ID string
	// What is wrong, for people.
	What string
	// Faults are the names of those under which it shows, the likeliest first; none where no fault is needed.
	Faults []string
	// Hold is how long the fault has to be in force, 0 for as long as others.
	Hold time.Duration
}

const module = "github.com/globalbusinessadvisors/llm-memory-graph"

// All are all bugs.
func All() []Bug {
	return []Bug{
		{ID: "S1", What: "a leader answers reads without asking a majority whether it still leads", Faults: names("leader-paused", "leader-isolated")},
		{ID: "S2", What: "a new leader serves before it has applied an entry of its own term", Faults: names("transfer-storm", "leader-mute")},
		{ID: "S3", What: "a follower that cannot be reached counts as one that has stored an entry", Faults: names("leader-refused", "leader-isolated")},
		{ID: "S4", What: "the log is not synced before its entries count", Faults: names("all-power-lost", "majority-power-lost")},
		{ID: "S5", What: "a snapshot that comes in leaves the writer with rows from before: uses of templates are counted from there", Faults: names("follower-left-behind")},
		{ID: "S6", What: "a snapshot that comes in is mixed with the rows from before", Faults: names("follower-outrun")},
		{ID: "S7", What: "the ids of events count within what a node applies at once, not within an entry"},
		{ID: "S8", What: "a stream of events resumes with the event that it was told to begin after", Faults: names("leader-killed", "leader-isolated")},
		{ID: "S9", What: "nobody looks whether a request has taken effect before"},
		{ID: "S10", What: "a snapshot that comes in has lost the outcomes of requests", Faults: names("follower-outrun", "follower-wiped")},
		{ID: "S11", What: "entries are applied with the clock of each node"},
		{ID: "S12", What: "a command that is refused half way leaves its first half"},
		{ID: "S13", What: "a session leaves the graph although the vault does not give back what it was given"},
		{ID: "S14", What: "a node that has lost its disk keeps its id, and its vote", Faults: names("follower-wiped")},
		{ID: "S15", What: "a read ignores the revision that its caller has seen", Faults: names("follower-isolated", "leader-paused")},
		{ID: "S16", What: "each node decides by its own clock whether a request id has expired", Faults: names("follower-clock-hour-ahead", "leader-clock-hour-ahead")},
		{ID: "S17", What: "a deleted node leaves its edges behind"},
		{ID: "S18", What: "a query says that it is of a later revision than its rows"},
		{ID: "S19", What: "a write to the log that failed counts as done", Faults: names("leader-sync-fails", "leader-disk-full")},
		{ID: "S20", What: "the edges of a node come in another order than that of their commits"},
		{ID: "S21", What: "a caller who gives up is told that the change was surely not made, though an earlier try may have made it", Faults: names("majority-paused", "majority-killed"), Hold: 4 * time.Second},
		{ID: "S22", What: "a reader shares the answer to a question that was asked before it came"},
		{ID: "S23", What: "a follower answers before it has applied what the leader told it to wait for"},
	}
}

func names(all ...string) []string { return all }

// Build makes a server with a bug, at a path. The sources are those of the module that the working folder lies in.
func Build(ctx context.Context, bug Bug, path string) error {
	build := exec.CommandContext(ctx, "go", append([]string{"build", "-o", path}, append(Flags(bug), module+"/cmd/memory-graph")...)...)
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build a server with %s: %w\n%s", bug.ID, err, out)
	}
	return nil
}

// Flags are what go build and go test need to make a program with a bug.
func Flags(bug Bug) []string {
	return []string{"-buildvcs=false", "-tags=seeded", "-ldflags=-s -w -X " + module + "/graph/seeded.Bug=" + bug.ID}
}

// Package seeded lists the bugs that can be deliberately compiled into the server, and builds such servers.
//
// Seeded bugs show that the test harness can detect real ones. Each is a plausible bug, placed where it would
// naturally occur, and names the fault or the check that exposes it. The switches are in package graph/seeded. This
// package neither implements nor detects the bugs.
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
	// What describes the bug.
	What string
	// Faults names the faults that expose the bug, the likeliest first. It is empty if no fault is needed.
	Faults []string
	// Hold is how long the fault must last; 0 means the default.
	Hold time.Duration
	// PrivacyCheck is the check of jepsen/e2e/privacy that detects the bug. It is empty for a bug of the store.
	PrivacyCheck string
}

const module = "github.com/globalbusinessadvisors/llm-memory-graph"

// All returns every seeded bug.
func All() []Bug {
	return []Bug{
		{ID: "S1", What: "the leader serves reads without confirming its leadership with a majority", Faults: names("leader-paused", "leader-isolated")},
		{ID: "S2", What: "a new leader serves before it has applied an entry of its own term", Faults: names("transfer-storm", "leader-mute")},
		{ID: "S3", What: "an unreachable follower counts as having stored an entry", Faults: names("leader-refused", "leader-isolated")},
		{ID: "S4", What: "log entries count as stored before they are synced", Faults: names("all-power-lost", "majority-power-lost")},
		{ID: "S5", What: "installing a snapshot leaves stale rows in the write cache, and template usage is counted from them", Faults: names("follower-left-behind")},
		{ID: "S6", What: "an installed snapshot is merged with the previous rows", Faults: names("follower-outrun")},
		{ID: "S7", What: "event ordinals count within an apply batch instead of within an entry"},
		{ID: "S8", What: "a resumed event stream repeats the event that it should start after", Faults: names("leader-killed", "leader-isolated")},
		{ID: "S9", What: "apply skips the idempotency check"},
		{ID: "S10", What: "an installed snapshot lacks the idempotency records", Faults: names("follower-outrun", "follower-wiped")},
		{ID: "S11", What: "each node applies entries with its own clock"},
		{ID: "S12", What: "a command that is refused halfway keeps its first half"},
		{ID: "S13", What: "a session is evicted although the vault does not return what was stored"},
		{ID: "S14", What: "a node that has lost its disk keeps its id and its vote", Faults: names("follower-wiped")},
		{ID: "S15", What: "a read ignores the caller's minimum revision", Faults: names("follower-isolated", "leader-paused")},
		{ID: "S16", What: "each node expires request ids by its own clock", Faults: names("follower-clock-hour-ahead", "leader-clock-hour-ahead")},
		{ID: "S17", What: "a deleted node leaves its edges behind"},
		{ID: "S18", What: "a query reports a later revision than that of its rows"},
		{ID: "S19", What: "a failed log write counts as successful", Faults: names("leader-sync-fails", "leader-disk-full")},
		{ID: "S20", What: "a node's edges are returned out of commit order"},
		{ID: "S21", What: "a cancelled call is reported as a definite failure although an earlier attempt may have committed", Faults: names("majority-paused", "majority-killed"), Hold: 4 * time.Second},
		{ID: "S22", What: "a read shares a read index that was requested before the read began"},
		{ID: "S23", What: "a follower serves a read before it has applied the read index"},
		{ID: "S24", What: "a resent copy of a turn is recalled although its original is withheld", PrivacyCheck: "no leak"},
		{ID: "S25", What: "a replaced or expired fact hides every answer that was given it", PrivacyCheck: "nothing hidden"},
		{ID: "S26", What: "a score stays when its call is erased from a shared session", PrivacyCheck: "erased"},
		{ID: "S27", What: "a finish without a decision erases the listed records that name no user", PrivacyCheck: "nobody else"},
		{ID: "S28", What: "a user's export has the sessions that she shared", PrivacyCheck: "her export"},
	}
}

func names(all ...string) []string { return all }

// Build compiles a server with a bug to path, from the module that contains the working directory.
func Build(ctx context.Context, bug Bug, path string) error {
	build := exec.CommandContext(ctx, "go", append([]string{"build", "-o", path}, append(Flags(bug), module+"/cmd/memory-graph")...)...)
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build a server with %s: %w\n%s", bug.ID, err, out)
	}
	return nil
}

// Flags returns the flags with which go build and go test enable a bug.
func Flags(bug Bug) []string {
	return []string{"-buildvcs=false", "-tags=seeded", "-ldflags=-s -w -X " + module + "/graph/seeded.Bug=" + bug.ID}
}

package seeded_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/seeded"
)

// bugsVariable selects the bugs to test: a list such as S8,S9, or all.
const bugsVariable = "MEMORY_GRAPH_SEEDED"

// nearest maps a bug to the lowest-level test that fails when the bug is enabled.
var nearest = map[string]struct{ dir, test string }{
	"S1":  {"cluster", "TestADeposedLeaderServesNoStaleRead"},
	"S5":  {"fsm", "TestInstallAtEveryIndex"},
	"S6":  {"fsm", "TestInstallAtEveryIndex"},
	"S7":  {"fsm", "TestInstallAtEveryIndex"},
	"S8":  {"rpc/internal/apitest", "TestEventsResumeAndReplay"},
	"S9":  {"fsm", "TestRecall"},
	"S10": {"fsm/store", "TestCheckpointMovesEverything"},
	"S11": {"fsm", "TestEveryWayEndsAlike"},
	"S12": {"fsm", "TestStories"},
	"S13": {"rpc/internal/apitest", "TestAVaultThatLiesRemovesNothing"},
	"S16": {"fsm", "TestAnExpiredRowIsAbsentSweptOrNot"},
	"S17": {"fsm", "TestStories"},
	"S19": {"cluster/raftlog", "TestFullDiskIsNoFaultAndOtherFailedWritesAre"},
	"S20": {"rpc/internal/feature/graphapi", "TestEdges"},
	"S22": {"cluster", "TestSlowReadIndexRequestsOverlapButAreNeverJoinedLate"},
	"S23": {"cluster", "TestAReaderThatTimesOutLearnsWhichNodeLags"},
}

// TestTheNearestTestNotices builds tests with bugs, and expects them to fail. Each takes as long as building a server.
func TestTheNearestTestNotices(t *testing.T) {
	selected := os.Getenv(bugsVariable)
	if selected == "" {
		t.Skipf("%s names no bugs", bugsVariable)
	}
	for _, bug := range seeded.All() {
		if selected != "all" && !slices.Contains(strings.Split(selected, ","), bug.ID) {
			continue
		}
		t.Run(bug.ID, func(t *testing.T) {
			if bug.PrivacyCheck != "" {
				wantPrivacyViolation(t, bug)
				return
			}
			near, ok := nearest[bug.ID]
			if !ok {
				t.Skip("no test is known yet that notices this one")
			}
			arguments := append([]string{"test", "-count=1", "-run=^" + near.test + "$"}, seeded.Flags(bug)...)
			arguments = append(arguments, "./"+near.dir)
			if near.dir == "fsm" { // its property tests would otherwise save the failure and replay it in later runs
				arguments = append(arguments, "-rapid.nofailfile")
			}
			test := exec.CommandContext(t.Context(), "go", arguments...)
			test.Dir = "../../.."
			out, err := test.CombinedOutput()
			if !strings.Contains(string(out), "--- FAIL: "+near.test) && !strings.Contains(string(out), "panic: ") {
				t.Errorf("%s: %s of %s does not notice (%v):\n%s", bug.What, near.test, near.dir, err, out)
			}
		})
	}
}

// wantPrivacyViolation runs the privacy simulation against a server with a bug, and expects the bug's check to fail.
func wantPrivacyViolation(t *testing.T, bug seeded.Bug) {
	server := filepath.Join(t.TempDir(), "memory-graph")
	if err := seeded.Build(t.Context(), bug, server); err != nil {
		t.Fatal(err)
	}
	test := exec.CommandContext(t.Context(), "go", "test", "-count=1", "./jepsen/e2e/privacy", "-seeds=20")
	test.Dir = "../../.."
	test.Env = append(os.Environ(), cluster.BinaryVariable+"="+server)
	out, err := test.CombinedOutput()
	found := regexp.MustCompile(bug.PrivacyCheck+`: .*: seeds .*`).FindAll(out, -1)
	if len(found) == 0 {
		t.Errorf("%s: the check %q does not notice (%v):\n%s", bug.What, bug.PrivacyCheck, err, out)
	}
	t.Logf("%s", bytes.Join(found, []byte("\n")))
}

// TestTheFaultsOfBugsAreKnown checks the names of faults: a bug that names an unknown fault would never be tested.
func TestTheFaultsOfBugsAreKnown(t *testing.T) {
	for _, b := range seeded.All() {
		if _, err := faults.Named(b.Faults...); err != nil {
			t.Errorf("%s: %v", b.ID, err)
		}
	}
}

// TestTheSwitchesAreTheBugs compares the list with the switches in package graph/seeded, with and without the tag.
func TestTheSwitchesAreTheBugs(t *testing.T) {
	var want []string
	for _, b := range seeded.All() {
		want = append(want, b.ID)
	}
	for file, value := range map[string]string{"with.go": "", "without.go": "false\n"} { // with any other value the bug would be in every server
		text, err := os.ReadFile("../../../graph/seeded/" + file)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, m := range regexp.MustCompile(`(?m)^\t(S\d+) += `+value).FindAllSubmatch(text, -1) {
			got = append(got, string(m[1]))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s has %q, want %q", file, got, want)
		}
	}
}

// TestDescriptiveNamesMatchInBothBuilds checks that each bug has one descriptive name, the same with and without the tag.
func TestDescriptiveNamesMatchInBothBuilds(t *testing.T) {
	aliases := func(file string) (all []string) {
		text, err := os.ReadFile("../../../graph/seeded/" + file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`(?m)^\t(\w+) += (S\d+)$`).FindAllStringSubmatch(string(text), -1) {
			all = append(all, m[2]+"="+m[1])
		}
		return all
	}
	with, without := aliases("with.go"), aliases("without.go")
	if !slices.Equal(with, without) || len(with) != len(seeded.All()) {
		t.Fatalf("with.go has %q and without.go %q, want the same %d names", with, without, len(seeded.All()))
	}
	for i, b := range seeded.All() {
		if !strings.HasPrefix(with[i], b.ID+"=") {
			t.Errorf("name %d is %s, want one for %s", i, with[i], b.ID)
		}
	}
}

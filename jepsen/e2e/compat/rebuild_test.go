package compat

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// unicodeVersion returns the Unicode version of the Go release that built a fixture's binary. The search index depends on it.
func (f fixture) unicodeVersion() string {
	if slices.Contains(checksOf[filepath.Base(f.source)], "advice") { // from 0.10.0 on
		return "17.0.0"
	}
	return "15.0.0"
}

// debugLog makes a node log each index that it starts without rows, however little data it has.
var debugLog = []string{"--log-level", "debug"}

var (
	requiredBuild = regexp.MustCompile(`starting an empty index.*index\W+([\w ]+?)\W+optional\W+false`)
	absentIndex   = regexp.MustCompile(`(?m)^memory_graph_index_progress_ratio\{.*\} 0$`)
)

// awaitIndexes waits until a node has either accepted the stored rows of each index, or started it again.
func awaitIndexes(t *testing.T, node *cluster.Node) {
	t.Helper()
	var metrics string
	if !eventually(t, stepTimeout, func() bool {
		_, _, metrics = request(t, "GET", "http://"+node.MetricsAddress()+"/metrics", "")
		return strings.Contains(metrics, "memory_graph_index_progress_ratio") && !absentIndex.MatchString(metrics)
	}) {
		t.Fatalf("the indexes do not start: %q", absentIndex.FindAllString(metrics, -1))
	}
}

// requiredBuilds names the indexes that a node has started without rows since its last restart, except optional ones.
// The node needs debugLog.
func requiredBuilds(node *cluster.Node) (names []string) {
	runs := strings.Split(node.Logs(), "\n--- restarted ---\n")
	for _, match := range requiredBuild.FindAllStringSubmatch(runs[len(runs)-1], -1) {
		names = append(names, match[1])
	}
	return names
}

// announcedBuilds are the indexes whose rebuild the upgrade notes of the next release announce. Empty it after that release.
var announcedBuilds = []string{"search"}

func expectOnlyAnnouncedBuilds(t *testing.T, names []string) {
	t.Helper()
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(announcedBuilds, name) })
	if len(names) > 0 {
		t.Errorf(`after the change of release, reads wait for a build of the indexes %q: see "Derived rows" in DESIGN.md`, names)
	}
}

// buildsOnFixture returns the required builds of the current binary on the fixture's node.
func buildsOnFixture(t *testing.T, f fixture) []string {
	node := current.startNode(t, f.dir+"/node", slices.Concat(vaultArgs(f.dir), embeddingArgs(t, false), debugLog)...)
	awaitIndexes(t, node)
	// These reads wait until the entries that were only in the log have reached the stored rows.
	for _, path := range []string{"/v1/usage", "/v1/search?q=dog"} {
		api{address: node.Address()}.retry(t, "GET", path, "")
	}
	must(t, node.Stop(t.Context()))
	return requiredBuilds(node)
}

func reuseIndexes(t *testing.T, f fixture) {
	names := buildsOnFixture(t, f)
	for _, name := range announcedBuilds {
		if !slices.Contains(names, name) {
			t.Errorf("the index %q keeps the rows of the release, although its rebuild is announced", name)
		}
	}
	if unicode.Version != f.unicodeVersion() {
		t.Logf("search: NOT TESTED: this Go release has Unicode %s, and the fixture %s", unicode.Version, f.unicodeVersion())
		names = slices.DeleteFunc(names, func(name string) bool { return name == "search" })
	}
	expectOnlyAnnouncedBuilds(t, names)
}

// 0.5.0 changed the format of the usage index, and added the optional index of subjects.
func TestRebuildGuardReportsOnlyRequiredIndexes(t *testing.T) {
	t.Parallel()
	got := buildsOnFixture(t, unpack(t, filepath.Join(fixtures, "3b05c07a"), "node"))
	if !slices.Contains(got, "usage") || slices.Contains(got, "subjects") {
		t.Errorf("on the data of 0.4.0: got builds of %q, want usage and not subjects", got)
	}
}

package rules

import (
	"errors"
	"go/ast"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// makefiles returns the text of the Makefile and the files that it includes, with continued lines joined.
func makefiles(t *testing.T) string {
	t.Helper()
	text := fileText(t, "Makefile")
	for _, m := range regexp.MustCompile(`(?m)^include (.+)`).FindAllStringSubmatch(text, -1) {
		text += fileText(t, m[1])
	}
	return strings.ReplaceAll(text, "\\\n", " ")
}

func makeVariable(t *testing.T, name string) []string {
	t.Helper()
	m := regexp.MustCompile(`(?m)^` + name + ` +:= (.+)`).FindStringSubmatch(makefiles(t))
	if m == nil {
		t.Fatalf("no makefile sets %s", name)
	}
	return strings.Fields(m[1])
}

// makePackages matches the directories that a variable's patterns select.
func makePackages(t *testing.T, name string) *regexp.Regexp {
	t.Helper()
	return regexp.MustCompile("^(" + strings.Join(makeVariable(t, name), "|") + ")$")
}

// makeTargets maps each target to the words of its prerequisites and of its recursive make commands.
func makeTargets(t *testing.T) map[string][]string {
	t.Helper()
	rule := regexp.MustCompile(`(?m)^([a-z][a-z0-9-]*):([^#\n]*).*((?:\n\t.*)*)`)
	recursion := regexp.MustCompile(`\$\(MAKE\) ([a-z0-9 -]+)`)
	text := strings.ReplaceAll(makefiles(t), "$(LONG_SUITES)", strings.Join(makeVariable(t, "LONG_SUITES"), " "))
	targets := map[string][]string{}
	for _, m := range rule.FindAllStringSubmatch(text, -1) {
		words := m[2]
		for _, call := range recursion.FindAllStringSubmatch(m[3], -1) {
			words += " " + call[1]
		}
		targets[m[1]] = append(targets[m[1]], strings.Fields(words)...)
	}
	return targets
}

// notInCheckLong lists the targets that check-long need not reach, apart from benchmarks.
var notInCheckLong = []string{
	// Not tests.
	"help", "help-all", "install", "run", "tutorial", "cluster", "gen", "clean", "release", "manifests", "screenshot", "sdk", "sdk-tools",
	"compat-baselines", "compat-fixtures", "version",
	// Subsets of cover and lint.
	"test-one", "test-long", "test-unit", "test-integration", "test-npm", "datasets", "check-compat",
	// They need llama.cpp and a model.
	"test-llama", "test-llama-extraction",
	// Endurance runs, which need the machine to themselves.
	"soak", "uptime", "jepsen-long", "jepsen-soak", "sim",
}

func TestCheckLongRunsEverySuite(t *testing.T) {
	targets := makeTargets(t)
	reached := map[string]bool{}
	for queue := []string{"check-long"}; len(queue) > 0; queue = queue[1:] {
		if !reached[queue[0]] {
			reached[queue[0]] = true
			queue = append(queue, targets[queue[0]]...)
		}
	}
	for name := range targets {
		if !reached[name] && !strings.HasPrefix(name, "bench") && !slices.Contains(notInCheckLong, name) {
			t.Errorf("make check-long does not run %s: add it to LONG_SUITES in the Makefile, or to notInCheckLong", name)
		}
	}
	for _, name := range slices.Concat(makeVariable(t, "LONG_SUITES"), makeVariable(t, "MAIN_TARGETS")) {
		if _, ok := targets[name]; !ok {
			t.Errorf("the Makefile lists %s, which is not a target", name)
		}
	}
}

func TestTheRacePassHasEveryFeatureThatStartsGoroutines(t *testing.T) {
	listed := makePackages(t, "CONCURRENT")
	found := 0
	for _, f := range goFiles(t) {
		if f.test || !f.inside("rpc/internal") && !f.inside("rpc/integration") || !startsGoroutines(f) {
			continue
		}
		found++
		if !listed.MatchString(f.dir) {
			t.Errorf("%s starts goroutines: add %s to CONCURRENT in .ci/race.mk", f.name, f.dir)
		}
	}
	if found == 0 {
		t.Error("no file starts goroutines: this test no longer looks at the features")
	}
}

// startsGoroutines reports whether a file has a go statement, a group's Go method, a timer callback or a background job.
func startsGoroutines(f *goFile) bool {
	for node := range ast.Preorder(f.syntax) {
		switch node := node.(type) {
		case *ast.GoStmt:
			return true
		case *ast.SelectorExpr:
			if slices.Contains([]string{"Go", "TryGo", "AfterFunc"}, node.Sel.Name) {
				return true
			}
		}
	}
	return len(f.calls(modulePath+"/cluster/jobs", "Loop")) > 0
}

var (
	testMarker = regexp.MustCompile(`(?m)^//test:norace\n(?:func (Test\w+))?`)
	fileMarker = regexp.MustCompile(`(?m)^//test:norace-file$`)
)

// markedTests returns the tests of a file that the race pass skips.
func markedTests(t *testing.T, f *goFile) (names []string) {
	t.Helper()
	for _, m := range testMarker.FindAllSubmatch(f.text, -1) {
		if m[1] == nil {
			t.Errorf("%s: //test:norace must be the last line before a test", f.name)
		}
		names = append(names, string(m[1]))
	}
	if !fileMarker.Match(f.text) {
		return names
	}
	for name := range functionNames(f) {
		if strings.HasPrefix(name, "Test") {
			names = append(names, name)
		}
	}
	return names
}

// The race pass skips the marked names in each of its packages, and CI runs them only in packages that have a marker. An
// unmarked test of the same name might run nowhere.
func TestCIRunsTheTestsThatTheRacePassSkips(t *testing.T) {
	files := goFiles(t)
	markedIn := map[string]string{}
	for _, f := range files {
		for _, name := range markedTests(t, f) {
			markedIn[name] = f.name
		}
	}
	if len(markedIn) == 0 {
		t.Fatal("no test is marked: the marker has changed its form")
	}
	concurrent := makePackages(t, "CONCURRENT")
	for _, f := range files {
		if !concurrent.MatchString(f.dir) {
			continue
		}
		own := markedTests(t, f)
		for name := range functionNames(f) {
			if marked, ok := markedIn[name]; ok && !slices.Contains(own, name) {
				t.Errorf("%s: rename %s, because %s marks a test of that name with //test:norace", f.name, name, marked)
			}
		}
	}
}

func TestNoFileThatStartsGoroutinesLeavesTheRacePass(t *testing.T) {
	for _, f := range goFiles(t) {
		if fileMarker.Match(f.text) && startsGoroutines(f) {
			t.Errorf("%s starts goroutines: replace //test:norace-file with //test:norace on its sequential tests", f.name)
		}
	}
}

func TestNoResultIsCachedThatDependsOnABuiltProgram(t *testing.T) {
	e2e := makePackages(t, "E2E")
	uncached := makePackages(t, "UNCACHED")
	for _, f := range goFiles(t) {
		neverCached := e2e.MatchString(f.dir) || uncached.MatchString(f.dir)
		if !f.test || neverCached {
			continue
		}
		servers := f.calls(modulePath+"/jepsen/cluster", "Binary")
		plugins := f.calls(modulePath+"/rpc/plugin/plugintest", "Build")
		for _, call := range slices.Concat(servers, plugins) {
			t.Errorf("%s: add %s to E2E or UNCACHED in .ci/test.mk", call, f.dir)
		}
	}
}

// go test passes when -run matches nothing, and -skip applies to every package.
func TestTheSmokeTestExistsOnce(t *testing.T) {
	name := makeVariable(t, "SMOKE_TEST")[0]
	var dirs []string
	for _, f := range goFiles(t) {
		if functionNames(f)[name] {
			dirs = append(dirs, f.dir)
		}
	}
	if !slices.Equal(dirs, []string{"jepsen"}) {
		t.Errorf("%s is in %v, want it only in jepsen", name, dirs)
	}
}

func TestCIAndMakeCheckRunEachStepOnce(t *testing.T) {
	steps := []string{"lint", "test", "test-e2e", "test-model", "test-sdk", "jepsen-short", "story-short", "test-clients"}
	if got := makeTargets(t)["check"]; !slices.Equal(got, steps) {
		t.Errorf("make check runs %v, want %v", got, steps)
	}
	script := fileText(t, ".ci/run")
	for _, name := range steps {
		step := regexp.MustCompile(`(?m)^ +(NICENESS=\d+ )?step ` + name + `( |$)`)
		if n := len(step.FindAllString(script, -1)); n != 1 {
			t.Errorf(".ci/run runs %s %d times, want once", name, n)
		}
	}
}

// runCI runs .ci/run in an empty checkout whose tools are stubs. It returns the arguments of each call of make, sorted.
// The step named failing fails.
func runCI(t *testing.T, failing string, stages ...string) (steps []string, output string, code int) {
	t.Helper()
	dir := t.TempDir()
	files := map[string]string{
		".ci/run":    fileText(t, ".ci/run"),
		"steps":      "",
		"tools/make": "#!/bin/sh\nshift; echo \"$*\" >>steps; [ \"$*\" != \"$FAILING\" ]\n",
		"tools/node": "#!/bin/sh\necho v22.0.0\n",
	}
	for _, tool := range strings.Fields("go git gcc python3 curl jq npm chromium ip iptables") {
		files["tools/"+tool] = "#!/bin/sh\n"
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{filepath.Join(dir, ".ci/run")}, stages...)...)
	cmd.Env = []string{"PATH=" + filepath.Join(dir, "tools") + ":" + os.Getenv("PATH"), "FAILING=" + failing}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	calls, err := os.ReadFile(filepath.Join(dir, "steps"))
	if err != nil {
		t.Fatal(err)
	}
	steps = strings.FieldsFunc(string(calls), func(r rune) bool { return r == '\n' })
	slices.Sort(steps)
	return steps, string(out), cmd.ProcessState.ExitCode()
}

func TestCIRunsTheNamedStagesAndContinuesAfterAFailure(t *testing.T) {
	const all = "build, client-tools, jepsen-short, lint, sdk-tools, story-short, test RACE=1, test-clients, " +
		"test-e2e RACE=1, test-model, test-sdk"
	for _, test := range []struct {
		stages, failing string
		steps, output   string
		code            int
	}{
		{steps: all, output: "== passed"},
		{stages: "lint", steps: "lint", output: "s of CPU  make lint"},
		{stages: "test", steps: "build, test RACE=1"},
		{stages: "e2e sdk", steps: "build, sdk-tools, test-e2e RACE=1, test-model, test-sdk"},
		{stages: "guards", steps: "build, client-tools, jepsen-short, story-short, test-clients"},
		{failing: "jepsen-short", steps: all, output: "== FAILED", code: 1},
		{failing: "test-sdk", steps: all, output: "== FAILED", code: 1},
		{stages: "test unit", output: `unknown stage "unit"`, code: 2},
	} {
		steps, output, code := runCI(t, test.failing, strings.Fields(test.stages)...)
		if got := strings.Join(steps, ", "); got != test.steps {
			t.Errorf("%+v: it ran %s", test, got)
		}
		if code != test.code || !strings.Contains(output, test.output) {
			t.Errorf("%+v: exit code %d, output:\n%s", test, code, output)
		}
	}
}

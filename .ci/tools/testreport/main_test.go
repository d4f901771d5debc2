package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"
)

func TestTheReportHasTheVerdictAndItsReason(t *testing.T) {
	for name, c := range map[string]struct {
		body, want string
		passes     bool
	}{
		"pass":         {``, "ok  \texample", true},
		"missing data": {`t.Skip("/a b does not exist (set MEMORY_GRAPH_DATA)")`, "SKIP TestB: needs /a b\n", true},
		"failure":      {`t.Run("c", func(t *testing.T) { t.Error("wrong sum") })`, "wrong sum", false},
		"crash":        {`go panic("no verdict"); select {}`, "panic: no verdict", false},
		"build error":  {`missing()`, "undefined: missing", false},
	} {
		t.Run(name, func(t *testing.T) {
			source := `package example
				import "testing"
				func TestA(t *testing.T) { t.Log("noise") }
				func TestB(t *testing.T) { ` + c.body + ` }`
			cmd := exec.CommandContext(t.Context(), "go", "test", "-json", "-vet=off")
			cmd.Dir = t.TempDir()
			files := fstest.MapFS{"go.mod": {Data: []byte("module example")}, "a_test.go": {Data: []byte(source)}}
			if err := os.CopyFS(cmd.Dir, files); err != nil {
				t.Fatal(err)
			}
			var out, durations strings.Builder
			if err := run(cmd, newReport(&out, &durations)); (err == nil) != c.passes {
				t.Errorf("got %v, want a pass: %t", err, c.passes)
			}
			if got := out.String(); !strings.Contains(got, c.want) || strings.Contains(got, "noise") {
				t.Errorf("got %q, want %q and nothing of TestA", got, c.want)
			}
		})
	}
}

func TestATestIsAsSlowAsItsSlowestSubtest(t *testing.T) {
	var out, durations strings.Builder
	r := newReport(&out, &durations)
	r.add([]byte(`{"Action": "pass", "Package": "p", "Test": "TestA/parallel", "Elapsed": 2.5}`))
	r.add([]byte(`{"Action": "pass", "Package": "p", "Test": "TestA", "Elapsed": 0.1}`))
	r.add([]byte(`{"Action": "pass", "Package": "p", "Elapsed": 3}`))
	if got, want := durations.String(), "    2.5 s  p  TestA\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOnlyACrashOfTheRaceDetectorIsRepeated(t *testing.T) {
	const crash = `println("ThreadSanitizer: CHECK failed: tsan_rtl.cpp:346"); os.Exit(66)`
	const firstTime = `if os.Mkdir("ran", 0o700) != nil { return }; `
	for name, c := range map[string]struct {
		body   string
		passes bool
	}{
		"one crash":    {firstTime + crash, true},
		"two crashes":  {crash, false},
		"race":         {firstTime + `println("WARNING: DATA RACE"); ` + crash, false},
		"failed test":  {firstTime + `t.Run("c", func(t *testing.T) { t.Fail() }); ` + crash, false},
		"another exit": {firstTime + `os.Exit(66)`, false},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "go", "test", "-json", "-vet=off", "example/a", "example/b")
			cmd.Dir = t.TempDir()
			err := os.CopyFS(cmd.Dir, fstest.MapFS{
				"go.mod":      {Data: []byte("module example")},
				"a/a_test.go": {Data: []byte(`package a; import "testing"; func TestA(*testing.T) {}`)},
				"b/b_test.go": {Data: []byte(`package b; import ("os"; "testing"); func TestB(t *testing.T) { ` + c.body + ` }`)},
			})
			if err != nil {
				t.Fatal(err)
			}
			var out, durations strings.Builder
			err = runWithRetry(cmd, newReport(&out, &durations))
			if (err == nil) != c.passes || strings.Count(out.String(), "ok  \texample/a") != 1 {
				t.Errorf("got %v and %q, want a pass: %t, and one run of example/a", err, &out, c.passes)
			}
		})
	}
}

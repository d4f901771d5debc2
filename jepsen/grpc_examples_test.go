package jepsen_test

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// TestTheGRPCExamplesRun runs the gRPC guide and the grpcurl commands of the README against one node, and checks the output
// that they show. It uses grpcurl if that is installed, and the stand-in of internal/grpcurl if not.
func TestTheGRPCExamplesRun(t *testing.T) {
	for _, tool := range []string{"bash", "jq"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("the examples need %s, which is not installed", tool)
		}
	}
	path := pathWithGrpcurl(t)
	for _, page := range []struct{ file, only string }{{"docs/start/grpc.md", ""}, {"README.md", "grpcurl "}} {
		t.Run(page.file, func(t *testing.T) {
			var commands string
			var outputs []string
			for _, example := range shellExamples(t, "../"+page.file) {
				if strings.Contains(example.command, page.only) {
					commands += example.script() + "printf '\\0'\n"
					outputs = append(outputs, example.output)
				}
			}
			if commands == "" {
				t.Fatal("the page has no gRPC example")
			}
			printed := strings.Split(runOnNewNode(t, path, commands), "\x00")
			for i, want := range outputs {
				pattern := regexp.MustCompile(`\s*…\s*`).ReplaceAllString(regexp.QuoteMeta(want), ".*")
				if want != "" && !regexp.MustCompile("(?s)^"+pattern+"$").MatchString(printed[i]) {
					t.Errorf("the page shows\n%s\nbut the command prints\n%s", want, printed[i])
				}
			}
		})
	}
}

// A shellExample is a command and the output that its page shows, where … stands for any text.
type shellExample struct{ command, output string }

// script returns the command. A subscription does not end, so only its first events are read.
func (e shellExample) script() string {
	if strings.Contains(e.command, "SubscribeToSession") {
		return "head -n 18 <(exec 2>&1; " + e.command + ")\n"
	}
	return e.command
}

// shellExamples returns the commands in the sh and console blocks of a page.
func shellExamples(t *testing.T, file string) []shellExample {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var examples []shellExample
	for _, block := range regexp.MustCompile("(?s)```(sh|console)\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		var current shellExample
		for line := range strings.Lines(block[2]) {
			code, _, _ := strings.Cut(current.command, " # ")
			continued := strings.Count(code, "'")%2 == 1 || strings.HasSuffix(code, "\\\n")
			switch {
			case continued:
				current.command += line
			case block[1] == "sh" || strings.HasPrefix(line, "$ "):
				examples = append(examples, current)
				current = shellExample{command: strings.TrimPrefix(line, "$ ")}
			default:
				current.output += line
			}
		}
		examples = append(examples, current)
	}
	return examples
}

// pathWithGrpcurl returns a value for PATH under which a shell finds grpcurl.
func pathWithGrpcurl(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("grpcurl"); err == nil {
		return os.Getenv("PATH")
	}
	t.Log("grpcurl is not installed: using the stand-in")
	dir := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", dir, "./internal/grpcurl")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dir + string(os.PathListSeparator) + os.Getenv("PATH")
}

// runOnNewNode directs the commands at a new server, and returns what they print.
func runOnNewNode(t *testing.T, path, commands string) string {
	t.Helper()
	binary, err := cluster.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	node := cluster.New(cluster.Options{Binary: binary, DataDir: t.TempDir()})
	if err := node.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Stop(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	commands = regexp.MustCompile(`(localhost|127\.0\.0\.\d):\d+`).ReplaceAllString(commands, node.Address())
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", commands)
	cmd.Env = append(os.Environ(), "PATH="+path, "no_proxy=*")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

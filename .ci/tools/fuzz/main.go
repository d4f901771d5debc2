// Command fuzz runs each of the module's fuzz targets for a fixed time, one per CPU, and stops at the first failure.
//
// It exists because `go test -fuzz` accepts only one target in one package, and sometimes fails spuriously when its
// time is up: on a busy machine the coordinator may see the deadline before its workers do (https://go.dev/issue/75804,
// until Go 1.27). Only that error is logged and ignored. It cannot hide a real failure, which either names an input
// saved in the package's testdata/fuzz or has a different message.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "fuzz:", err)
		os.Exit(1)
	}
}

// A target is one fuzz function, and the folder of its package below the root.
type target struct{ dir, name string }

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("fuzz", flag.ContinueOnError)
	root := flags.String("root", ".", "folder of the module")
	command := flags.String("go", "go", "the go command")
	within := flags.String("time", "30s", "how long each target runs, or how often: 1000x")
	match := flags.String("match", "", "run only targets with names that match")
	if err := flags.Parse(args); err != nil {
		return err
	}
	wanted, err := regexp.Compile(*match)
	if err != nil {
		return fmt.Errorf("-match: %w", err)
	}
	all, err := targets(*root)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(t target) bool { return !wanted.MatchString(t.name) })
	if len(all) == 0 {
		return fmt.Errorf("no target below %s matches %q", *root, *match)
	}
	group, found := errgroup.WithContext(ctx)
	group.SetLimit(runtime.GOMAXPROCS(0))
	var printing sync.Mutex
	for _, t := range all {
		group.Go(func() error {
			if found.Err() != nil {
				return nil
			}
			cmd := exec.CommandContext(ctx, *command, slices.Concat(
				// Minimizing every input that reaches something new would take nearly all of so short a time.
				[]string{"test", "-run", "^$", "-fuzz", "^" + t.name + "$", "-fuzztime", *within, "-fuzzminimizetime", "100x", "-parallel", "1"}, flags.Args(), []string{"./" + t.dir},
			)...)
			cmd.Dir = *root
			var said bytes.Buffer
			err := fuzz(cmd, t.name, &said)
			printing.Lock()
			defer printing.Unlock()
			fmt.Fprintf(out, "== %s %s\n%s", t.dir, t.name, &said)
			if err != nil {
				return fmt.Errorf("%s %s: %w", t.dir, t.name, err)
			}
			return nil
		})
	}
	return group.Wait()
}

// fuzz runs one target to its end.
func fuzz(cmd *exec.Cmd, name string, said *bytes.Buffer) error {
	cmd.Stdout, cmd.Stderr = said, said
	err := cmd.Run()
	if exit := new(exec.ExitError); errors.As(err, &exit) && timeWasUp(said.String(), name) {
		fmt.Fprintln(said, "nothing was found: the time was up, which go test took for a failure (https://go.dev/issue/75804)")
		return nil
	}
	return err
}

// timeWasUp reports whether a target's only failure was its expired deadline.
func timeWasUp(said, name string) bool {
	_, report, failed := strings.Cut(said, "--- FAIL: "+name+" (")
	if !failed || strings.Contains(said, "Failing input written to") || strings.Contains(said, "failure while testing seed corpus entry") {
		return false
	}
	lines := strings.Split(report, "\n")
	return len(lines) > 2 && strings.TrimSpace(lines[1]) == context.DeadlineExceeded.Error() && lines[2] == "FAIL"
}

var fuzzFunction = regexp.MustCompile(`(?m)^func (Fuzz\w+)\(\w+ \*testing\.F\)`)

// targets are the fuzz functions of all packages, in order.
func targets(root string) (all []target, err error) {
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := entry.Name()
		isIgnored := strings.HasPrefix(name, ".") || slices.Contains([]string{"testdata", "bin", "node_modules"}, name)
		if entry.IsDir() && path != root && isIgnored {
			return filepath.SkipDir
		}
		if entry.IsDir() || !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		dir, err := filepath.Rel(root, filepath.Dir(path))
		for _, found := range fuzzFunction.FindAllStringSubmatch(string(text), -1) {
			all = append(all, target{filepath.ToSlash(dir), found[1]})
		}
		return err
	})
	return all, err
}

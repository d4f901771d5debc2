// Command fuzz runs each of the module's fuzz targets for a fixed time, one per CPU, and stops at the first failure.
//
// It exists because `go test -fuzz` accepts only one target in one package.
package main

import (
	"context"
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
			output, err := cmd.CombinedOutput()
			printing.Lock()
			defer printing.Unlock()
			fmt.Fprintf(out, "== %s %s\n%s", t.dir, t.name, output)
			if err != nil {
				return fmt.Errorf("%s %s: %w", t.dir, t.name, err)
			}
			return nil
		})
	}
	return group.Wait()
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

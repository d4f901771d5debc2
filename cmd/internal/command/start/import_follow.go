package start

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

// followPaths imports until the command is interrupted, and prints a line for each import that changed the graph.
func followPaths(ctx context.Context, c *cli.Call, paths []string, options importer.Options) error {
	if slices.Contains(paths, importer.Stdin) {
		return cli.Usagef("--follow needs files or directories, not standard input")
	}
	options.Problem = func(p importer.Problem) { printProblem(c, p) }
	options.Note = func(n importer.Note) { printNote(c, n) }
	options.Warning = func(p importer.Problem) { printImportWarning(c, p) }
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var unwritten error
	failing := false
	err := importer.Follow(ctx, c.Transfer, paths, options, func(s importer.Summary, err error) {
		isWorthPrinting := failing || options.DryRun || s.Created+s.Updated > 0
		switch {
		case err != nil && !failing:
			fmt.Fprintf(c.Stderr, "%s; retrying until the import succeeds\n", cli.Explain(err))
		case err == nil && isWorthPrinting:
			unwritten = c.Out.ShowValue(s, func() string { return followText(s, c.Now(), options.DryRun) })
			if unwritten != nil {
				stop()
			}
		}
		failing = err != nil
	})
	if err != nil {
		return err
	}
	return unwritten
}

func followText(s importer.Summary, now time.Time, dryRun bool) string {
	text := fmt.Sprintf("%s  %s: ", now.Format(time.RFC3339), plural.Count(s.Files, "file"))
	if dryRun {
		return text + fmt.Sprintf("%s read; nothing was sent (--dry-run)", plural.Count(s.Records(), "record"))
	}
	return text + fmt.Sprintf("%s created, %d completed", plural.Count(s.Created, "record"), s.Updated)
}

// interruptGrace is how long an import may take to stop by itself. It notices an interruption between items, so only a
// very large item takes longer.
const interruptGrace = 500 * time.Millisecond

// UntilInterrupted returns the result of work, or abandons it shortly after ctx has ended. The process then exits.
func UntilInterrupted(ctx context.Context, work func() error) error {
	result := make(chan error, 1)
	go func() { result <- work() }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-result:
		return err
	case <-time.After(interruptGrace):
		return fmt.Errorf("import: %w; run the import again to complete it", ctx.Err())
	}
}

// An interruptibleReader gives up a blocked read when its context ends. The caller must then not reuse the buffer.
type interruptibleReader struct {
	ctx context.Context
	in  io.Reader
}

func (r interruptibleReader) Read(p []byte) (int, error) {
	type result struct {
		n   int
		err error
	}
	done := make(chan result, 1)
	go func() {
		n, err := r.in.Read(p)
		done <- result{n, err}
	}()
	select {
	case got := <-done:
		return got.n, got.err
	case <-r.ctx.Done():
		return 0, r.ctx.Err()
	}
}

// Command jepsen injects faults into clusters, checks the client histories and archives the results.
//
// It contains only the command line: jepsen/internal/cell defines a test run, and jepsen/internal/check the checkers. Results go to
// standard output and everything else to standard error. The exit code is 0 if all checks pass, 1 if one fails or is
// inconclusive, and 2 for a usage error. It treats the server as a black box.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

const usage = `jepsen hurts clusters of real processes and judges what their clients were told.

  jepsen run [flags]           one cell: a cluster under all workloads while one fault is done again and again
  jepsen matrix [flags]        many cells, a fault each
  jepsen soak [flags]          one cluster under random faults that end no process, to see whether anything grows
  jepsen seeded [flags]        servers that are broken on purpose: each must be noticed, in three cells at most
  jepsen check [flags] FILE    ask every checker that a history concerns
  jepsen export-edn FILE       write a history as Jepsen and Elle read it

Flags of run, matrix, soak and seeded:
  -binary FILE         the server; else the one of MEMORY_GRAPH_BINARY, else one is built (not for seeded, which builds one for each bug)
  -dir FOLDER          where a cell that failed leaves its folder: history, verdicts, timeline, logs and data of the nodes
  -duration DURATION   how long a cluster is hurt, at least (35s; soak: 2m, then the next load works)
  -hold DURATION       how long a fault is in force at least (1s)
  -pace DURATION       the least time between two calls of a client; most workloads have two (5ms)
  -secure              run nodes and clients with TLS, an API key and encryption at rest
  -seed N              decides on the load (1)
  -workloads A,B       some of them only
  -ledger FOLDER       enter the cells there, and make RESULTS.md beside it anew
  -v                   tell what happens
Flags of run and matrix:
  -noise               build a server whose goroutines are taken off the processor anywhere and for long: what only a rare order of events shows comes soon
Flags of run:
  -fault NAME          a name or a kind, such as leader-killed or N1; none (the default); A+B for two at once; swarm for random ones, two at once where they can be
  -rounds N            how often it is done, at least (10)
  -nodes N             how many there are (3)
  -keep                leave the folder also when nothing was wrong
  -disks A,B,C         folders on a disk each, for the data of the nodes in turn; it is removed at the end, also with -keep
Flags of matrix:
  -for DURATION        no cell begins that would not end by then
  -faults A,B          names or kinds; all
  -seeds N             how many cells of each (1)
  -missing             only those that the ledger does not have yet of the same program; fails until all of them count
  -together N          so many at a time, which share the machine: for what is found, not for how fast anything is (1)
Flags of seeded:
  -bugs S1,S2          some of them only
Flags of soak:
  -every DURATION      how long it is from one pair of faults to the next, at least (15s)
  -for DURATION        how long it lasts at least (1h); 30m is the least that tells anything, and from there on it goes on until six loads have worked

Flags of check:
  -json                write the verdicts as JSON, one a line
  -pictures FOLDER     where pictures of what went wrong go; beside FILE by default
  -search DURATION     how long the order of one record's operations is sought (1m0s)

The exit code is 0 when all promises were kept, 1 when one was broken or could not be judged, 2 for a wrong command line.
`

var (
	// errUsage reports an invalid command line.
	errUsage = errors.New("see jepsen help")
	// errVerdict reports a history that did not pass; the verdicts say why.
	errVerdict = errors.New("the history did not pass")
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// run executes one command line and returns its exit code. Tests call it as main does.
func run(ctx context.Context, args []string, out, errs io.Writer) int {
	err := dispatch(ctx, args, out, errs)
	switch {
	case err == nil:
		return 0
	case errors.Is(err, errVerdict):
		return 1
	}
	_, _ = fmt.Fprintf(errs, "jepsen: %v\n", err)
	if errors.Is(err, errUsage) {
		return 2
	}
	return 1
}

func dispatch(ctx context.Context, args []string, out, errs io.Writer) error {
	if len(args) == 0 {
		return fmt.Errorf("no command: %w", errUsage)
	}
	switch args[0] {
	case "run":
		return runCell(ctx, args[1:], out, errs)
	case "matrix":
		return matrix(ctx, args[1:], out, errs)
	case "soak":
		return soak(ctx, args[1:], out, errs)
	case "seeded":
		return hunt(ctx, args[1:], out, errs)
	case "check":
		return checkFile(args[1:], out)
	case "export-edn":
		return exportEDN(args[1:], out)
	case "help", "-h", "-help", "--help":
		_, err := io.WriteString(out, usage)
		return err
	}
	return fmt.Errorf("no command %q: %w", args[0], errUsage)
}

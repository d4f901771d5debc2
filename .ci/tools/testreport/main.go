// Command testreport runs a `go test -json` command and prints what go test prints without -v: a line for each package,
// and the output of the tests that failed or did not finish.
//
// It also names the tests that were skipped for lack of the published data sets, and appends the duration of each test
// to a file. Both work for cached results too. It fails if the command fails.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 {
		log.Fatal("usage: testreport DURATIONS_FILE go test -json ...")
	}
	durations, err := os.OpenFile(os.Args[1], os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		log.Fatal(err)
	}
	err = runWithRetry(exec.Command(os.Args[2], os.Args[3:]...), newReport(os.Stdout, durations))
	if err := errors.Join(err, durations.Close()); err != nil {
		log.Fatalf("go test: %v", err)
	}
}

func run(cmd *exec.Cmd, r *report) error {
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	lines := bufio.NewReader(events)
	for {
		line, err := lines.ReadBytes('\n')
		r.add(line)
		if errors.Is(err, io.EOF) {
			return cmd.Wait()
		}
		if err != nil {
			return fmt.Errorf("read its output: %w", err)
		}
	}
}

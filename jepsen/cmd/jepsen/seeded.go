package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/cell"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/ledger"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/seeded"
)

// seedsPerBug is the number of cells within which a bug must be detected.
const seedsPerBug = 3

// hunt builds a server with each seeded bug, and checks that the harness detects the bug.
func hunt(ctx context.Context, args []string, out, errs io.Writer) error {
	o := newOptions("seeded")
	o.flags.StringVar(&o.selected, "bugs", "", "")
	o.cell.Binary = os.DevNull // each bug has a server of its own
	done, err := o.parse(ctx, args, errs)
	if err != nil {
		return err
	}
	if o.cell.Binary != os.DevNull {
		return errors.Join(fmt.Errorf("seeded: each bug is built into a server of its own, so there is no -binary: %w", errUsage), done())
	}
	bugs, err := bugsNamed(o.selected)
	if err != nil {
		return errors.Join(err, done())
	}
	did := ledger.Run{Commit: ledger.Commit(ctx), Form: o.flags.Name(), Began: time.Now().UTC().Truncate(time.Second)}
	missed := false
	for _, bug := range bugs {
		found, err := o.huntOne(ctx, bug, out)
		if err != nil {
			return errors.Join(err, done())
		}
		if found.Seeds == 0 {
			_, _ = fmt.Fprintf(errs, "jepsen: %s was not hunted: this machine cannot do its faults\n", bug.ID)
			continue
		}
		missed = missed || !found.Caught
		did.Seeded = append(did.Seeded, found)
		did.Ended = time.Now().UTC().Truncate(time.Second)
		if o.ledger == "" {
			continue
		}
		if err := errors.Join(ledger.Write(o.ledger, did), ledger.WritePage(o.ledger)); err != nil {
			return errors.Join(err, done())
		}
	}
	if missed {
		err = errVerdict
	}
	return errors.Join(err, done())
}

func bugsNamed(names string) ([]seeded.Bug, error) {
	all := slices.DeleteFunc(seeded.All(), func(b seeded.Bug) bool { return b.PrivacyCheck != "" })
	if names == "" {
		return all, nil
	}
	var chosen []seeded.Bug
	for name := range strings.SplitSeq(names, ",") {
		at := slices.IndexFunc(all, func(b seeded.Bug) bool { return b.ID == name })
		if at < 0 {
			return nil, fmt.Errorf("there is no bug %q: %w", name, errUsage)
		}
		chosen = append(chosen, all[at])
	}
	return chosen, nil
}

func (o *options) huntOne(ctx context.Context, bug seeded.Bug, out io.Writer) (found ledger.Seeded, err error) {
	dir, err := os.MkdirTemp(o.cell.Dir, bug.ID+"-")
	if err != nil {
		return found, fmt.Errorf("seeded: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if _, err := fmt.Fprintf(out, "%s: %s\n", bug.ID, bug.What); err != nil {
		return found, fmt.Errorf("seeded: %w", err)
	}
	config := o.cell
	config.Dir = dir
	config.Binary = filepath.Join(dir, "memory-graph")
	config.Hold = cmp.Or(config.Hold, bug.Hold)
	if err := seeded.Build(ctx, bug, config.Binary); err != nil {
		return found, err
	}
	s := &cell.Series{Out: out, Run: cell.Run}
	found, err = s.Hunt(ctx, func(yield func(cell.Config) bool) {
		for n := range seedsPerBug {
			config.Seed = o.cell.Seed + uint64(n)
			config.Fault = cell.Quiet()
			if len(bug.Faults) > 0 {
				chosen, err := faults.Named(bug.Faults[n%len(bug.Faults)])
				if err != nil {
					return
				}
				config.Fault = chosen[0]
			}
			if !yield(config) {
				return
			}
		}
	})
	found.Bug = bug.ID
	found.What = bug.What
	return found, err
}

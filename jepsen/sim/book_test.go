package sim

import (
	"errors"
	"math"
	"os"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/ledger"
)

// A book is the results ledger of a run, if one is configured.
type book struct {
	t   *testing.T
	dir string
	run ledger.Run
}

func openBook(t *testing.T) *book {
	t.Helper()
	b := &book{t: t, dir: os.Getenv(ledgerVariable), run: ledger.Run{Form: "sim", Began: time.Now().UTC().Truncate(time.Second)}}
	if b.dir == "" {
		return b
	}
	b.run.Commit = ledger.Commit(t.Context())
	var err error
	if b.run.Server, err = ledger.Program(os.Getenv(programVariable)); err != nil {
		t.Fatal(err)
	}
	return b
}

// unused returns a seed that has not been run with this program.
func (b *book) unused(from uint64) uint64 {
	if b.dir == "" {
		return from
	}
	known, err := ledger.Read(b.dir)
	if err != nil {
		b.t.Fatal(err)
	}
	return known.Unused(b.run.Server, from)
}

func (b *book) enter(first, seeds uint64, sum Report, busy time.Duration) {
	if b.dir == "" {
		return
	}
	b.run.Ended = time.Now().UTC().Truncate(time.Second)
	b.run.Simulated = &ledger.Simulated{
		First: first, Seeds: seeds, Hours: hours(sum.VirtualTime), Busy: hours(busy), Operations: sum.Operations(), Faults: sum.FaultCount(), Anomalies: len(sum.Anomalies),
	}
	if err := errors.Join(ledger.Write(b.dir, b.run), ledger.WritePage(b.dir)); err != nil {
		b.t.Fatal(err)
	}
}

func hours(d time.Duration) float64 { return math.Round(d.Hours()*100) / 100 }

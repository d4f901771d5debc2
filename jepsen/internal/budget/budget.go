// Package budget limits the time of a long suite to MEMORY_GRAPH_BUDGET, counted from the start of the process.
// Work that has begun is finished and verified. Without the variable nothing is limited.
package budget

import (
	"context"
	"os"
	"testing"
	"time"
)

const variable = "MEMORY_GRAPH_BUDGET"

var started = time.Now()

type deadlineKey struct{}

// Limited reports whether the suite has a budget.
func Limited() bool { return os.Getenv(variable) != "" }

// Context returns the test's context with the suite's budget, less a tenth in which to finish the work in progress.
func Context(t *testing.T) context.Context {
	t.Helper()
	if !Limited() {
		return t.Context()
	}
	total, err := time.ParseDuration(os.Getenv(variable))
	if err != nil || total <= 0 {
		t.Fatalf("%s is %q, want a positive duration such as 10m", variable, os.Getenv(variable))
	}
	return context.WithValue(t.Context(), deadlineKey{}, started.Add(total-total/10))
}

// Part returns a context with one of n equal parts of the remaining budget.
func Part(ctx context.Context, n int) context.Context {
	deadline, limited := ctx.Value(deadlineKey{}).(time.Time)
	if !limited {
		return ctx
	}
	return context.WithValue(ctx, deadlineKey{}, time.Now().Add(time.Until(deadline)/time.Duration(n)))
}

// Spent reports whether it is too late to begin more work.
func Spent(ctx context.Context) bool {
	deadline, limited := ctx.Value(deadlineKey{}).(time.Time)
	return limited && time.Now().After(deadline)
}

// SkipIfSpent skips and names a test for which the suite has no time left.
func SkipIfSpent(t *testing.T) {
	t.Helper()
	if Spent(Context(t)) {
		t.Skipf("budget: skipped %s", t.Name())
	}
}

// Report names the planned work that was not done. Without a budget, that fails the test.
func Report(t *testing.T, done, planned int, what string) {
	t.Helper()
	switch {
	case done >= planned:
	case Limited():
		t.Logf("budget: skipped %d of %d %s", planned-done, planned, what)
	default:
		t.Errorf("only %d of %d %s were done", done, planned, what)
	}
}

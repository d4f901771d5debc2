package admission

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

func TestHeavyWorkTakesTurnsWithinHalfOfTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(Config{RequestBudget: 200})
		started := make(chan graph.Tenant, 4)
		for _, tenant := range []graph.Tenant{1, 1, 1, 2} {
			go func() {
				release, err := c.HeavyWork().Reserve(t.Context(), tenant, 60)
				if err != nil {
					t.Error(err)
					return
				}
				defer release()
				started <- tenant
				time.Sleep(time.Hour)
				if got := c.Usage().Bytes; got != 60 {
					t.Errorf("%d bytes are reserved, want 60", got)
				}
			}()
			synctest.Wait()
		}
		if _, err := c.HeavyWork().Reserve(t.Context(), 3, 101); !errors.Is(err, errExceedsBudget) {
			t.Errorf("work that never fits: got %v", err)
		}
		hurried, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.HeavyWork().Reserve(hurried, 3, 60); !errors.Is(err, ErrQueueFull) {
			t.Errorf("work that cannot wait: got %v", err)
		}
		time.Sleep(5 * time.Hour)
		if got := []graph.Tenant{<-started, <-started, <-started, <-started}; slices.Index(got, 2) > 2 {
			t.Errorf("tenants started in the order %v; the second waited for all work of the first", got)
		}
		if got := c.Usage().Bytes; got != 0 {
			t.Errorf("%d bytes stay reserved", got)
		}
	})
}

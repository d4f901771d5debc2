package hostile

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
)

// Vitals are a server's resource usage, from its own metrics.
type Vitals struct {
	// Goroutines is a count. Heap is the allocated memory, and Resident the resident set size, in bytes.
	Goroutines, Heap, Resident float64
	// Connections and Streams that are open.
	Connections, Streams float64
}

// ReadVitals reads them from the metrics port.
func ReadVitals(ctx context.Context, address string) (v Vitals, err error) {
	_, text, err := receive.Page(ctx, address, "/metrics")
	if err != nil {
		return v, fmt.Errorf("metrics of %s: %w", address, err)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	if err != nil {
		return v, fmt.Errorf("metrics of %s: %w", address, err)
	}
	for name, into := range map[string]*float64{
		"go_goroutines": &v.Goroutines, "go_memstats_heap_alloc_bytes": &v.Heap, "process_resident_memory_bytes": &v.Resident,
		"memory_graph_grpc_active_connections": &v.Connections, "memory_graph_grpc_active_streams": &v.Streams,
	} {
		family := families[name]
		if len(family.GetMetric()) != 1 {
			return v, fmt.Errorf("metrics of %s: no %s", address, name)
		}
		*into = family.Metric[0].GetGauge().GetValue()
	}
	return v, nil
}

// The growth that is allowed after a storm, for warm pools and caches, and for garbage that is not yet collected.
const (
	spareGoroutines = 20
	spareHeap       = 64 << 20
	lookEvery       = 200 * time.Millisecond
)

// AwaitCalm waits until a server has released its resources. If ctx ends first, the error says what it still holds.
func AwaitCalm(ctx context.Context, address string, before Vitals) (Vitals, error) {
	ticker := time.NewTicker(lookEvery)
	defer ticker.Stop()
	for {
		now, err := ReadVitals(ctx, address)
		if err != nil {
			return now, err
		}
		calm := now.Goroutines <= before.Goroutines+spareGoroutines && now.Heap <= before.Heap+spareHeap &&
			now.Connections <= before.Connections && now.Streams <= before.Streams
		if calm {
			return now, nil
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return now, errors.Join(fmt.Errorf("before %+v, now %+v", before, now), ctx.Err())
		}
	}
}

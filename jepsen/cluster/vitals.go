package cluster

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Vitals are the resource usage that a node's process reports.
type Vitals struct {
	Goroutines int
	// Descriptors counts open files, except the store's tables, whose number grows with the data.
	Descriptors int
	// Resident is memory in bytes.
	Resident int64
}

// Vitals reads a node's resource usage from its metrics port.
func (c *Cluster) Vitals(ctx context.Context, node *Node) (v Vitals, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	answer, err := c.get(ctx, node, "/metrics")
	if err != nil {
		return v, fmt.Errorf("vitals of %s: %w", node.Name(), err)
	}
	defer func() { _ = answer.Body.Close() }()
	figures := map[string]float64{"go_goroutines": -1, "process_open_fds": -1, "process_resident_memory_bytes": -1}
	lines := bufio.NewScanner(answer.Body)
	for lines.Scan() {
		name, value, _ := strings.Cut(lines.Text(), " ")
		if _, wanted := figures[name]; !wanted {
			continue
		}
		if figures[name], err = strconv.ParseFloat(value, 64); err != nil {
			return v, fmt.Errorf("vitals of %s: %s: %w", node.Name(), name, err)
		}
	}
	for name, figure := range figures {
		if figure < 0 {
			return v, fmt.Errorf("vitals of %s: its metrics have no %s: %w", node.Name(), name, cmp.Or(lines.Err(), errNone))
		}
	}
	return Vitals{int(figures["go_goroutines"]), int(figures["process_open_fds"]) - tables(node.PID()), int64(figures["process_resident_memory_bytes"])}, nil
}

// tables counts the tables that a process has open. It returns 0 if the system does not expose that.
func tables(pid int) (open int) {
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, link := range links {
		if file, err := os.Readlink(link); err == nil && strings.HasSuffix(file, ".sst") {
			open++
		}
	}
	return open
}

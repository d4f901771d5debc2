package conformance

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/budget"
)

// Run runs the cases against a target, concurrently except for those with NeedsLog. A case fails if it declares a call
// that it does not make.
func Run(t *testing.T, target Target) {
	for _, c := range Cases() {
		if c.Durable && target.InMemory {
			continue
		}
		t.Run(c.Name, func(t *testing.T) {
			if reason := target.Except[c.Name]; reason != "" {
				t.Skip(reason)
			}
			if !c.NeedsLog {
				t.Parallel()
			}
			budget.SkipIfSpent(t)
			calls := newCallLog()
			c.Run(t, newEnv(t, target.of(c), calls))
			if missing := calls.missing(c.Calls); len(missing) > 0 && !t.Failed() {
				t.Errorf("the case declares calls that it does not make: %v", missing)
			}
		})
	}
}

// of returns the target adapted to one case.
func (target Target) of(c Case) Target {
	if c.OneNode && target.Through == Random {
		target.Through = Leader
	}
	return target
}

// Start runs a server for the whole suite and stops it with the test.
func Start(t *testing.T, binary string, inMemory bool) Target {
	t.Helper()
	target := Target{Binary: binary, InMemory: inMemory}
	target.Addresses, target.MetricsAddresses = newProcess(t, target, nil).Start(t, target)
	return target
}

// Uncovered lists the calls that a running server offers and no case covers, by asking the server itself.
func Uncovered(t *testing.T, target Target) []string {
	t.Helper()
	covered := make(map[string]bool)
	for _, c := range Cases() {
		for _, call := range c.Calls {
			covered[call] = true
		}
	}
	var missing []string
	for _, call := range offered(t, target) {
		if !covered[call] {
			missing = append(missing, call)
		}
	}
	return missing
}

// Invented lists the calls that cases cover and no server offers.
func Invented(t *testing.T, target Target) []string {
	t.Helper()
	calls := offered(t, target)
	invented := make(map[string]bool)
	for _, c := range Cases() {
		for _, call := range c.Calls {
			if !slices.Contains(calls, call) {
				invented[call] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(invented))
}

// offered are the full names of all methods of all services that server reflection lists.
func offered(t *testing.T, target Target) []string {
	t.Helper()
	r := newEnv(t, target, newCallLog()).reflect(t, reflection)
	var calls []string
	for _, name := range r.services() {
		found := methodsOf(t, name, r.fileOf(name).GetFileDescriptorResponse().GetFileDescriptorProto())
		if len(found) == 0 {
			t.Errorf("reflection lists %s and shows no method of it", name)
		}
		calls = append(calls, found...)
	}
	return calls
}

func methodsOf(t *testing.T, service string, files [][]byte) []string {
	t.Helper()
	var calls []string
	for _, raw := range files {
		var file descriptorpb.FileDescriptorProto
		if err := proto.Unmarshal(raw, &file); err != nil {
			t.Fatalf("descriptor of %s: %v", service, err)
		}
		for _, s := range file.GetService() {
			if strings.Trim(file.GetPackage()+"."+s.GetName(), ".") != service {
				continue
			}
			for _, m := range s.GetMethod() {
				calls = append(calls, fmt.Sprintf("/%s/%s", service, m.GetName()))
			}
		}
	}
	return calls
}

package proto_test

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	_ "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	_ "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// protoPrefix begins the name of every proto package of this repository: public, log and peer.
const protoPrefix = "llm.memory.graph."

var writeReleased = flag.String("write-released", "", "write the baseline to this file (used by make compat-baselines)")

// TestReleasedDeclarationsAreUnchanged covers everything that the last release declared, whereas contract_test.go covers
// only the published contract, which is a subset of the public package.
func TestReleasedDeclarationsAreUnchanged(t *testing.T) {
	all := map[protoreflect.FullName]protoreflect.Descriptor{}
	for file := range protoregistry.GlobalFiles.RangeFiles {
		if strings.HasPrefix(string(file.Package()), protoPrefix) {
			maps.Copy(all, index(file))
		}
	}
	if *writeReleased != "" {
		if err := os.WriteFile(*writeReleased, []byte(describe(all)), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	released, err := os.ReadFile("testdata/released.txt")
	if err != nil || len(released) == 0 {
		t.Fatalf("read the baseline: %d bytes, %v", len(released), err)
	}
	for _, change := range changedSince(string(released), describe(all)) {
		t.Error(change)
	}
}

func TestReleasedGuardReportsChanges(t *testing.T) {
	original := graphpb.File_llm_memory_graph_v1_memory_graph_proto
	changes := func(mutate func(*descriptorpb.FileDescriptorProto)) []string {
		file := protodesc.ToFileDescriptorProto(original)
		mutate(file)
		return changedSince(describe(index(original)), describe(index(build(t, file))))
	}
	for _, c := range mutations {
		// What the published contract refuses as an addition is compatible with a release.
		addition := strings.Contains(c.want, ": added")
		if got := changes(c.mutate); (len(got) == 0) != addition {
			t.Errorf("%s: got %q, want a report: %v", c.name, got, !addition)
		}
	}
}

// describe writes one line per declaration: its name and those of its traits that are set.
func describe(all map[protoreflect.FullName]protoreflect.Descriptor) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(all)) {
		b.WriteString(string(name))
		for _, t := range traits(all[name]) {
			if value := fmt.Sprint(t.value); value != "false" && value != "none" {
				fmt.Fprintf(&b, " %s=%s", strings.ReplaceAll(strings.TrimSuffix(t.name, " is"), " ", "_"), value)
			}
		}
		b.WriteString("\n")
	}
	return strings.ReplaceAll(b.String(), protoPrefix, "")
}

// changedSince reports each released declaration that is missing or different now.
func changedSince(released, now string) (changes []string) {
	current := map[string]string{}
	for line := range strings.Lines(now) {
		name, description, _ := strings.Cut(strings.TrimSpace(line), " ")
		current[name] = description
	}
	for line := range strings.Lines(released) {
		name, want, _ := strings.Cut(strings.TrimSpace(line), " ")
		if got, ok := current[name]; !ok {
			changes = append(changes, fmt.Sprintf("%s was released and is now missing", name))
		} else if got != want {
			changes = append(changes, fmt.Sprintf("%s is %q, released as %q", name, got, want))
		}
	}
	return changes
}

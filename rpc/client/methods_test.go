package client

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// TestEveryCallHasAKind: a call that is added to the contract and forgotten here would neither be repeated nor get a key.
func TestEveryCallHasAKind(t *testing.T) {
	for _, file := range []protoreflect.FileDescriptor{pb.File_llm_memory_graph_v1_memory_graph_proto, pb.File_llm_memory_graph_v1_transfer_proto} {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				k := kindOf("/" + string(service.FullName()) + "/" + string(m.Name()))
				switch streams := m.IsStreamingServer(); {
				case m.IsStreamingClient() && k != other,
					!m.IsStreamingClient() && k == other,
					streams != (k == feeds || k == readStreams) && k != other:
					t.Errorf("%s is of kind %d", m.FullName(), k)
				}
			}
		}
	}
	for name, want := range map[string]kind{
		"/llm.memory.graph.v1.ClusterService/Status": reads, "/llm.memory.graph.v1.ClusterService/Remove": other,
		"/llm.memory.graph.v1.BackupService/Create": readStreams, "/grpc.health.v1.Health/Check": reads, "/grpc.health.v1.Health/Watch": other,
		"/llm.memory.graph.v1.MemoryGraphService/StreamEvents": feeds, "/llm.memory.graph.v1.MemoryGraphService/SubscribeToSession": feeds,
		"/llm.memory.graph.v1.EncryptionService/Status": reads, "/llm.memory.graph.v1.UsageService/UpdatePrices": other,
		"nonsense": other, "/x.Y/GetNode": other,
	} {
		if got := kindOf(name); got != want {
			t.Errorf("%s is of kind %d, want %d", name, got, want)
		}
	}
}

// TestRetryListsAreCurrent compares the generated lists of the three clients with the OpenAPI document, which
// `make check-gen` compares with proto/methods.txt.
func TestRetryListsAreCurrent(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	var document struct {
		Paths map[string]map[string]struct {
			Method string `json:"x-grpc-method"`
			Class  string `json:"x-retry"`
		}
	}
	if err := json.Unmarshal([]byte(read("../../proto/openapi/openapi.json")), &document); err != nil {
		t.Fatal(err)
	}
	classes := map[kind]string{other: "unsafe", writes: "keyed", reads: "read", feeds: "read", readStreams: "read"}
	routes := map[string][]string{}
	for path, operations := range document.Paths {
		for verb, op := range operations {
			want := op.Class
			if op.Class == "upsert" { // only the HTTP clients repeat it, and list it with the keyed writes
				want, op.Class = "unsafe", "keyed"
			}
			if got := classes[kindOf(op.Method)]; got != want {
				t.Errorf("kinds.go: %s is %s, want %s; run make gen", op.Method, got, want)
			}
			if verb != "get" {
				routes[op.Class] = append(routes[op.Class], strings.ToUpper(verb)+" "+path)
			}
		}
	}
	for _, name := range []string{"python/src/memory_graph/_routes.py", "typescript/src/routes.ts"} {
		reads, keyed, _ := strings.Cut(read(name), "]")
		for class, list := range map[string]string{"read": reads, "keyed": keyed} {
			got := regexp.MustCompile(`[A-Z]+ /[^"]+`).FindAllString(list, -1)
			if diff := cmp.Diff(slices.Sorted(slices.Values(routes[class])), got); diff != "" {
				t.Errorf("%s: the %s routes are stale; run make gen (-want +got):\n%s", name, class, diff)
			}
		}
	}
}

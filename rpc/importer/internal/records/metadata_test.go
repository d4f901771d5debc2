package records

import (
	"fmt"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

func TestMetadataKeepsItsLimits(t *testing.T) {
	f := jsonvalue.Fields{"long": []byte(`"` + strings.Repeat("é", MaxValueBytes) + `"`),
		strings.Repeat("k", 300): []byte("1"), "null": []byte("null")}
	for i := range 100 {
		f[fmt.Sprintf("k%03d", i)] = []byte(fmt.Sprintf("%q", strings.Repeat("v", i*8)))
	}
	m := map[string]string{"k001": "mine"}
	AddMetadata(m, Flatten(f))
	size := 0
	for k, v := range m {
		size += len(k) + len(v)
	}
	if len(m) > graph.MaxMetadataEntries || size > graph.MaxMetadataBytes || m["k001"] != "mine" {
		t.Errorf("%d entries, %d bytes, k001 %q", len(m), size, m["k001"])
	}
	if m[truncatedKey] != "0 cut, 40 left out" {
		t.Errorf("note %q", m[truncatedKey])
	}
	m = map[string]string{}
	AddMetadata(m, Flatten(jsonvalue.Fields{"long": f["long"]}))
	if len(m["long"]) != MaxValueBytes || m[truncatedKey] != "1 cut, 0 left out" {
		t.Errorf("%d bytes, note %q", len(m["long"]), m[truncatedKey])
	}
}

package fleet

import (
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
)

// toyFile is a toy that was read from a directory.
type toyFile struct{ toy }

func (p toyFile) Packed() []byte { return toyModule(p.name, p.version) }

func TestTheEnabledVersionSurvivesTheReplacementOfItsFile(t *testing.T) {
	file := func(version string) plugin.Source {
		return toyFile{toy{"guard", version, digestOf(toyModule("guard", version))}}
	}
	w := &town{t: t}
	start := func(source plugin.Source, shelf *Shelf) *site {
		return w.join(true, func(c *Config) {
			c.Read = func(string) ([]plugin.Source, error) { return []plugin.Source{source}, nil }
			if shelf != nil {
				c.Shelf = shelf
			}
		})
	}
	enabled, replacement := file("1.0.0"), file("2.0.0")
	first := start(enabled, nil)
	if p, err := first.Enable(t.Context(), &pb.EnablePluginRequest{Name: "guard"}); err != nil || p.Installed {
		t.Fatalf("got %v, %v", p, err)
	}
	restarted := start(replacement, first.config.Shelf)
	restarted.awaits("guard", plugin.Enabled, enabled.Digest())
	if _, err := restarted.Enable(t.Context(), &pb.EnablePluginRequest{Name: "guard", Force: true}); err != nil {
		t.Fatal(err)
	}
	restarted.awaits("guard", plugin.Enabled, replacement.Digest())
}

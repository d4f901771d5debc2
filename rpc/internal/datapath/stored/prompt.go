package stored

import (
	"strconv"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// PromptVersionKey returns the lookup key of a version of a prompt.
func PromptVersionKey(name, version string) []byte { return PlainKey("prompt version", name, version) }

// PromptVersion returns the template that is a version of a prompt, if there is one. If an import has brought a second,
// the first counts: a version never changes.
func PromptVersion(v View, name, version string) (oldest Node, err error) {
	for n, err := range Lookup(v, PromptVersionKey(name, version)) {
		if err != nil {
			return Node{}, err
		}
		if n.GetTemplate() != nil && n.GetRecording().GetPromptVersion() != nil {
			oldest = n
		}
	}
	return oldest, nil
}

// TemplateVersion returns the version of a template as reports name it: the number if it belongs to a prompt.
func TemplateVersion(n *pb.Node) string {
	if v := n.GetRecording().GetPromptVersion(); v != nil {
		return strconv.Itoa(int(v.Number))
	}
	return n.GetTemplate().GetVersion()
}

package stored

import (
	"cmp"
	"regexp"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// PromptVersionKey returns the lookup key of a version of a prompt.
func PromptVersionKey(name, version string) []byte { return PlainKey("prompt version", name, version) }

// PromptVersion returns the template that is a version of a prompt, if there is one. If an import has brought a second,
// the first counts: a version never changes.
func PromptVersion(v graph.View, name, version string) (oldest Node, err error) {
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

// VersionMetadata holds the version that a call declared for its template, unless that is MAJOR.MINOR.PATCH.
const VersionMetadata = "version"

const defaultVersion = "1.0.0"

var shortVersion = regexp.MustCompile(`^[vV]?0*(\d{1,9})(?:\.0*(\d{1,9}))?(?:\.0*(\d{1,9}))?$`)

// SemanticVersion returns a version such as "2" or "v2.1" as MAJOR.MINOR.PATCH, and 1.0.0 for any other text.
func SemanticVersion(declared string) string {
	parts := shortVersion.FindStringSubmatch(declared)
	if parts == nil {
		return defaultVersion
	}
	return parts[1] + "." + cmp.Or(parts[2], "0") + "." + cmp.Or(parts[3], "0")
}

// TemplateVersion returns the version of a template as reports name it: the number if it belongs to a prompt, and
// the declared version if a call created it.
func TemplateVersion(n *pb.Node) string {
	if v := n.GetRecording().GetPromptVersion(); v != nil {
		return strconv.Itoa(int(v.Number))
	}
	version := n.GetTemplate().GetVersion()
	declared := n.GetTemplate().GetMetadata()[VersionMetadata]
	// Releases up to 0.3.0 stored the default for every such version. Any other value comes from an update.
	declaredByCall := declared != "" && len(n.GetRecording().GetKeys()) > 0
	if declaredByCall && (version == defaultVersion || version == SemanticVersion(declared)) {
		return declared
	}
	return version
}

package console

import (
	"encoding/json"
	"fmt"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// promptText returns what a version of a prompt consists of, in lines that can be read and compared.
func promptText(p *pb.Prompt) string {
	var sections []string
	if len(p.GetMessages()) == 0 {
		sections = append(sections, p.GetText())
	}
	for _, m := range p.GetMessages() {
		fields := m.AsMap()
		content, isText := fields["content"].(string)
		switch {
		case fields["type"] == "placeholder":
			sections = append(sections, fmt.Sprintf("[placeholder %v]", fields["name"]))
		case isText && len(fields) == 2:
			sections = append(sections, fmt.Sprintf("[%v]\n%s", fields["role"], content))
		default:
			sections = append(sections, fmt.Sprintf("[%v]\n%s", fields["role"], indentedValue(fields)))
		}
	}
	if config := p.GetConfigJson(); config != "" && config != "{}" {
		sections = append(sections, "[config]\n"+indentedValue(json.RawMessage(config)))
	}
	return strings.Join(sections, "\n\n")
}

func indentedValue(value any) string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	_ = encoder.Encode(value) // it was decoded from JSON
	return strings.TrimSpace(text.String())
}

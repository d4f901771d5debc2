package prices

import (
	"regexp"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func normalModel(name string) string { return strings.ToLower(strings.TrimSpace(name)) }

var (
	// releaseSuffix matches what providers append to a model's name for one release of it: -2024-08-06, -20241022,
	// @20240620, -20240620-v1:0, -08-2024, -05-20, -0613, -002 and -latest.
	releaseSuffix = regexp.MustCompile(`[-@](20\d\d-\d\d-\d\d|20\d{6}(-v\d+(:\d+)?)?|\d\d-20\d\d|\d\d-\d\d|[012]\d{3}|0\d\d|latest)$`)

	// bedrockName matches a model id of Bedrock. Its groups are the id without its region, and the maker's name of the model.
	bedrockName = regexp.MustCompile(
		`^(?:[a-z-]+\.)?((?:ai21|amazon|anthropic|cohere|deepseek|google|meta|mistral|openai|qwen|writer|xai)\.(.+?)(?:-v\d+(?::\w+)*|-\d+:\d+)?)$`)

	// hostSuffix matches what Vertex AI appends (@default, -v2@20241022), the context size of Claude Code ([1m]), and
	// the API that a framework calls (:responses). Other tags, such as :free, change the price.
	hostSuffix = regexp.MustCompile(`((-v\d+)?@\w+|\[\w+\]|:(chat|completions|responses))$`)
)

// A priceTable finds the prices of models by their normalized names.
type priceTable map[string]*pb.ModelPrice

func newPriceTable(prices []*pb.ModelPrice) priceTable {
	table := make(priceTable, len(prices))
	for _, p := range prices {
		table[p.Model] = p
	}
	return table
}

// find returns the price of a model, or nil. It never matches another prefix: gpt-4o-mini is not gpt-4o.
func (t priceTable) find(model string) *pb.ModelPrice {
	for _, name := range modelNames(model) {
		if p := t[name]; p != nil {
			return p
		}
		if p := t[releaseSuffix.ReplaceAllString(name, "")]; p != nil {
			return p
		}
	}
	return nil
}

// modelNames returns the names of a model from the most specific on: as it was stated, without each provider prefix,
// and as its maker spells it.
func modelNames(model string) (names []string) {
	last := ""
	for name := normalModel(model); name != ""; _, name, _ = strings.Cut(name, "/") {
		names, last = append(names, name), name
	}
	if m := bedrockName.FindStringSubmatch(last); m != nil {
		names, last = append(names, m[1]), m[2]
	}
	last = hostSuffix.ReplaceAllString(last, "")
	names = append(names, last)
	if rest, ok := strings.CutPrefix(last, "gpt-35-"); ok { // Azure
		names = append(names, "gpt-3.5-"+rest)
	}
	if strings.HasPrefix(last, "claude-") { // gateways write claude-sonnet-4.5
		names = append(names, strings.ReplaceAll(last, ".", "-"))
	}
	return names
}

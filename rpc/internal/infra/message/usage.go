package message

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Usage counts the tokens of a call. Its JSON is part of a stored digest: never add a field.
type Usage struct {
	// Prompt is all input, including Cached and CacheCreation. Completion is all output, including Reasoning.
	Prompt, Completion int64
	// Cached was read from the provider's prompt cache, and CacheCreation written to it.
	Cached, CacheCreation int64
	Reasoning             int64
}

// MaxTokens bounds each count, so that sums cannot overflow.
const MaxTokens = 1 << 48

// HourWritesMetadata is the metadata in which an imported response has [Counts.HourWrites].
const HourWritesMetadata = "usage.cache_creation.ephemeral_1h_input_tokens"

// Counts holds all the counts of a usage object.
type Counts struct {
	// Usage is nil if the object has no known count other than a total.
	Usage *Usage
	// Input and Output are the counts as stated, and Total the stated total or 0.
	Input, Output, Total int64
	// Unbalanced: no reading of the counts adds up to Total.
	Unbalanced bool
	// Unknown names the members that count tokens and fit nowhere.
	Unknown []string
	// Tier is the service tier that the object names.
	Tier string
	// HourWrites is the share of the cache writes that has the long lifetime: one hour at Anthropic, and 12 at OpenAI.
	HourWrites int64
	// NoLongWrites: the object counts 0 writes of 12 hours, whatever the request asked for.
	NoLongWrites bool
	// Steps is nil if the object lists none. Usage never includes them, because identities are computed from it.
	Steps *Steps
	// WebSearches is nil if the object does not count them.
	WebSearches *int64
	// ToolInput is the share of the input that Gemini's own tools supplied.
	ToolInput int64
	// Media is nil if the object does not tell audio and images from text.
	Media *pb.MediaUsage
}

// CountThinking counts as reasoning the part of the total that no other count explains. Gemini bills its thinking as
// output, and its OpenAI-compatible endpoint reports it only in the total.
func (c *Counts) CountThinking() {
	u := c.Usage
	if !c.Unbalanced || u == nil || len(c.Unknown) > 0 {
		return
	}
	if surplus := c.Total - u.Prompt - u.Completion; surplus > 0 && u.Prompt > 0 && u.Reasoning == 0 {
		u.Completion += surplus
		u.Reasoning = surplus
		c.Unbalanced = false
	}
}

// IsGemini reports whether a model is one of Gemini's, with or without the name of a provider.
func IsGemini(model string) bool { return strings.Contains(strings.ToLower(model), "gemini") }

// StatedCost returns the cost in a usage object, or nil. LangChain states a total_cost of 0 for an answer from its cache.
func StatedCost(usage map[string]any) *float64 {
	o := object(usage)
	for _, v := range []any{o["cost"], o["total_cost"], o.object("cost")["total_cost"]} {
		if cost, ok := number(v); ok && cost >= 0 && cost <= MaxTokens {
			return new(cost)
		}
	}
	return nil
}

// Problem describes the counts that Usage does not account for, or is empty.
func (c Counts) Problem() string {
	var problems []string
	if len(c.Unknown) > 0 {
		problems = append(problems, fmt.Sprintf("the token counts %.60q are unknown", c.Unknown[:min(len(c.Unknown), 3)]))
	}
	if u := cmp.Or(c.Usage, &Usage{}); c.Unbalanced {
		problems = append(problems, fmt.Sprintf("%d input and %d output tokens do not add up to the stated total of %d",
			u.Prompt, u.Completion, c.Total))
	}
	if problem := c.Steps.Problem(); problem != "" {
		problems = append(problems, problem)
	}
	return strings.Join(problems, "; ")
}

// A field is what a member of a usage object counts. Those before inputField are details of the input or the output.
type field int

const (
	reasoningField field = iota
	cacheReadField
	cacheWriteField
	audioField
	// extraField is any other input or output that is counted apart, and tierField all that ran in a service tier.
	extraField
	tierField
	inputField
	outputField
	totalField
	// shareField is a part of another count that is not kept.
	shareField
)

// A meaning is a row of [usageFields]. rank is the position of the name in its row: the first that an object has is used.
type meaning struct {
	field  field
	beside bool
	rank   int
}

// usageFields maps the names of providers and libraries, in snake case, to what they count. A detail is either included
// in the input or output count, or beside it. A dot separates a member of a member.
var usageFields = func() map[string]meaning {
	all := map[string]meaning{}
	for m, names := range map[meaning]string{
		{field: inputField}: `prompt_tokens input_tokens prompt_token_count input prompt_eval_count tokens_in tokens_input
			tokens_prompt prompt total_input_tokens input_token_count input_tokens.total tokens.input_tokens
			billed_units.input_tokens`,
		{field: outputField}: `completion_tokens output_tokens candidates_token_count output eval_count tokens_out
			tokens_output tokens_completion completion total_output_tokens output_token_count response_token_count
			output_tokens.total tokens.output_tokens billed_units.output_tokens`,
		{field: totalField}: `total_tokens total_token_count total`,
		{field: cacheReadField}: `cached_tokens cached_content_token_count cached_input_tokens prompt_cache_hit_tokens
			cached input_tokens_cache_read cache_read_tokens cache_read.input_tokens cached_prompt_tokens
			cached_prompt_text_tokens total_cached_tokens num_cached_tokens input_tokens.cache_read`,
		{field: cacheReadField, beside: true}: `cache_read_input_tokens input_cached_tokens input_cache_read cache_read
			cache_read_input_token_count cache.read`,
		{field: cacheWriteField}: `cache_creation_tokens input_tokens_cache_write cache_write_tokens cache_creation
			cache_creation.input_tokens cache_write.input_tokens input_tokens.cache_write`,
		{field: cacheWriteField, beside: true}: `cache_creation_input_tokens cache_write_input_tokens input_cache_creation
			input_cache_write input_cache_write_tokens cache_write cache_write_input_token_count cache.write`,
		{field: reasoningField}: `reasoning_tokens reasoning_output_tokens reasoning reasoning.output_tokens
			thinking_tokens output_tokens.reasoning`,
		{field: reasoningField, beside: true}: `thoughts_token_count output_reasoning_tokens output_reasoning thoughts
			thoughts_tokens total_thought_tokens`,
		{field: audioField}: `audio audio_tokens input_audio input_audio_tokens output_audio output_audio_tokens
			audio.input_tokens audio.output_tokens`,
		{field: extraField, beside: true}: `tool_use_prompt_token_count tool total_tool_use_tokens`,
		{field: shareField}: `prompt_cache_miss_tokens accepted_prediction_tokens rejected_prediction_tokens text_tokens
			image_tokens initial_input_tokens cache_creation_input_tokens_above_1hr`,
	} {
		for i, name := range strings.Fields(names) {
			m.rank = i
			all[name] = m
		}
	}
	return all
}()

// A detail is a count that the input and output counts may or may not include.
type detail struct {
	input, output int64
	beside        bool
}

// A tally collects the members of a usage object.
type tally struct {
	Counts
	// included: the input and output counts include their details, whatever those are named.
	included bool
	// subtracted: the object is Langfuse's, which subtracts each input_* and output_* from `input` and `output`.
	subtracted bool
	// tierNamed: some members are named after a service tier.
	tierNamed bool
	details   [inputField]detail
	ranks     map[field]int
	// byLifetime is the cache writes that are counted for each lifetime of the cache.
	byLifetime detail
	// media has the tokens by modality and side, such as "audio input".
	media map[string]int64
	err   *Error
}

// ParseUsage returns the usage that [ReadUsage] finds in a provider's object.
func ParseUsage(usage map[string]any) (*Usage, error) {
	c, err := ReadUsage(usage, false)
	return c.Usage, err
}

// ReadUsage normalizes the token counts of any provider or library. The error is an [*Error].
//
// Anthropic and Bedrock report cached input beside the input count, Gemini reports thoughts beside the output count,
// and Langfuse does both. The name of a member says which it is, unless included is set, as for the attributes of a
// tracing convention. The stated total overrides both.
func ReadUsage(usage map[string]any, included bool) (Counts, error) {
	c, err := readUsage(usage, included)
	return c, err.orNil()
}

func readUsage(o object, included bool) (Counts, *Error) {
	if len(o) == 0 {
		return Counts{}, nil
	}
	t := &tally{included: included, subtracted: o["input"] != nil, ranks: map[field]int{}}
	t.Tier = o.text("service_tier", "serviceTier")
	if tier, ok := strings.CutPrefix(o.text("trafficType", "traffic_type"), "ON_DEMAND_"); ok { // Vertex AI
		t.Tier = tier
	}
	if o.text("trafficType", "traffic_type") == "ON_DEMAND" {
		t.Tier = cmp.Or(t.Tier, "standard")
	}
	if o.text("speed") == FastTier {
		t.Tier = FastTier
	}
	for _, written := range o.objects("cacheDetails") { // Bedrock
		t.add("ephemeral_"+written.text("ttl"), written["inputTokens"])
	}
	for _, tool := range o.objects("grounding_tool_count") { // Gemini's Interactions API
		if tool.text("type") == "google_search" {
			t.add(searchCounts[0], tool["count"])
		}
	}
	t.addMembers(o, "", 0)
	if t.err != nil {
		return Counts{}, t.err
	}
	t.addModalities(o)
	t.Media = t.mediaUsage()
	if write := &t.details[cacheWriteField]; write.input == 0 {
		*write = t.byLifetime
	}
	if o["prompt_tokens"] != nil { // proxies such as LiteLLM repeat Anthropic's members beside a count that includes them
		t.details[cacheReadField].beside, t.details[cacheWriteField].beside = false, false
	}
	t.balance(o.value("input_tokens_cache_read", "input_tokens_cache_write") != nil)
	if o["prompt_tokens"] != nil && o["completion_tokens"] != nil { // in other forms, a surplus may be cached input
		t.CountThinking()
	}
	steps, _ := asList(o["iterations"])
	t.addSteps(steps)
	return t.Counts, nil
}

const maxUsageDepth = 2

func (t *tally) addMembers(o object, prefix string, depth int) {
	for _, key := range slices.Sorted(maps.Keys(o)) {
		if inner, ok := asObject(o[key]); ok && depth < maxUsageDepth {
			t.addMembers(inner, prefix+key[:min(len(key), maxNameBytes)]+".", depth+1)
		} else if o[key] != nil {
			t.add(prefix+key, o[key])
		}
	}
}

// add adds one member.
func (t *tally) add(path string, v any) {
	name, tier := cutTier(snakeCase(path))
	m, known := t.meaningOf(name, tier)
	f, isNumber := number(v)
	n := int64(f)
	outOfRange := f < 0 || f > MaxTokens
	if !isNumber || outOfRange || f != math.Trunc(f) {
		if _, listed := usageFields[name]; listed && m.field < totalField && t.err == nil {
			t.err = errorf("."+path, "must be a whole number from 0 to %d", int64(MaxTokens))
		}
		return
	}
	t.addMedia(name, n)
	if usageFields[name].field == extraField {
		t.ToolInput = max(t.ToolInput, n)
	}
	t.Tier = cmp.Or(t.Tier, tier)
	t.tierNamed = t.tierNamed || tier != ""
	isLongLived := strings.Contains(name, "_1h") || strings.Contains(name, "_12h")
	if isLongLived && !strings.Contains(name, "cost") {
		t.HourWrites = max(t.HourWrites, n)
		t.NoLongWrites = t.HourWrites == 0 && strings.Contains(name, "_12h")
	}
	switch {
	case countsSearches(name):
		t.WebSearches = new(max(n, *cmp.Or(t.WebSearches, &n)))
	case strings.Contains(name, "ephemeral_"), strings.HasSuffix(name, "creation_1h"), strings.HasSuffix(name, "creation_5m"):
		t.byLifetime = detail{input: min(t.byLifetime.input+n, MaxTokens), beside: t.subtracted}
	case !known:
		if n > 0 && t.countsTokens(name) {
			t.Unknown = append(t.Unknown, path)
		}
	case m.field < inputField:
		t.addDetail(m, name, n)
	case m.field < shareField:
		if rank, ok := t.ranks[m.field]; !ok || m.rank < rank {
			t.ranks[m.field] = m.rank
			*[...]*int64{&t.Input, &t.Output, &t.Total}[m.field-inputField] = n
		}
	}
}

func (t *tally) meaningOf(name, tier string) (m meaning, known bool) {
	m, known = usageFields[name]
	isSubtractedCount := t.subtracted && !strings.Contains(name, ".") && !strings.Contains(name, "cost")
	isOwn := isSubtractedCount && (strings.HasPrefix(name, "input_") || strings.HasPrefix(name, "output_"))
	switch _, leaf, nested := strings.Cut(name, "details."); {
	case tier != "" && (name == "input" || name == "output"):
		m.field = tierField
		m.beside = true
	case nested:
		m, known = usageFields[leaf]
		if !known || m.field > audioField {
			return meaning{field: shareField}, true
		}
		return meaning{field: m.field}, true
	case isOwn && (!known || m.field == audioField):
		m = meaning{field: extraField, beside: true}
		known = true
	case !known && (strings.HasSuffix(name, ".input_tokens") || strings.HasSuffix(name, ".output_tokens")):
		return meaning{field: shareField}, true
	}
	// Langfuse does not subtract the counts of the priority tier.
	m.beside = m.beside && !t.included && tier != "priority"
	return m, known
}

// countsTokens reports whether an unknown member is a count of tokens, and not a cost, a time or a limit.
func (t *tally) countsTokens(name string) bool {
	for _, word := range []string{"cost", "time", "per_", "max_", "duration", "_tokens."} {
		if strings.Contains(name, word) {
			return false
		}
	}
	allowsAnyName := t.subtracted || t.included
	return strings.Contains(name, "tok") || allowsAnyName && !strings.Contains(name, ".")
}

func (t *tally) addDetail(m meaning, name string, n int64) {
	t.ranks[m.field] = 0
	d := &t.details[m.field]
	into := &d.input
	namesOutput := strings.Contains(name, "output") || strings.HasPrefix(name, "completion")
	if m.field == reasoningField || m.field >= audioField && namesOutput {
		into = &d.output
	}
	if m.field == extraField {
		*into = min(*into+n, MaxTokens)
	} else { // libraries repeat a count under several names
		*into = max(*into, n)
	}
	d.beside = d.beside || m.beside && n > 0
}

// sum returns the input and the output with the details that are beside them. flips has a bit for each detail that is to
// be read the other way. ok is false if the details that are then included exceed their count.
func (t *tally) sum(flips int) (input, output int64, ok bool) {
	input = t.Input
	output = t.Output
	ok = true
	for i, d := range t.details {
		if d.beside != (flips>>i&1 == 1) {
			input, output = input+d.input, output+d.output
		} else if d.input > t.Input || d.output > t.Output {
			ok = false
		}
	}
	return input, output, ok
}

// balance decides which details are beside their count, and sets Usage.
func (t *tally) balance(isInspect bool) {
	read := &t.details[cacheReadField]
	write := &t.details[cacheWriteField]
	reasoning := &t.details[reasoningField]
	_, hasInput := t.ranks[inputField]
	_, hasOutput := t.ranks[outputField]
	if _, hasTotal := t.ranks[totalField]; len(t.ranks) == 0 || hasTotal && len(t.ranks) == 1 {
		t.Unbalanced = t.Total > 0
		return
	}
	// Wrappers add a total of only the input and the output to Anthropic's counts, so it cannot put the cache inside them.
	fixed := 0
	if (read.beside || write.beside) && !t.tierNamed {
		fixed = 1<<cacheReadField | 1<<cacheWriteField
	}
	// The counts of Inspect include cached tokens or not, by version and provider, and its total may have others too.
	cache := read.input + write.input
	cacheInInput := hasInput && !read.beside && !write.beside
	inspectAddsCache := isInspect && t.Input+cache+t.Output <= t.Total
	if cacheInInput && cache > t.Input || inspectAddsCache {
		read.beside, write.beside = true, true
	}
	reasoning.beside = reasoning.beside || hasOutput && reasoning.output > t.Output
	best := -1
	for flips := 0; flips < 1<<len(t.details) && t.Total > 0 && best != 0; flips++ {
		input, output, ok := t.sum(flips)
		addsUp := ok && input+output == t.Total && flips&fixed == 0
		if addsUp && (best < 0 || bits.OnesCount(uint(flips)) < bits.OnesCount(uint(best))) {
			best = flips
		}
	}
	u := &Usage{Cached: read.input, CacheCreation: write.input, Reasoning: reasoning.output}
	u.Prompt, u.Completion, _ = t.sum(max(best, 0))
	switch rest := t.Total - u.Prompt - u.Completion; {
	case t.Total == 0 || rest == 0 || t.Total == t.Input+t.Output:
	case rest > 0 && hasInput && !hasOutput:
		u.Completion += rest
	case rest > 0 && hasOutput && !hasInput:
		u.Prompt += rest
	default:
		t.Unbalanced = true
	}
	t.Usage = u
}

// cutTier removes the service tier from a name. LangChain writes `flex_cache_read` for the cache reads of a flex call.
func cutTier(name string) (rest, tier string) {
	for _, tier := range []string{"flex", "priority"} {
		if before, after, ok := strings.Cut(name, tier); ok {
			return strings.TrimSuffix(before+strings.TrimPrefix(after, "_"), "_"), tier
		}
	}
	return name, ""
}

func snakeCase(name string) string {
	if strings.ToLower(name) == name {
		return name
	}
	var b strings.Builder
	for i, c := range []byte(name) {
		if 'A' <= c && c <= 'Z' {
			if i > 0 && 'a' <= name[i-1] && name[i-1] <= 'z' {
				b.WriteByte('_')
			}
			c += 'a' - 'A'
		}
		b.WriteByte(c)
	}
	return b.String()
}

// number reads a finite number, also from a string.
func number(v any) (n float64, ok bool) {
	var err error
	switch v := v.(type) {
	case float64:
		n = v
	case int64:
		n = float64(v)
	case int:
		n = float64(v)
	case json.Number:
		n, err = v.Float64()
	case string:
		n, err = strconv.ParseFloat(v, 64)
	default:
		return 0, false
	}
	return n, err == nil && !math.IsNaN(n) && !math.IsInf(n, 0)
}

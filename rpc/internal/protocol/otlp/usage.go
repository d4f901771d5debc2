package otlp

// This file reads what a call consumed, and how it was served.

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// usagePrefixes are where conventions put token counts, in ascending precedence. The rest of a key is a name that
// [message.ReadUsage] knows.
var usagePrefixes = []string{"llm.usage.", "ai.usage.", "llm.token_count.", "gen_ai.usage."}

// rawUsageKey has the provider's own usage object.
const rawUsageKey = "gen_ai.usage.raw"

// A usageSource is one set of counts in a span.
type usageSource struct {
	message.Counts
	// isProviders: the provider wrote it, and no library has converted it.
	isProviders bool
}

// decides reports whether only this source counts. The usage in one event of a stream may lack the input or the output.
func (u usageSource) decides() bool {
	return u.isProviders && u.Usage != nil && u.Usage.Prompt > 0 && u.Usage.Completion > 0
}

// usageSources reads the attributes and every object that has token counts.
func (s *span) usageSources(r reply) []usageSource {
	a := s.attributes
	own := map[string]any{}
	for _, prefix := range usagePrefixes {
		maps.Copy(own, a.below(prefix))
	}
	delete(own, "raw")
	if own["tokens"] != nil { // an embedding of the Vercel AI SDK
		own["input_tokens"] = firstValue(own["input_tokens"], own["tokens"])
		delete(own, "tokens")
	}
	all := []usageSource{{Counts: s.readUsage(own, true)}}
	for _, key := range keysOf[usageObject] {
		o := a.object(key)
		if o != nil && s.isLiteLLM() {
			o = withWholeInput(o)
		}
		if o != nil {
			included := key == mlflowUsageKey // it has Anthropic's names, but its input includes the cache
			all = append(all, usageSource{Counts: s.readUsage(o, included), isProviders: key == rawUsageKey})
		}
	}
	return append(all,
		usageSource{Counts: s.readUsage(s.liteLLMUsage(), false), isProviders: true},
		usageSource{Counts: s.readUsage(r.usage, false), isProviders: r.isProviders},
		usageSource{Counts: s.readUsage(r.providerUsage, false), isProviders: true},
		// For a stream, this may be the usage of the first event.
		usageSource{Counts: s.readUsage(s.providerUsage(all[0].Counts), false)},
	)
}

// usage returns the token counts of a span, or nil. Libraries rename a provider's counts and copy only some, so the
// provider's own object decides. Without one, it keeps the highest of each count.
func (s *span) usage(r reply) *message.Usage {
	all := s.usageSources(r)
	hasProviders := slices.ContainsFunc(all, usageSource.decides)
	var u *message.Usage
	for i := range all {
		if all[i].Unbalanced && message.IsGemini(cmp.Or(s.attributes.text(modelKeys...), r.model)) {
			all[i].CountThinking()
		}
		if v := all[i].Usage; v != nil && (!hasProviders || all[i].decides()) {
			u = cmp.Or(u, &message.Usage{})
			u.Prompt = max(u.Prompt, v.Prompt)
			u.Completion = max(u.Completion, v.Completion)
			u.Reasoning = max(u.Reasoning, v.Reasoning)
			u.Cached = max(u.Cached, v.Cached)
			u.CacheCreation = max(u.CacheCreation, v.CacheCreation)
		}
	}
	for _, c := range all {
		if u == nil && c.Total > 0 && s.kind() != modelSpan { // an embedding has only input
			u = &message.Usage{Prompt: c.Total}
		}
		c.Usage = u
		c.Unbalanced = c.Unbalanced && (u == nil || u.Prompt+u.Completion != c.Total)
		if problem := c.Problem(); problem != "" {
			s.warn(tokens, "%s", problem)
		}
		s.tier = cmp.Or(s.tier, c.Tier)
		s.hourWrites = max(s.hourWrites, c.HourWrites)
		s.noLongWrites = s.noLongWrites || c.NoLongWrites
		s.steps = cmp.Or(s.steps, c.Steps)
		s.webSearches = cmp.Or(s.webSearches, c.WebSearches)
		s.toolInput = max(s.toolInput, c.ToolInput)
		s.media = message.HighestMedia(s.media, c.Media)
	}
	return u
}

// readUsage reads a usage object. A member that is not a count is left out, and the others are kept.
func (s *span) readUsage(o object, included bool) message.Counts {
	s.speed = cmp.Or(s.speed, o.text("speed"))
	c, err := message.ReadUsage(o, included)
	if err == nil {
		return c
	}
	s.warn(tokens, "a token count was left out: %s", strings.TrimPrefix(err.Error(), "."))
	o = maps.Clone(o)
	maps.DeleteFunc(o, func(key string, v any) bool {
		_, err := message.ReadUsage(map[string]any{key: v}, included)
		return err != nil
	})
	c, _ = message.ReadUsage(o, included) // each member that is left was read without an error
	return c
}

// withSteps returns the first usage in LangChain's metadata that has steps, a speed or searches, which its own counts lack.
func withSteps(metadata ...object) object {
	for _, o := range metadata {
		if usage := o.object("usage"); usage.value("iterations", "speed", "server_tool_use") != nil {
			return usage
		}
	}
	return nil
}

// providerMetadata returns the name of the provider of a span of the Vercel AI SDK, and what that added to the response.
func (s *span) providerMetadata() (string, object) {
	all := s.attributes.object("ai.response.providerMetadata")
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if o := all.object(name); name != "gateway" && len(o) > 0 {
			return name, o
		}
	}
	return "", nil
}

// providerUsage returns the provider's own counts in the metadata of the Vercel AI SDK. Up to version 5, the attributes
// lack Gemini's thoughts, and what Anthropic and Bedrock read from and wrote to the cache.
func (s *span) providerUsage(stated message.Counts) object {
	name, metadata := s.providerMetadata()
	usage := metadata.object("usage", "usageMetadata")
	if c, _ := message.ReadUsage(usage, false); c.Input+c.Output > 0 { // readUsage reports an error
		return usage
	}
	if metadata == nil || stated.Usage == nil || s.attributes["ai.usage.inputTokenDetails.noCacheTokens"] != nil {
		return nil
	}
	o := object{"input_tokens": stated.Input, "output_tokens": stated.Output}
	if name == "anthropic" || name == "bedrock" {
		o["cacheReadInputTokens"] = s.attributes["ai.usage.cachedInputTokens"]
	}
	for _, from := range []object{metadata, usage} {
		for key, v := range from {
			if strings.HasSuffix(key, "Tokens") && v != nil {
				o[key] = v
			}
		}
	}
	return o
}

// serviceTier returns the tier that served a call or else the one that was asked for. Call usage first.
func (s *span) serviceTier(r reply, parameters object) string {
	if cmp.Or(s.speed, parameters.text("speed")) == message.FastTier {
		return message.FastTier
	}
	a := s.attributes
	_, metadata := s.providerMetadata()
	served := a.text("gen_ai.response.service_tier", "openai.response.service_tier", "gen_ai.openai.response.service_tier")
	asked := a.text("gen_ai.request.service_tier", "openai.request.service_tier", "gen_ai.openai.request.service_tier")
	return message.ServiceTier(served, r.tier, s.tier, metadata.text("serviceTier"), asked, parameters.text("service_tier"))
}

// host returns who served a call, or "". parameters may be nil.
func (s *span) host(parameters object) string {
	a := s.attributes
	stated := a.text("gen_ai.provider.name", "gen_ai.system", "llm.provider", "llm.system", "ai.model.provider")
	address := a.text("server.address", "gen_ai.openai.api_base", "openai.api_base", "url.full")
	names := []string{address, message.HostIn(parameters.text), stated}
	if address != "" {
		return message.Host(names...)
	}
	for _, source := range []string{"metadata", "langfuse.observation.metadata", "langsmith.metadata"} {
		var metadata object
		if stated == "" { // decoding it costs more than the rest
			metadata = a.object(source)
		}
		names = append(names, message.HostIn(func(members ...string) (value string) {
			for _, member := range members {
				value = cmp.Or(value, metadata.text(member), unquote(a.text(source+"."+member)))
			}
			return value
		}))
	}
	return message.Host(names...)
}

// amount returns the first of the values that is a finite number and not negative.
func (o object) amount(keys ...string) (float64, bool) {
	for _, key := range keys {
		if o[key] == nil {
			continue
		}
		if n, err := strconv.ParseFloat(o.text(key), 64); err == nil && n >= 0 && n <= message.MaxTokens {
			return n, true
		}
	}
	return 0, false
}

// cost returns what the application says that a call cost, or nil.
func (s *span) cost(r reply) *float64 {
	a := s.attributes
	// These libraries send 0 for a model whose price they do not know.
	if n, _ := a.amount("gen_ai.usage.cost", "operation.cost", "gen_ai.cost.total_cost", "litellm.cost.total"); n > 0 {
		return &n
	}
	for _, details := range []object{a.object(costDetailsKey), a.below("llm.cost.")} {
		if n, ok := details.amount("total"); ok {
			return &n
		}
		sum := 0.0
		found := false
		for _, key := range slices.Sorted(maps.Keys(details)) {
			if n, ok := details.amount(key); ok && !strings.Contains(key, ".") {
				sum += n
				found = true
			}
		}
		if found {
			return &sum
		}
	}
	cost := message.StatedCost(r.usage)
	for _, key := range keysOf[usageObject] {
		if cost == nil && strings.Contains(a.text(key), "cost") {
			cost = message.StatedCost(a.object(key))
		}
	}
	return cost
}

// firstChunkEvents are the events that instrumentations add to a span when a stream begins, or for each of its chunks.
var firstChunkEvents = []string{"First Token Stream Event", "llm.content.completion.chunk", "ai.stream.firstChunk"}

// firstToken returns the time from the start of a call to its first token, or 0.
func (s *span) firstToken() time.Duration {
	a := s.attributes
	seconds, ok := a.amount("gen_ai.response.time_to_first_chunk", "gen_ai.client.operation.time_to_first_chunk")
	if n, found := a.amount("gen_ai.server.time_to_first_token"); found && !ok {
		seconds, ok = n, true
		if a.text("gen_ai.provider.name", "gen_ai.system") == "strands-agents" { // it sends milliseconds
			seconds /= 1000
		}
	}
	if ms, found := a.amount("ai.response.msToFirstChunk", "ai.stream.msToFirstChunk"); found && !ok {
		seconds, ok = ms/1000, true
	}
	at := s.firstChunk
	if t, err := time.Parse(time.RFC3339Nano, unquote(a.text(firstTokenKey))); err == nil {
		at = t
	}
	if !ok && !at.IsZero() && !s.start.IsZero() {
		seconds = at.Sub(s.start).Seconds()
	}
	if seconds < 0 || seconds > maxStreamSeconds {
		return 0
	}
	return time.Duration(math.Round(seconds * float64(time.Second)))
}

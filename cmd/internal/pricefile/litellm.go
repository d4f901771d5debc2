package pricefile

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

var (
	// liteLLMAmounts maps keys to their index in amounts. A suffix may add an input size and a service tier.
	liteLLMAmounts = map[string]int{
		"input_cost_per_token": 0, "output_cost_per_token": 1, "cache_read_input_token_cost": 2,
		"cache_creation_input_token_cost": 3, "cache_creation_input_token_cost_above_1hr": 5, "cache_creation_input_token_cost_above_12hr": 5,
	}
	liteLLMKey = regexp.MustCompile(
		`^(` + strings.Join(slices.Sorted(maps.Keys(liteLLMAmounts)), "|") + `)(?:_above_(\d+)k_tokens)?(?:_([a-z]{1,32}))?$`)

	liteLLMModes = []string{"", "chat", "responses", "completion", "embedding", "rerank"}
	// liteLLMMakers prefix their own models, which applications also name without the prefix.
	liteLLMMakers = []string{"cohere", "dashscope", "deepseek", "gemini", "minimax", "mistral", "moonshot", "voyage", "xai", "zai"}
)

// readLiteLLM reads model_prices_and_context_window.json, which maps names to prices per token.
func (f *File) readLiteLLM(entries map[string]any) error {
	names, tiers := slices.Sorted(maps.Keys(entries)), map[string][]*pb.PriceTier{}
	searches := map[string]*float64{}
	for _, name := range names {
		entry := object(entries[name])
		if alias := object(entries[text(entry["alias_of"])]); alias != nil {
			entry = alias
		}
		if !slices.Contains(liteLLMModes, text(entry["mode"])) {
			f.warn(name, "models left out, because they are not for chat, embedding or reranking")
			continue
		}
		sheets, err := liteLLMSheets(entry)
		perSearch, otherErr := number("search_context_cost_per_query", object(entry["search_context_cost_per_query"])["search_context_size_medium"], 1)
		if err := cmp.Or(err, otherErr); err != nil {
			return fmt.Errorf("model %.80q: %w", name, err)
		}
		searches[name] = perSearch
		if entry["off_peak_pricing"] != nil {
			f.warn(name, timeOfDayWarning)
		}
		tiers[name] = f.tiers(name, sheets)
		f.add(name, tiers[name], searches[name])
	}
	for _, name := range names {
		if maker, bare, _ := strings.Cut(name, "/"); slices.Contains(liteLLMMakers, maker) {
			f.add(bare, tiers[name], searches[name])
		}
	}
	return nil
}

func liteLLMSheets(entry map[string]any) (map[string]sheet, error) {
	first, err := liteLLMSheet(entry)
	sheets := map[string]sheet{"": first}
	for _, change := range array(entry["scheduled_pricing"]) {
		if err != nil {
			return nil, err
		}
		when := text(object(change)["effective_at"])
		at, timeErr := time.Parse(time.RFC3339, strings.Replace(when, " ", "T", 1))
		if timeErr != nil {
			return nil, fmt.Errorf("effective_at is %.40q, want a time such as 2026-03-01T00:00:00Z", when)
		}
		entry = maps.Clone(entry)
		maps.Copy(entry, object(change))
		sheets[at.UTC().Format(time.DateOnly)], err = liteLLMSheet(entry)
	}
	return sheets, err
}

func liteLLMSheet(entry map[string]any) (sheet, error) {
	s := sheet{}
	if err := s.addLiteLLM(entry, 0); err != nil {
		return nil, err
	}
	for _, tier := range array(entry["tiered_pricing"]) {
		if bounds := array(object(tier)["range"]); len(bounds) > 0 {
			from, err := number("range", bounds[0], 1)
			if from != nil {
				err = s.addLiteLLM(object(tier), *from)
			}
			if err != nil {
				return nil, err
			}
		}
	}
	cached, err := number("input_cost_per_token_cache_hit", entry["input_cost_per_token_cache_hit"], 1e6)
	perCall, otherErr := number("input_cost_per_query", entry["input_cost_per_query"], 1)
	if err := cmp.Or(err, otherErr); err != nil {
		return nil, err
	}
	base := s[condition{}].or(amounts{2: cached, 4: perCall})
	whole := sheet{condition{}: base}
	for c, a := range s {
		lacksHourPrice := a[5] == nil && base[5] != nil
		hasInputPrices := a[0] != nil && base[0] != nil && *base[0] > 0
		if lacksHourPrice && hasInputPrices { // the price of one-hour cache creation scales with that of the input
			a[5] = new(*base[5] / *base[0] * *a[0])
		}
		if a[0] != nil || a[1] != nil {
			whole[c] = a.or(s[condition{service: c.service}]).or(base)
		}
	}
	return whole, nil
}

// addLiteLLM adds the token prices of an entry, which by default apply above an input size.
func (s sheet) addLiteLLM(entry map[string]any, above float64) error {
	for key, value := range entry {
		m := liteLLMKey.FindStringSubmatch(key)
		if m == nil {
			continue
		}
		c := condition{service: strings.Replace(m[3], "batches", "batch", 1), above: above}
		if thousands, err := strconv.ParseFloat(m[2], 64); err == nil {
			c.above = thousands * 1000
		}
		price, err := number(key, value, 1e6)
		if err != nil {
			return err
		}
		a := s[c]
		a[liteLLMAmounts[m[1]]] = price
		s[c] = a
	}
	return nil
}

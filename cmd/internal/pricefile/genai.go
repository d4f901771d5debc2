package pricefile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const timeOfDayWarning = "models whose prices by time of day are left out"

// genAIAmounts are the keys of amounts: per million tokens, and per thousand calls.
var genAIAmounts = [...]string{"input_mtok", "output_mtok", "cache_read_mtok", "cache_write_mtok", "requests_kcount", "cache_write_1h_mtok"}

// genAIMakers are the providers whose prices apply to a name without a provider, in order of precedence.
var genAIMakers = []string{
	"anthropic", "openai", "google", "mistral", "cohere", "deepseek", "x-ai", "voyageai", "moonshotai", "minimax",
	"zhipuai", "perplexity", "aws",
}

// readGenAI reads the data.json of genai-prices. A maker's model gets the names that its rule spells out; the model of
// another provider gets its id after the provider's, such as groq/llama-3.1-8b-instant.
func (f *File) readGenAI(providers []any) error {
	rank := func(p any) int { return slices.Index(genAIMakers, text(object(p)["id"])) }
	slices.SortStableFunc(providers, func(a, b any) int { return cmp.Compare(rank(a), rank(b)) })
	for _, provider := range providers {
		id, models := text(object(provider)["id"]), array(object(provider)["models"])
		tiers := make([][]*pb.PriceTier, len(models))
		searches := make([]*float64, len(models))
		for i, model := range models {
			name := text(object(model)["id"])
			if id == "" || name == "" {
				return fmt.Errorf("model %d of the provider %.80q: it and its provider need an id", i+1, id)
			}
			sheets, err := f.genAISheets(id+"/"+name, object(model))
			perSearch, otherErr := genAISearchPrice(object(model)["prices"])
			if err := cmp.Or(err, otherErr); err != nil {
				return fmt.Errorf("model %.80q: %w", id+"/"+name, err)
			}
			searches[i] = perSearch
			tiers[i] = f.tiers(id+"/"+name, sheets)
			if rank(provider) < 0 {
				f.add(id+"/"+name, tiers[i], searches[i])
				continue
			}
			for _, name := range spelledNames(object(model)["match"]) {
				f.add(name, tiers[i], searches[i])
			}
		}
		for i, model := range models { // last, because an id need not match its own rule
			if rank(provider) >= 0 {
				f.add(text(object(model)["id"]), tiers[i], searches[i])
			}
		}
	}
	return nil
}

// genAISearchPrice returns the price of a web search, or nil. Of prices that changed, it takes the latest.
func genAISearchPrice(prices any) (*float64, error) {
	if dated := array(prices); len(dated) > 0 {
		prices = object(dated[len(dated)-1])["prices"]
	}
	return number("web_searches_kcount", object(prices)["web_searches_kcount"], 1e-3)
}

// spelledNames returns the names in a rule, without its regular expressions and conjunctions.
func spelledNames(rule any) (names []string) {
	for _, key := range []string{"equals", "starts_with", "contains"} {
		if name := strings.TrimRight(text(object(rule)[key]), "-@"); name != "" {
			names = append(names, name)
		}
	}
	for _, alternative := range array(object(rule)["or"]) {
		names = append(names, spelledNames(alternative)...)
	}
	return names
}

func (f *File) genAISheets(name string, model map[string]any) (map[string]sheet, error) {
	standard := map[string]map[string]any{"": object(model["prices"])}
	for _, conditional := range array(model["prices"]) {
		if date, ok := f.startDate(name, conditional); ok {
			standard[date] = object(object(conditional)["prices"])
		}
	}
	sheets, dates := map[string]sheet{}, slices.Sorted(maps.Keys(standard))
	if len(dates) > maxTiers {
		return nil, fmt.Errorf("has more than %d dates", maxTiers)
	}
	for i, date := range dates {
		if _, err := time.Parse(time.DateOnly, date); err != nil && date != "" {
			return nil, fmt.Errorf("start_date is %.40q, want a date such as 2026-03-01", date)
		}
		byService := map[string]map[string]any{"": standard[date]}
		// The first variant that applies wins. One that begins between two dates applies from the earlier one.
		for _, variant := range slices.Backward(array(model["price_variants"])) {
			when, prices := object(object(variant)["when"]), object(object(variant)["prices"])
			service := cmp.Or(text(when["service_tier"]), text(when["processing"]), text(when["speed"]))
			from, ok := f.startDate(name, variant)
			beginsInPeriod := i == len(dates)-1 || from < dates[i+1]
			if service == "" || len(when) > 1 {
				f.warn(name, "models with a price left out, because its condition is not a service tier")
			} else if ok && len(prices) > 0 && beginsInPeriod {
				byService[service] = map[string]any{}
				maps.Copy(byService[service], standard[date])
				maps.Copy(byService[service], prices)
			}
		}
		sheets[date] = sheet{}
		for service, prices := range byService {
			if err := sheets[date].addGenAI(service, prices); err != nil {
				return nil, err
			}
		}
	}
	return sheets, nil
}

// startDate returns the date from which a price applies, or "". It refuses one that depends on the time of day.
func (f *File) startDate(model string, conditional any) (date string, ok bool) {
	constraint := object(object(conditional)["constraint"])
	date = text(constraint["start_date"])
	if date == "" && len(constraint) > 0 {
		f.warn(model, timeOfDayWarning)
		return "", false
	}
	return date, true
}

// addGenAI adds prices, each of which is a number, or a base with tiers by input size.
func (s sheet) addGenAI(service string, prices map[string]any) error {
	bySize := map[float64]amounts{0: {}}
	for i, key := range genAIAmounts {
		steps := []any{map[string]any{"start": 0, "price": prices[key]}}
		if tiered := object(prices[key]); tiered != nil {
			steps = append([]any{map[string]any{"start": 0, "price": tiered["base"]}}, array(tiered["tiers"])...)
		}
		factor := 1.0
		if key == "requests_kcount" {
			factor = 1e-3
		}
		for _, step := range steps {
			start, err := number("start", object(step)["start"], 1)
			price, otherErr := number(key, object(step)["price"], factor)
			if err != nil || otherErr != nil || start == nil {
				return cmp.Or(err, otherErr, fmt.Errorf("a tier of %s has no start", key))
			}
			a := bySize[*start]
			a[i] = price
			bySize[*start] = a
		}
	}
	var a amounts
	for _, size := range slices.Sorted(maps.Keys(bySize)) {
		a = bySize[size].or(a)
		s[condition{service, size}] = a
	}
	return nil
}

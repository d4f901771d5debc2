package usagetagger

import (
	"fmt"
	"strings"
)

// defaultPriceDate is the date of the vendors' price lists that defaultPrices reflects.
const defaultPriceDate = "2026-10-31"

// defaultPrices are dollars for a million tokens of input and of output, without discounts for caches and batches. Where a price rises with the
// length of the prompt, it is that of short ones.
const defaultPrices = `
claude-fable-5      claude-fable     10     50
claude-fable-5-1    claude-fable     10     50
claude-opus-5-5     claude-opus       4     20
claude-opus-5       claude-opus       5     25
claude-opus-4-8     claude-opus       5     25
claude-opus-4-7     claude-opus       5     25
claude-opus-4-6     claude-opus       5     25
claude-opus-4-5     claude-opus       5     25
claude-opus-4-1     claude-opus      15     75
claude-opus-4       claude-opus      15     75
claude-3-opus       claude-opus      15     75
claude-sonnet-5-5   claude-sonnet     2     10
claude-sonnet-5     claude-sonnet     2     10
claude-sonnet-4-6   claude-sonnet     3     15
claude-sonnet-4-5   claude-sonnet     3     15
claude-sonnet-4     claude-sonnet     3     15
claude-3-7-sonnet   claude-sonnet     3     15
claude-3-5-sonnet   claude-sonnet     3     15
claude-3-sonnet     claude-sonnet     3     15
claude-haiku-5-5    claude-haiku      0.1    0.5
claude-haiku-4-5    claude-haiku      1      5
claude-3-5-haiku    claude-haiku      0.8    4
claude-3-haiku      claude-haiku      0.25   1.25
gpt-6-astra         gpt-6            10     50
gpt-6-sol           gpt-6             2     10
gpt-6-luna          gpt-6             0.1    0.5
gpt-5-6-sol         gpt-5             5     30
gpt-5-6-luna        gpt-5             0.2    1.2
gpt-5-5             gpt-5             5     30
gpt-5-4             gpt-5             2.5   15
gpt-5-4-nano        gpt-5             0.2    1.25
gpt-5-pro           gpt-5            15    120
gpt-5-mini          gpt-5             0.25   2
gpt-5-nano          gpt-5             0.05   0.4
gpt-5-codex         gpt-5             1.25  10
gpt-5-1             gpt-5             1.25  10
gpt-5               gpt-5             1.25  10
gpt-4-1             gpt-4-1           2      8
gpt-4-1-mini        gpt-4-1           0.4    1.6
gpt-4-1-nano        gpt-4-1           0.1    0.4
gpt-4o              gpt-4o            2.5   10
gpt-4o-mini         gpt-4o            0.15   0.6
gpt-4-turbo         gpt-4            10     30
gpt-4-1106          gpt-4            10     30
gpt-4-0125          gpt-4            10     30
gpt-4-32k           gpt-4            60    120
gpt-4               gpt-4            30     60
gpt-3-5-turbo       gpt-3-5           0.5    1.5
o4-mini             o-series          1.1    4.4
o3                  o-series          2      8
o3-mini             o-series          1.1    4.4
o3-pro              o-series         20     80
o1                  o-series         15     60
o1-mini             o-series          1.1    4.4
gemini-3-5-flash-lite gemini-flash    0.3    2.5
gemini-3-pro        gemini-pro        2     12
gemini-3-flash      gemini-flash      0.5    3
gemini-2-5-pro      gemini-pro        1.25  10
gemini-2-5-flash    gemini-flash      0.3    2.5
gemini-2-5-flash-lite gemini-flash    0.1    0.4
gemini-2-0-flash    gemini-flash      0.1    0.4
gemini-1-5-pro      gemini-pro        1.25   5
gemini-1-5-flash    gemini-flash      0.075  0.3
mistral-large       mistral           2      6
grok-4              grok              3     15
`

// A price is what a model costs.
type price struct {
	// Model is the name that the model's versions begin with.
	Model string `json:"model"`
	// Family groups related models in totals.
	Family string `json:"family"`
	// Input and Output are dollars for a million tokens.
	Input  float64 `json:"input"`
	Output float64 `json:"output"`
}

func defaults() ([]price, error) {
	var all []price
	for _, line := range strings.Split(strings.TrimSpace(defaultPrices), "\n") {
		var p price
		if _, err := fmt.Sscan(line, &p.Model, &p.Family, &p.Input, &p.Output); err != nil {
			return nil, fmt.Errorf("price %q: %w", line, err)
		}
		all = append(all, p)
	}
	return all, nil
}

// normalize returns the canonical spelling of a model name.
func normalize(model string) string { return strings.ReplaceAll(strings.ToLower(model), ".", "-") }

// find returns the price with the longest name that model is a version of, ignoring the provider:
// `openai/gpt-4o-2024-08-06` matches gpt-4o, but `gpt-5.9` does not match gpt-5.
func find(prices []price, model string) (price, bool) {
	model = normalize(model)
	var best price
	for _, p := range prices {
		if len(p.Model) > len(best.Model) && isVersion(model, p.Model) {
			best = p
		}
	}
	return best, best.Model != ""
}

func isVersion(model, of string) bool {
	i := strings.Index(model, of)
	if i < 0 || i > 0 && isWord(model[i-1]) {
		return false
	}
	rest := model[i+len(of):]
	if rest == "" {
		return true
	}
	if isWord(rest[0]) {
		return false
	}
	digits := 0
	for digits+1 < len(rest) && isDigit(rest[digits+1]) {
		digits++
	}
	shortNumber := digits == 1 || digits == 2
	endsWord := digits+1 == len(rest) || !isWord(rest[digits+1])
	otherVersion := rest[0] == '-' && shortNumber && endsWord
	return !otherVersion
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
func isWord(c byte) bool  { return isDigit(c) || 'a' <= c && c <= 'z' }

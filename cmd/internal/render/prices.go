package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxUpdatedPrices is the most prices that are shown after an update.
const maxUpdatedPrices = 50

// PriceRows returns the heading and the rows of a price table: one for each model and one for each of its tiers.
func PriceRows(table *pb.PriceTable) (heading []string, rows [][]string) {
	add := func(prices []*pb.ModelPrice, currency, source string) {
		for _, p := range prices {
			base := &pb.PriceTier{
				Input: p.Input, Output: p.Output, CachedInput: p.CachedInput, CacheCreation: p.CacheCreation, PerCall: p.PerCall,
				CacheCreationHour: p.CacheCreationHour, Media: p.Media,
			}
			for _, t := range append([]*pb.PriceTier{base}, p.Tiers...) {
				above := ""
				if t.AboveInputTokens > 0 {
					above = integer(int64(t.AboveInputTokens))
				}
				if t.Input != nil {
					rows = append(rows, []string{
						p.Model, decimal(t.Input), decimal(t.Output), decimal(t.CachedInput), decimal(t.CacheCreation), decimal(t.PerCall),
						t.FromDate, above, t.ServiceTier, currency, source, decimal(t.CacheCreationHour), decimal(p.PerWebSearch),
						mediaPrices(t.Media),
					})
				}
			}
		}
	}
	add(table.GetPrices(), table.GetCurrency(), "own")
	add(table.GetDefaultPrices(), "USD", "list")
	heading = strings.Fields("model input output cached_input cache_creation per_call from_date above_input_tokens service_tier currency source")
	for optional := []string{"cache_creation_hour", "per_web_search", "media"}; len(optional) > 0; optional = optional[:len(optional)-1] {
		if slices.ContainsFunc(rows, func(row []string) bool { return row[len(heading)+len(optional)-1] != decimal(nil) }) {
			heading = append(heading, optional...)
			break
		}
	}
	for i := range rows {
		rows[i] = rows[i][:len(heading)]
	}
	return heading, rows
}

// mediaPrices formats the prices of audio and images, which may be nil, as "audio_input=32 audio_output=64".
func mediaPrices(m *pb.MediaPrices) string {
	var words []string
	for field, value := range m.ProtoReflect().Range {
		if !field.IsMap() {
			words = append(words, field.TextName()+"="+decimal(new(value.Float())))
		}
	}
	for kind, price := range m.GetPerImageKind() {
		words = append(words, "per_image:"+kind+"="+decimal(&price))
	}
	slices.Sort(words)
	return cmp.Or(strings.Join(words, " "), decimal(nil))
}

// PriceTable formats a price table, and says whether the list prices apply.
func PriceTable(table *pb.PriceTable) string {
	if len(table.GetPrices())+len(table.GetDefaultPrices()) == 0 {
		return "no prices of your own; set one with: memory-graph price set MODEL INPUT_PRICE OUTPUT_PRICE\n" + priceSettings(table)
	}
	return Table(PriceRows(table)) + "\nPrices are per million tokens.\n" + priceSettings(table)
}

// UpdatedPrices is PriceTable after an update. Of a long table it shows the updated models, or only their number.
func UpdatedPrices(table *pb.PriceTable, updated []*pb.ModelPrice) string {
	if len(table.GetPrices()) <= maxUpdatedPrices {
		return PriceTable(table)
	}
	text := fmt.Sprintf("The table has %s; this set %d.\n", plural.Count(len(table.Prices), "model"), len(updated))
	if len(updated) > 0 && len(updated) <= maxUpdatedPrices {
		shown := slices.DeleteFunc(slices.Clone(table.Prices), func(p *pb.ModelPrice) bool {
			return !slices.ContainsFunc(updated, func(u *pb.ModelPrice) bool { return strings.EqualFold(u.Model, p.Model) })
		})
		text = Table(PriceRows(&pb.PriceTable{Prices: shown, Currency: table.Currency})) + "\n" + text
	}
	return text + priceSettings(table)
}

func priceSettings(table *pb.PriceTable) string {
	date, currency := Sanitize(table.GetDefaultPricesDate()), Sanitize(table.GetCurrency())
	switch {
	case table.GetDefaultsApply():
		return "The list prices of " + date + ", in USD, apply to every model that you have not priced; see: memory-graph price list --defaults\n"
	case currency == "":
		return "The currency is not set, so costs that applications state do not count; set it with: memory-graph price currency USD\n"
	case currency != "USD":
		return "The currency is " + currency + ", so the list prices and the costs that applications state, both in USD, do not count.\n"
	}
	return "The list prices of " + date + " do not apply; add them with: memory-graph price defaults on\n"
}

package prices

import (
	_ "embed"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protojson"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

//go:embed list_prices.txt
var listPricesText string

// A List is the built-in list prices. It is shared and must not be modified.
type List struct {
	// Date is when the prices were fetched, as 2006-01-02.
	Date   string
	Prices []*pb.ModelPrice
	table  priceTable
}

// BuiltIn returns the list prices.
func BuiltIn() *List { return builtIn() }

// BuiltInText returns the file that [BuiltIn] parses.
func BuiltInText() string { return listPricesText }

var builtIn = sync.OnceValue(func() *List {
	list, err := parsePriceList(listPricesText)
	if err != nil {
		panic(fmt.Sprintf("list_prices.txt: %v", err))
	}
	return list
})

// parsePriceList reads the format that the head of list_prices.txt describes, and validates it like a tenant's prices.
func parsePriceList(text string) (*List, error) {
	list := &List{}
	var prices []*pb.ModelPrice
	for row := range strings.Lines(text) {
		if date, ok := strings.CutPrefix(row, "date "); ok {
			list.Date = strings.TrimSpace(date)
			continue
		}
		head, amounts, ok := strings.Cut(row, "=")
		if !ok || row[0] == '#' {
			continue
		}
		amounts, media, hasMedia := strings.Cut(amounts, ";")
		t, perWebSearch, err := parseAmounts(strings.Fields(amounts))
		if err == nil && hasMedia {
			t.Media = &pb.MediaPrices{}
			err = protojson.Unmarshal([]byte(media), t.Media)
		}
		if err == nil && row[0] == ' ' {
			err = parseConditions(t, strings.Fields(head))
		}
		if err != nil {
			return nil, fmt.Errorf("%q: %w", row, err)
		}
		if row[0] == ' ' && len(prices) > 0 {
			last := prices[len(prices)-1]
			last.Tiers = append(last.Tiers, t)
			continue
		}
		prices = append(prices, &pb.ModelPrice{
			Model: head, Input: t.Input, Output: t.Output, CachedInput: t.CachedInput, CacheCreation: t.CacheCreation, PerCall: t.PerCall,
			PerWebSearch: perWebSearch, Media: t.Media,
		})
	}
	for _, p := range prices {
		addHourPrices(p)
	}
	update, err := Update(&pb.UpdatePricesRequest{Prices: prices})
	list.Prices = update.GetPrices()
	slices.SortFunc(list.Prices, func(a, b *pb.ModelPrice) int { return strings.Compare(a.Model, b.Model) })
	list.table = newPriceTable(list.Prices)
	return list, err
}

// longWriteFactors are the multiples of the input price that a long-lived cache write costs in every tier, by model family.
// It lasts one hour at Anthropic, and 12 hours at OpenAI.
var longWriteFactors = map[string]float64{"claude": 2, "gpt": 2.5}

func addHourPrices(p *pb.ModelPrice) {
	family, _, _ := strings.Cut(p.Model, "-")
	factor := longWriteFactors[family]
	if factor == 0 || p.CacheCreation == nil {
		return
	}
	p.CacheCreationHour = new(factor * p.GetInput())
	for _, t := range p.Tiers {
		t.CacheCreationHour = new(factor * t.GetInput())
	}
}

func parseAmounts(words []string) (t *pb.PriceTier, perWebSearch *float64, _ error) {
	t = &pb.PriceTier{}
	for i, field := range []**float64{&t.Input, &t.Output, &t.CachedInput, &t.CacheCreation, &t.PerCall, &perWebSearch} {
		if i < len(words) && words[i] != "-" {
			amount, err := strconv.ParseFloat(words[i], 64)
			if err != nil {
				return nil, nil, err
			}
			*field = &amount
		}
	}
	return t, perWebSearch, nil
}

func parseConditions(t *pb.PriceTier, words []string) error {
	for _, word := range words {
		switch {
		case word[0] == '>':
			size, err := strconv.ParseInt(word[1:], 10, 32)
			if err != nil {
				return err
			}
			t.AboveInputTokens = int32(size)
		case word[0] == '2':
			t.FromDate = word
		default:
			t.ServiceTier = word
		}
	}
	return nil
}

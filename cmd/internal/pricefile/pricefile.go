// Package pricefile reads the formats that `price load` accepts: this server's price table, LiteLLM's and
// genai-prices'. Prices that the server cannot represent produce warnings.
package pricefile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// What PriceTier allows.
const maxTiers = 32

var tierSizes = []float64{32_000, 100_000, 128_000, 200_000, 256_000, 272_000, 512_000}

// A File is the prices in a file.
type File struct {
	Request *pb.UpdatePricesRequest
	// currency is empty if the file does not state it.
	currency string
	named    map[string]bool
	// losses holds the models of each warning.
	losses map[string][]string
}

// Read recognizes and reads a file in UTF-8.
func Read(raw []byte) (*File, error) {
	f := &File{Request: &pb.UpdatePricesRequest{}, currency: "USD", named: map[string]bool{}, losses: map[string][]string{}}
	var value any
	if err := json.Unmarshal(raw, &value); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			return nil, fmt.Errorf("line %d: %w", 1+bytes.Count(raw[:syntax.Offset], []byte("\n")), err)
		}
		return nil, err
	}
	top, _ := value.(map[string]any)
	list, isList := value.([]any)
	if providers, ok := top["providers"].([]any); ok {
		list, isList = providers, true
	}
	var err error
	switch {
	case slices.ContainsFunc(list, func(v any) bool { return object(v)["models"] != nil }):
		err = f.readGenAI(list)
	case isList && len(list) != 1:
		return nil, fmt.Errorf("want one JSON object, or the providers of genai-prices; got a list of %d", len(list))
	case top["prices"] == nil && slices.ContainsFunc(slices.Collect(maps.Values(top)), func(v any) bool { return object(v) != nil }):
		err = f.readLiteLLM(top)
	default:
		raw = bytes.TrimSpace(raw)
		if isList && top == nil {
			raw = raw[1 : len(raw)-1]
		}
		err = protojson.Unmarshal(raw, f.Request)
		f.currency = strings.ToUpper(f.Request.Currency)
		return f, err
	}
	if err == nil && len(f.Request.Prices) == 0 {
		err = errors.New("no model has a price per token or per call")
	}
	return f, err
}

// CheckCurrency refuses to mix the file with a table in another currency.
func (f *File) CheckCurrency(table *pb.PriceTable) error {
	setsCurrency := f.Request.Currency != "" && len(table.GetPrices()) == 0
	isUnstated := f.currency == "" || table.GetCurrency() == ""
	if isUnstated || f.currency == table.GetCurrency() || setsCurrency {
		return nil
	}
	return fmt.Errorf("its prices are in %.8q, and the price table is in %s", f.currency, table.GetCurrency())
}

// Warnings says what was left out.
func (f *File) Warnings() (warnings []string) {
	for _, reason := range slices.Sorted(maps.Keys(f.losses)) {
		models := slices.Compact(f.losses[reason])
		warnings = append(warnings, fmt.Sprintf("%s: %d, such as %.80q", reason, len(models), models[0]))
	}
	return warnings
}

func (f *File) warn(model, reason string) { f.losses[reason] = append(f.losses[reason], model) }

// Price returns a model's price from its tiers, of which the first has no conditions.
func Price(model string, tiers []*pb.PriceTier) *pb.ModelPrice {
	t := tiers[0]
	return &pb.ModelPrice{
		Model: model, Input: t.Input, Output: t.Output, CachedInput: t.CachedInput, CacheCreation: t.CacheCreation, PerCall: t.PerCall,
		CacheCreationHour: t.CacheCreationHour, Media: t.Media, Tiers: tiers[1:],
	}
}

// add sets the price of a name, unless it has one. perWebSearch may be nil.
func (f *File) add(name string, tiers []*pb.PriceTier, perWebSearch *float64) {
	name = strings.ToLower(strings.TrimSpace(name))
	if name != "" && len(tiers) > 0 && !f.named[name] {
		f.named[name] = true
		price := Price(name, tiers)
		price.PerWebSearch = perWebSearch
		f.Request.Prices = append(f.Request.Prices, price)
	}
}

// A condition is the service tier and the input size from which amounts apply.
type condition struct {
	service string
	above   float64
}

// amounts are the prices of input, output, cached input and cache creation per million tokens, that of a call, and
// that of one-hour cache creation.
type amounts [6]*float64

// or fills the absent amounts from others.
func (a amounts) or(other amounts) amounts {
	for i := range a {
		a[i] = cmp.Or(a[i], other[i])
	}
	return a
}

// A sheet is the prices of a model from one date on.
type sheet map[condition]amounts

// tiers converts the sheets of a model, by date. It returns nil for a model that cannot be priced.
func (f *File) tiers(model string, sheets map[string]sheet) (tiers []*pb.PriceTier) {
	if base := sheets[""][condition{}]; base[0] == nil && base[4] == nil {
		f.warn(model, "models left out, because they have no price per token or per call")
		return nil
	}
	for _, date := range slices.Sorted(maps.Keys(sheets)) {
		conditions := slices.SortedFunc(maps.Keys(sheets[date]), func(a, b condition) int {
			return cmp.Or(strings.Compare(a.service, b.service), cmp.Compare(a.above, b.above))
		})
		for _, c := range conditions {
			// Sources write 199,999 for 200,000, and 524,288 for 512,000.
			i := slices.IndexFunc(tierSizes, func(size float64) bool { return math.Abs(c.above-size) <= 0.025*size })
			if c.above != 0 && i < 0 {
				f.warn(model, "models with a tier left out, because its input size is not supported")
				continue
			}
			a := sheets[date][c].or(amounts{new(0.0), new(0.0)})
			t := &pb.PriceTier{FromDate: date, ServiceTier: c.service, Input: a[0], Output: a[1], CachedInput: a[2], CacheCreation: a[3], PerCall: a[4]}
			t.CacheCreationHour = a[5]
			if c.above != 0 {
				t.AboveInputTokens = int32(tierSizes[i])
			}
			tiers = append(tiers, t)
		}
	}
	if len(tiers) > 1+maxTiers {
		f.warn(model, "models left out, because they have too many tiers")
		return nil
	}
	return tiers
}

func object(v any) map[string]any {
	m, _ := v.(map[string]any)
	return m
}

func array(v any) []any {
	list, _ := v.([]any)
	return list
}

func text(v any) string {
	s, _ := v.(string)
	return s
}

// number returns a price times a factor, or nil for null. It accepts a number in quotes, as YAML converters write 1e-06.
func number(key string, v any, factor float64) (*float64, error) {
	if v == nil {
		return nil, nil
	}
	n, err := strconv.ParseFloat(strings.TrimSpace(fmt.Sprint(v)), 64)
	if err != nil || !(n >= 0) || math.IsInf(n, 0) {
		return nil, fmt.Errorf("%s is %.40q, want a number that is not negative", key, fmt.Sprint(v))
	}
	n, err = strconv.ParseFloat(strconv.FormatFloat(n*factor, 'g', 12, 64), 64) // without the noise of binary fractions
	return &n, err
}

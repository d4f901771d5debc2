// Package prices decides what a model call costs: by a tenant's own prices or by the built-in list, and by the call's
// host, day, input size and service tier. It also validates updates of a tenant's prices.
//
// It is given a model and token counts, and knows nothing of stored calls or their totals.
package prices

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The settings of the list prices. Auto is stored as "".
const (
	DefaultsOn   = "on"
	DefaultsOff  = "off"
	DefaultsAuto = "auto"
)

// USD is the currency of the list prices and of stated costs.
const USD = "USD"

const secondsPerDay = 24 * 60 * 60

// tierSizes are the input sizes above which a tier can apply. The usage rows record them, so a change needs a new format.
var tierSizes = []int64{32_000, 100_000, 128_000, 200_000, 256_000, 272_000, 512_000}

// TierSize returns the highest size of a tier that a call's input exceeds, or 0.
func TierSize(inputTokens int64) int64 {
	for _, size := range slices.Backward(tierSizes) {
		if inputTokens > size {
			return size
		}
	}
	return 0
}

// NormalServiceTier returns "" for the names that providers give to their standard tier.
func NormalServiceTier(name string) string {
	name = strings.ToLower(strings.TrimSpace(name))
	isStandard := name == "default" || name == "standard" || name == "auto"
	if isStandard || len(name) > maxServiceTierBytes {
		return ""
	}
	return name
}

// Currency returns the currency of a tenant's prices, or "" for prices that were set before a table had a currency.
func Currency(row *logpb.Prices) string {
	if len(row.GetPrices()) == 0 || row.GetDefaults() == DefaultsOn {
		return cmp.Or(row.GetCurrency(), USD)
	}
	return row.GetCurrency()
}

// DefaultsApply reports whether the list prices apply to a tenant.
func DefaultsApply(row *logpb.Prices) bool {
	return Currency(row) == USD && row.GetDefaults() != DefaultsOff
}

// baseTier returns the prices of a model that have no condition.
func baseTier(p *pb.ModelPrice) *pb.PriceTier {
	return &pb.PriceTier{
		Input: p.Input, Output: p.Output, CachedInput: p.CachedInput, CacheCreation: p.CacheCreation, PerCall: p.PerCall,
		CacheCreationHour: p.CacheCreationHour, Media: p.Media,
	}
}

// A Rate is a tier of a model's price, or its base.
type Rate struct {
	*pb.PriceTier
	// FirstDay is the first UTC day on which it applies, counted from 1970-01-01.
	FirstDay int64
	// Listed says that it is a list price. Rank is its position among the rates of its model.
	Listed bool
	Rank   int
	// PerWebSearch is nil if the model's searches have no price.
	PerWebSearch *float64
	// media is the media prices of the tier, completed by those of its model. It is never nil.
	media *pb.MediaPrices
	// needsMedia marks the rate of a model that is mainly billed for audio or images.
	needsMedia bool
}

func (r *Rate) covers(c Call) bool {
	inServiceTier := r.ServiceTier == "" || r.ServiceTier == c.ServiceTier
	return inServiceTier && c.Day >= r.FirstDay && c.TierSize >= int64(r.AboveInputTokens)
}

// standardAliases are further names of the standard tier, at Groq, Anthropic and Google. Usage rows hold the results of
// [NormalServiceTier], so that cannot learn them.
var standardAliases = []string{"on_demand", "standard_only", "unspecified"}

// IsFor reports whether a rate is the price of a service tier, and not the standard price in its place.
func (r *Rate) IsFor(serviceTier string) bool {
	return r.ServiceTier == serviceTier || slices.Contains(standardAliases, serviceTier)
}

// Counts are the billable amounts of some calls.
type Counts struct {
	// WithTokens counts the calls that state their tokens, and Succeeded those that did not fail.
	All, WithTokens, Succeeded int64
	// The input tokens are Uncached, Cached or CacheCreation. HourCache is the part of CacheCreation that lasts one hour.
	Uncached, Cached, CacheCreation, HourCache int64
	Output, WebSearches                        int64
	// Media has the shares of those tokens that are audio or images, and the amounts of the calls without tokens.
	Media [NumUnits]int64
	// ImageKind is that of all the images.
	ImageKind string
}

// Cost returns what some calls cost, and how many of them that covers: those with token counts or, if only calls have a
// price, those that succeeded. The calls must have the same [Media], for which [Rate.Lacks] is empty.
func (r *Rate) Cost(c Counts) (sum float64, priced int64) {
	priced = c.WithTokens
	isBilledWithoutTokens := c.Media[Milliseconds]+c.Media[Characters]+c.Media[Images] > 0
	if isBilledWithoutTokens {
		priced = c.All
	} else if r.GetPerCall() > 0 && r.GetInput() == 0 && r.GetOutput() == 0 {
		priced = c.Succeeded
	}
	c.Uncached -= c.Media[AudioInput] + c.Media[ImageInput]
	c.Cached -= c.Media[CachedAudioInput] + c.Media[CachedImageInput]
	c.Output -= c.Media[AudioOutput] + c.Media[ImageOutput]
	tokens := float64(c.Uncached)*r.GetInput() + float64(c.Cached)**cmp.Or(r.CachedInput, r.Input) +
		float64(c.CacheCreation)**cmp.Or(r.CacheCreation, r.Input) + float64(c.Output)*r.GetOutput()
	tokens += float64(c.HourCache) * r.hourSurcharge()
	sum = tokens/1e6 + r.mediaCost(c) + float64(priced)*r.GetPerCall()
	if r.PerWebSearch != nil {
		sum += float64(c.WebSearches) * *r.PerWebSearch
	}
	return sum, priced
}

// LostCost returns how much less some input tokens would have cost if they had been read from the prompt cache.
// Of the lost tokens, rewritten were written to the cache again; of those, hourRewritten for one hour.
func (r *Rate) LostCost(lost, rewritten, hourRewritten int64) float64 {
	cached, written := *cmp.Or(r.CachedInput, r.Input), *cmp.Or(r.CacheCreation, r.Input)
	return (float64(lost-rewritten)*max(0, *r.Input-cached) +
		float64(rewritten)*max(0, written-cached) + float64(hourRewritten)*r.hourSurcharge()) / 1e6
}

// hourSurcharge returns how much more a cache write costs if it lasts one hour.
func (r *Rate) hourSurcharge() float64 {
	written := cmp.Or(r.CacheCreation, r.Input)
	return *cmp.Or(r.CacheCreationHour, written) - *written
}

// appendRates appends the rates of a valid price, or of nil, in the order in which they are tried.
func appendRates(rates []*Rate, p *pb.ModelPrice, listed bool) []*Rate {
	if p == nil {
		return rates
	}
	for _, tier := range slices.Backward(append([]*pb.PriceTier{baseTier(p)}, p.Tiers...)) {
		r := &Rate{PriceTier: tier, FirstDay: math.MinInt64, Listed: listed, Rank: len(rates)}
		r.media = mergedMedia(p.Media, tier.Media)
		r.needsMedia = isMediaModel(r.media)
		if from, err := time.Parse(time.DateOnly, tier.FromDate); err == nil {
			r.FirstDay = from.Unix() / secondsPerDay // exact, because a date begins at midnight
		}
		if tier.Input != nil {
			rates = append(rates, r)
		}
	}
	return rates
}

// A Call has what selects the rate of a model call.
type Call struct {
	// Host may be unstated. ServiceTier is a result of [NormalServiceTier].
	Host, Model, ServiceTier string
	// TierSize is a result of [TierSize]. Day is the UTC day, counted from 1970-01-01.
	TierSize, Day int64
	Media         Media
}

// A Resolver finds the rates of a tenant's calls. It is not safe for concurrent use.
type Resolver struct {
	own, listed priceTable
	// rates caches the results of ratesOf.
	rates map[hostedModel]hostedRates
	// completed caches the results of withListedMedia, by the tenant's rate and the listed one.
	completed map[[2]*Rate]*Rate
}

// NewResolver returns the resolver for a tenant's price table, which may be nil.
func NewResolver(row *logpb.Prices) *Resolver {
	r := &Resolver{own: newPriceTable(row.GetPrices()), rates: map[hostedModel]hostedRates{}, completed: map[[2]*Rate]*Rate{}}
	if DefaultsApply(row) {
		r.listed = BuiltIn().table
	}
	return r
}

// Rate returns the tenant's rate for a call, else the list price, else nil. Calls that are priced alike get the same
// pointer. name is the model name under which the tenant would set a price for the call.
func (r *Resolver) Rate(c Call) (rate *Rate, name string) {
	m := hostedModel{c.Host, c.Model}
	hosted, ok := r.rates[m]
	if !ok {
		hosted = r.ratesOf(m)
		r.rates[m] = hosted
	}
	for _, rate := range hosted.rates {
		if rate.covers(c) {
			return r.withListedMedia(rate, hosted.rates, c), hosted.name
		}
	}
	return nil, hosted.name
}

package usage

// This file finds the price of a cell, and the tokens that media prices apply to. Of 1,000 input tokens, 600 may be audio
// and cost more than the others.

import (
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
)

// A Pricer prices the calls of one request. It is not safe for concurrent use.
type Pricer struct {
	currency string
	rates    *prices.Resolver
}

// NewPricer returns the pricer for a tenant's price table, which may be nil.
func NewPricer(row *logpb.Prices) *Pricer {
	return &Pricer{currency: prices.Currency(row), rates: prices.NewResolver(row)}
}

// line decides how the calls of a cell on a UTC day are priced: by the tenant's price, else by the cost that they
// state, else by the list price.
func (p *Pricer) line(c cell, dayBucket int64) line {
	if c.kind == otherFailure {
		return line{isOtherFailure: true}
	}
	if c.class() != callClass {
		return line{isTool: c.tool != "", score: c.score, label: c.label}
	}
	if tier, isMarked := recorded.CutAudioMark(c.serviceTier); isMarked {
		c.serviceTier = prices.NormalServiceTier(tier)
		c.media = prices.OnlyUncountedAudio
	}
	rate, name := p.rates.Rate(prices.Call{
		Host: c.host, Model: c.model, ServiceTier: c.serviceTier, TierSize: c.size, Day: dayBucket, Media: c.media,
	})
	stated := c.statesCost && p.currency == prices.USD
	if rate == nil {
		return line{model: name, kind: c.kind, stated: stated, media: c.media}
	}
	switch lacks := rate.Lacks(c.media); {
	case lacks != "" && stated:
		return line{model: name, kind: c.kind, stated: true}
	case lacks != "":
		return line{model: name, kind: c.kind, media: c.media, lacks: lacks}
	}
	l := line{model: c.model, host: c.host, kind: c.kind, rate: rate, stated: rate.Listed && stated, media: c.media}
	if !l.stated && !rate.IsFor(c.serviceTier) {
		l.unpricedTier = c.serviceTier
	}
	return l
}

// setMedia divides the tokens of a call, which must be set, among its media. No medium gets more tokens than are left.
// m may be nil.
func (f *contribution) setMedia(m *pb.MediaUsage) {
	if m == nil {
		return
	}
	c := &f.counters
	var units [prices.NumUnits]int64
	uncached := c[uncachedTokens]
	cached := c[cachedTokens]
	output := c[completionTokens]
	take := func(from *int64, wanted int64) int64 {
		taken := min(*from, amount(wanted))
		*from -= taken
		return taken
	}
	units[prices.CachedAudioInput] = take(&cached, m.CachedAudioTokens)
	units[prices.CachedImageInput] = take(&cached, m.CachedImageTokens)
	audio := amount(m.AudioInputTokens) - units[prices.CachedAudioInput]
	images := amount(m.ImageInputTokens) - units[prices.CachedImageInput]
	units[prices.AudioInput] = take(&uncached, audio)
	units[prices.ImageInput] = take(&uncached, images)
	// A provider may not say which tokens were cached. They count as text, except for media that the uncached ones cannot hold.
	units[prices.CachedAudioInput] += take(&cached, audio-units[prices.AudioInput])
	units[prices.CachedImageInput] += take(&cached, images-units[prices.ImageInput])
	units[prices.AudioOutput] = take(&output, m.AudioOutputTokens)
	units[prices.ImageOutput] = take(&output, m.ImageOutputTokens)
	if c[withoutTokens] > 0 {
		f.countOutOfRange(m.AudioMs, m.Characters, m.Images)
		units[prices.Milliseconds] = amount(m.AudioMs)
		units[prices.Characters] = amount(m.Characters)
		units[prices.Images] = amount(m.Images)
	}
	copy(c[mediaCounts:], units[:])
	f.media = prices.MediaOf(units, m)
}

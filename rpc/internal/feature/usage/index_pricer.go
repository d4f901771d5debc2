package usage

// This file finds the price of a cell.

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

// setMedia sets the media of a call whose tokens are set. m may be nil.
func (f *contribution) setMedia(m *pb.MediaUsage) {
	if m == nil {
		return
	}
	c := &f.counters
	var n [prices.NumUnits]int64
	uncached := c[uncachedTokens]
	cached := c[cachedTokens]
	output := c[completionTokens]
	take := func(from *int64, wanted int64) int64 {
		taken := min(*from, amount(wanted))
		*from -= taken
		return taken
	}
	n[prices.CachedAudioInput] = take(&cached, m.CachedAudioTokens)
	n[prices.CachedImageInput] = take(&cached, m.CachedImageTokens)
	audio := amount(m.AudioInputTokens) - n[prices.CachedAudioInput]
	images := amount(m.ImageInputTokens) - n[prices.CachedImageInput]
	n[prices.AudioInput] = take(&uncached, audio)
	n[prices.ImageInput] = take(&uncached, images)
	// A usage may not say what was cached. That is then text, unless there is too little text.
	n[prices.CachedAudioInput] += take(&cached, audio-n[prices.AudioInput])
	n[prices.CachedImageInput] += take(&cached, images-n[prices.ImageInput])
	n[prices.AudioOutput] = take(&output, m.AudioOutputTokens)
	n[prices.ImageOutput] = take(&output, m.ImageOutputTokens)
	if c[withoutTokens] > 0 {
		f.countOutOfRange(m.AudioMs, m.Characters, m.Images)
		n[prices.Milliseconds] = amount(m.AudioMs)
		n[prices.Characters] = amount(m.Characters)
		n[prices.Images] = amount(m.Images)
	}
	copy(c[mediaCounts:], n[:])
	f.media = prices.MediaOf(n, m)
}

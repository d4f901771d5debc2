package usage

// This file defines the counters and histograms that rows hold. Both can be subtracted.

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
)

// The counters of totals, in stored order. Trailing zeros are not stored, so those that index rows need come first.
const (
	count = iota
	failures
	durationSum
	withoutTokens
	promptTokens
	completionTokens
	totalTokens
	uncachedTokens // input that was neither read from the provider's cache nor written to it
	cachedTokens
	cacheCreationTokens
	reasoningTokens
	firstTokenSum
	// A stated cost is in millionths of a dollar, and its remainder in billionths of those, so that sums are exact.
	statedMicros
	statedRemainder
	lostTokens      // input that missed the prompt cache
	rewrittenTokens // the part of it that was written to the cache again
	numericScores
	scoreUnits // the whole part of their values; the fractions are stored like a stated cost
	// The shares of cacheCreationTokens and of rewrittenTokens that were cached for one hour.
	hourCacheTokens
	hourRewrittenTokens
	outOfRange // stated values that the other counters leave out
	// These count the steps that were recorded from feature level 6 on, and the traces of those steps.
	abandonments
	pauses
	webSearches // of the calls that were recorded from feature level 8 on
	// billedSteps is the part of count that are no calls, but billed steps of other models within a call.
	billedSteps
	// mediaCounts is the first of the counters for each prices.Unit, of the calls that were recorded from feature level 9 on.
	mediaCounts
	numCounters = mediaCounts + prices.NumUnits
)

// totals are the sums over some calls, or over some tool invocations. They can be subtracted as well as added.
type totals struct {
	counters               [numCounters]int64
	durations, firstTokens histogram
}

func (t *totals) add(other *totals, sign int64) {
	for i, n := range other.counters {
		t.counters[i] += sign * n
	}
	t.durations.add(other.durations, sign)
	t.firstTokens.add(other.firstTokens, sign)
}

func (t *totals) setStated(value float64) {
	micros, rest := math.Modf(value * 1e6)
	t.counters[statedMicros], t.counters[statedRemainder] = int64(micros), int64(math.Round(rest*1e9))
}

func (t *totals) stated() float64 {
	return (float64(t.counters[statedMicros]) + float64(t.counters[statedRemainder])/1e9) / 1e6
}

func (t *totals) isZero() bool {
	return t.counters == [numCounters]int64{} && len(t.durations)+len(t.firstTokens) == 0
}

func (t *totals) append(b []byte) []byte {
	b = t.firstTokens.append(t.durations.append(b))
	end := numCounters
	for end > 0 && t.counters[end-1] == 0 {
		end--
	}
	for _, n := range t.counters[:end] {
		b = appendNumber(b, n)
	}
	return b
}

func appendNumber(b []byte, n int64) []byte { return binary.AppendUvarint(b, uint64(n)) }

// decode replaces t and reuses its memory. An absent row is zero.
func (t *totals) decode(value []byte) error {
	*t = totals{durations: t.durations[:0], firstTokens: t.firstTokens[:0]}
	if len(value) == 0 {
		return nil
	}
	d := decoder{rest: value}
	t.durations, t.firstTokens = d.histogram(t.durations), d.histogram(t.firstTokens)
	for i := 0; i < numCounters && len(d.rest) > 0; i++ {
		t.counters[i] = d.number()
	}
	return d.err
}

// A histogram counts durations in milliseconds: exactly below 64, and above that in 32 bins for each power of two. It
// holds the bins that are not empty, in order. Unlike HdrHistogram's or a t-digest's, its counts can be subtracted.
type histogram []bin

type bin struct{ index, count int64 }

const binsPerOctave = 32

func binOf(ms int64) int64 {
	shift := max(0, bits.Len64(uint64(ms))-bits.Len64(binsPerOctave))
	return int64(shift)*binsPerOctave + ms>>shift
}

// middle returns the duration that stands for a bin.
func (b bin) middle() float64 {
	shift := max(0, b.index/binsPerOctave-1)
	return float64((b.index-shift*binsPerOctave)<<shift) + float64(int64(1)<<shift-1)/2
}

func (h *histogram) add(other histogram, sign int64) {
	bins, i := *h, 0
	for _, b := range other {
		for i < len(bins) && bins[i].index < b.index {
			i++
		}
		if i == len(bins) || bins[i].index != b.index {
			bins = slices.Insert(bins, i, bin{index: b.index})
		}
		bins[i].count += sign * b.count
		if bins[i].count == 0 {
			bins = slices.Delete(bins, i, i+1)
		}
	}
	*h = bins
}

func (h histogram) append(b []byte) []byte {
	b = appendNumber(b, int64(len(h)))
	for _, bin := range h {
		b = appendNumber(appendNumber(b, bin.index), bin.count)
	}
	return b
}

func (h histogram) size() (n int64) {
	for _, b := range h {
		n += b.count
	}
	return n
}

// percentile returns the duration of the nearest rank.
func (h histogram) percentile(p int64) float64 {
	rank := (h.size()*p + 99) / 100
	for _, b := range h {
		rank -= b.count
		if rank <= 0 {
			return b.middle()
		}
	}
	return 0
}

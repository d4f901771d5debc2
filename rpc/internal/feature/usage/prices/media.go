package prices

// A token of audio can cost sixteen times one of text, so it must never get the price of text. This file prices audio and
// images, and decides when a call is unpriced instead. For example, a call with audio is unpriced if the tenant's price
// has none for audio, and the list prices are switched off.

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The units of media, in stored order. No token is in two of them.
const (
	AudioInput = iota
	CachedAudioInput
	AudioOutput
	ImageInput
	CachedImageInput
	ImageOutput
	Milliseconds
	Characters
	Images
	NumUnits
)

// units has the flag of `price set` for each unit, and how many of the unit its price is for.
var units = [NumUnits]struct {
	flag string
	per  float64
}{
	AudioInput: {"audio-input", 1e6}, CachedAudioInput: {"cached-audio-input", 1e6}, AudioOutput: {"audio-output", 1e6},
	ImageInput: {"image-input", 1e6}, CachedImageInput: {"cached-image-input", 1e6}, ImageOutput: {"image-output", 1e6},
	Milliseconds: {"per-minute", 60_000}, Characters: {"characters", 1e6}, Images: {"per-image", 1},
}

// Media says which units a call has: a digit for each, then a colon and the kind of its images. It is ":" for a call
// that is known to have only text, and empty if the call does not say. It is stored.
type Media string

// uncountedAudio begins the Media of a call whose input has audio that its usage does not count apart.
const uncountedAudio = "?"

// OnlyUncountedAudio is the Media of such a call if it counts no other unit either.
const OnlyUncountedAudio Media = uncountedAudio + ":"

// MediaOf returns the Media of a call with some counts.
func MediaOf(counts [NumUnits]int64, stated *pb.MediaUsage) Media {
	var used []byte
	if stated.HasAudio && counts[AudioInput]+counts[CachedAudioInput]+counts[Milliseconds] == 0 {
		used = append(used, uncountedAudio...)
	}
	for unit, n := range counts {
		if n > 0 {
			used = append(used, '0'+byte(unit))
		}
	}
	imageKind := stated.ImageKind
	if counts[Images] == 0 || len(imageKind) > maxImageKindBytes {
		imageKind = ""
	}
	return Media(string(used) + ":" + imageKind)
}

// ImageKind returns the quality and the size of the images.
func (m Media) ImageKind() string {
	_, kind, _ := strings.Cut(string(m), ":")
	return kind
}

// Breakdown is what [Rate.Lacks] returns if no price would help, because the call does not say what it used.
const Breakdown = "breakdown"

// Lacks returns the flag of a price that a call needs and the rate does not have, or [Breakdown], or "".
func (r *Rate) Lacks(m Media) string {
	used, kind, _ := strings.Cut(string(m), ":")
	used, isUncounted := strings.CutPrefix(used, uncountedAudio)
	audioCostsOtherwise := r.media.AudioInput != nil && *r.media.AudioInput != r.GetInput()
	countsNothing := m == "" || isUncounted && used == ""
	if r.needsMedia && countsNothing || isUncounted && audioCostsOtherwise {
		return Breakdown
	}
	for _, digit := range []byte(used) {
		if unit := int(digit - '0'); unit < NumUnits && r.unitPrice(unit, kind) == nil {
			return units[unit].flag
		}
	}
	return ""
}

// isMediaModel reports whether a model's calls are likely to have more than text: it has a media price that is not for
// input tokens.
func isMediaModel(m *pb.MediaPrices) bool {
	return cmp.Or(m.AudioOutput, m.ImageOutput, m.PerMinute, m.Characters, m.PerImage) != nil || len(m.PerImageKind) > 0
}

// unitPrice returns the price of a unit, or nil. Providers bill the images in an input like its text, unless they list a price.
func (r *Rate) unitPrice(unit int, imageKind string) *float64 {
	m := r.media
	if price, ok := m.PerImageKind[imageKind]; ok && unit == Images {
		return &price
	}
	return [NumUnits]*float64{
		AudioInput:       m.AudioInput,
		CachedAudioInput: cmp.Or(m.CachedAudioInput, m.AudioInput),
		AudioOutput:      m.AudioOutput,
		ImageInput:       cmp.Or(m.ImageInput, r.Input),
		CachedImageInput: cmp.Or(m.CachedImageInput, m.ImageInput, r.CachedInput, r.Input),
		ImageOutput:      m.ImageOutput,
		Milliseconds:     m.PerMinute,
		Characters:       m.Characters,
		Images:           m.PerImage,
	}[unit]
}

func (r *Rate) mediaCost(c Counts) (sum float64) {
	for unit, n := range c.Media {
		if n == 0 {
			continue
		}
		if price := r.unitPrice(unit, c.ImageKind); price != nil {
			sum += float64(n) * *price / units[unit].per
		}
	}
	return sum
}

// withListedMedia completes a tenant's rate with the media prices that the list has for a call. rates are those of its model.
func (r *Resolver) withListedMedia(own *Rate, rates []*Rate, c Call) *Rate {
	if own.Listed || c.Media == "" {
		return own
	}
	i := slices.IndexFunc(rates, func(rate *Rate) bool { return rate.Listed && rate.covers(c) })
	if i < 0 {
		return own
	}
	key := [2]*Rate{own, rates[i]}
	if r.completed[key] == nil {
		both := *own
		both.media = mergedMedia(rates[i].media, own.media)
		both.FirstDay = max(own.FirstDay, rates[i].FirstDay)
		both.Rank = own.Rank + len(rates)*i // differs for each pair of rates
		r.completed[key] = &both
	}
	return r.completed[key]
}

// mergedMedia returns the prices of over, and those of base that it lacks. Either may be nil.
func mergedMedia(base, over *pb.MediaPrices) *pb.MediaPrices {
	merged := &pb.MediaPrices{}
	proto.Merge(merged, base)
	if over != nil && over.PerImage != nil { // it is for all kinds that over does not name
		merged.PerImageKind = nil
	}
	proto.Merge(merged, over)
	return merged
}

// HasMedia reports whether a price or one of its tiers has media prices.
func HasMedia(p *pb.ModelPrice) bool {
	return p.Media != nil || slices.ContainsFunc(p.Tiers, func(t *pb.PriceTier) bool { return t.Media != nil })
}

// mediaOrNil returns a copy of the known fields, or nil if there are none.
func mediaOrNil(m *pb.MediaPrices) *pb.MediaPrices {
	known := mergedMedia(nil, m)
	known.ProtoReflect().SetUnknown(nil)
	if proto.Size(known) == 0 {
		return nil
	}
	return known
}

// Limits of the prices by kind of image.
const (
	maxImageKinds     = 64
	maxImageKindBytes = 32
)

func checkMedia(prefix string, m *pb.MediaPrices) error {
	for field, value := range m.ProtoReflect().Range {
		if field.IsMap() {
			continue
		}
		if err := checkAmount(prefix+field.TextName(), new(value.Float())); err != nil {
			return err
		}
	}
	kinds := m.GetPerImageKind()
	prefix += "per_image_kind"
	if len(kinds) > maxImageKinds {
		return graph.Invalidf(prefix, "has %d entries, at most %d", len(kinds), maxImageKinds)
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		if kind == "" || len(kind) > maxImageKindBytes || kind != strings.ToLower(kind) {
			return graph.Invalidf(prefix, "%.64q is not a kind such as high/1024x1024, in lower case and at most %d bytes", kind, maxImageKindBytes)
		}
		if err := checkAmount(prefix, new(kinds[kind])); err != nil {
			return err
		}
	}
	return nil
}

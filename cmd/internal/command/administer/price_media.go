package administer

import (
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// mediaFlags are the flags of `price set` for audio and images.
type mediaFlags struct {
	audioInput, cachedAudioInput, audioOutput *string
	imageInput, cachedImageInput, imageOutput *string
	perMinute, characters                     *string
	perImage                                  []string
}

func (m *mediaFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.Var(cli.OptionalText{Value: &m.audioInput}, "audio-input", "price of audio tokens in the input (default: the list price)")
	f.Var(cli.OptionalText{Value: &m.cachedAudioInput}, "cached-audio-input", "price of cached audio tokens (default: the list price, or --audio-input)")
	f.Var(cli.OptionalText{Value: &m.audioOutput}, "audio-output", "price of audio tokens in the output (default: the list price)")
	f.Var(cli.OptionalText{Value: &m.imageInput}, "image-input", "price of image tokens in the input (default: the list price, or INPUT_PRICE)")
	f.Var(cli.OptionalText{Value: &m.cachedImageInput}, "cached-image-input", "price of cached image tokens (default: the list price, --image-input or --cached-input)")
	f.Var(cli.OptionalText{Value: &m.imageOutput}, "image-output", "price of image tokens in the output (default: the list price)")
	f.Var(cli.OptionalText{Value: &m.perMinute}, "per-minute", "price of a minute of audio, for a transcription without tokens")
	f.Var(cli.OptionalText{Value: &m.characters}, "characters", "price of a million characters, for speech without tokens")
	f.StringArrayVar(&m.perImage, "per-image", nil, "price of a generated image without tokens, or QUALITY/SIZE=PRICE; repeatable")
}

// prices returns nil if no flag is set. parse returns nil for an absent flag, and after an error.
func (m *mediaFlags) prices(parse func(flag string, text *string) *float64) *pb.MediaPrices {
	p := &pb.MediaPrices{
		AudioInput:       parse("--audio-input", m.audioInput),
		CachedAudioInput: parse("--cached-audio-input", m.cachedAudioInput),
		AudioOutput:      parse("--audio-output", m.audioOutput),
		ImageInput:       parse("--image-input", m.imageInput),
		CachedImageInput: parse("--cached-image-input", m.cachedImageInput),
		ImageOutput:      parse("--image-output", m.imageOutput),
		PerMinute:        parse("--per-minute", m.perMinute),
		Characters:       parse("--characters", m.characters),
		PerImageKind:     map[string]float64{},
	}
	for _, text := range m.perImage {
		kind, amount, hasKind := strings.Cut(text, "=")
		if !hasKind {
			p.PerImage = parse("--per-image", &text)
		} else if price := parse("--per-image", &amount); price != nil {
			p.PerImageKind[strings.ToLower(kind)] = *price
		}
	}
	if proto.Size(p) == 0 {
		return nil
	}
	return p
}

package message

// Audio and images have prices of their own, and every provider and library names their tokens differently:
//
//	input_token_details.audio_tokens    promptTokensDetails: [{modality: AUDIO}]    gen_ai.usage.audio.input_tokens
//
// The names are made of the same few words, so this file reads a count by its words. None of it changes [Usage].

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

var (
	// mediaWords maps each word that the name of such a count may have to its meaning.
	mediaWords = map[string]string{
		"audio": "audio", "image": "image", "video": "video", "text": "text",
		"input": "input", "prompt": "input", "cache": "cached", "cached": "cached",
		"output": "output", "completion": "output", "candidates": "output", "response": "output",
		"token": "", "tokens": "", "details": "", "read": "", "by": "", "modality": "",
	}
	modalities = []string{"audio", "image", "video", "text"}
	// mediaSides is in ascending precedence: the name of a cached count may also say "input".
	mediaSides = []string{"", "input", "output", "cached"}
)

// addMedia notes a member of a usage object if it counts the tokens of one modality. name is in snake case.
func (t *tally) addMedia(name string, n int64) {
	if !slices.ContainsFunc(modalities, func(m string) bool { return strings.Contains(name, m) }) {
		return
	}
	var modality, side string
	for word := range strings.FieldsFuncSeq(name, func(r rune) bool { return r == '_' || r == '.' }) {
		meaning, known := mediaWords[word]
		switch {
		case !known:
			return
		case slices.Contains(modalities, meaning):
			modality = meaning
		case slices.Index(mediaSides, meaning) > slices.Index(mediaSides, side):
			side = meaning
		}
	}
	if t.media == nil {
		t.media = map[string]int64{}
	}
	key := modality + " " + side
	t.media[key] = max(t.media[key], n) // libraries repeat a count under several names
}

// addModalities reads Gemini's lists of counts by modality.
func (t *tally) addModalities(o object) {
	for key := range o {
		if !listsModalities(key) {
			continue
		}
		for _, entry := range o.objects(key) {
			if n, ok := number(entry.value("tokenCount", "token_count", "tokens")); ok && n >= 0 && n <= MaxTokens {
				t.addMedia(snakeCase(key)+"."+strings.ToLower(entry.text("modality")), int64(n))
			}
		}
	}
}

func listsModalities(key string) bool {
	endsIn := func(end string) bool { return strings.HasSuffix(key, end) }
	return endsIn("TokensDetails") || endsIn("_tokens_details") || endsIn("_by_modality")
}

// IsUsageList reports whether [ReadUsage] reads a list in a member of a usage object.
func IsUsageList(key string) bool {
	return listsModalities(key) || slices.Contains([]string{"cacheDetails", "iterations", "grounding_tool_count"}, key)
}

// mediaUsage returns nil unless the object counts audio or images, or says that the output is text.
func (t *tally) mediaUsage() *pb.MediaUsage {
	if t.media == nil {
		return nil
	}
	n := t.media
	m := &pb.MediaUsage{
		AudioInputTokens:  n["audio input"],
		CachedAudioTokens: n["audio cached"],
		AudioOutputTokens: n["audio output"],
		ImageInputTokens:  n["image input"] + n["video input"],
		CachedImageTokens: n["image cached"] + n["video cached"],
		ImageOutputTokens: n["image output"],
	}
	if _, hasText := n["text output"]; !hasText && proto.Size(m) == 0 {
		return nil
	}
	return m
}

// MediaDetails returns the member `details` of a usage object, from which [ReadUsage] reads the tokens of m. m may be nil.
func MediaDetails(m *pb.MediaUsage) map[string]any {
	if m == nil {
		return nil
	}
	return map[string]any{
		"audio_input": m.AudioInputTokens, "audio_cached": m.CachedAudioTokens, "audio_output": m.AudioOutputTokens,
		"image_input": m.ImageInputTokens, "image_cached": m.CachedImageTokens, "image_output": m.ImageOutputTokens,
		"text_output": 0,
	}
}

// HighestMedia returns the highest of each count of two reports, either of which may be nil. It changes neither.
func HighestMedia(a, b *pb.MediaUsage) *pb.MediaUsage {
	if a == nil || b == nil {
		return proto.CloneOf(cmp.Or(a, b))
	}
	highest := proto.CloneOf(a)
	highest.ImageKind = cmp.Or(a.ImageKind, b.ImageKind)
	highest.HasAudio = a.HasAudio || b.HasAudio
	for field, value := range b.ProtoReflect().Range {
		if field.Kind() == protoreflect.Int64Kind && value.Int() > a.ProtoReflect().Get(field).Int() {
			highest.ProtoReflect().Set(field, value)
		}
	}
	return highest
}

// HasRecording reports whether the message has or refers to audio, and not only its transcript.
func (m Message) HasRecording() bool {
	return slices.ContainsFunc(m.Parts, func(p Part) bool { return p.Kind == Audio && cmp.Or(p.Data, p.URL, p.FileID) != "" })
}

// imageSetting matches a quality or a size. Nothing else of a sender's text gets into the kind of an image.
var imageSetting = regexp.MustCompile(`^([a-z]{1,12}|\d{1,5}(x\d{1,5}|k))$`)

// imageKind returns the quality and the size in the first object that has each, such as "high/1024x1024".
func imageKind(from ...object) string {
	var settings []string
	for _, names := range [][]string{{"quality"}, {"size", "image_size", "imageSize", "sampleImageSize"}} {
		for _, o := range from {
			if text := strings.ToLower(o.text(names...)); text != "auto" && imageSetting.MatchString(text) {
				settings = append(settings, text)
				break
			}
		}
	}
	return strings.Join(settings, "/")
}

const (
	// imageTool is the type of OpenAI's hosted tool, which an image model runs and bills beside the call.
	imageTool = "image_generation"
	// defaultImageModel runs that tool if its definition names no model.
	defaultImageModel = "gpt-image-2.6-sunburst"
)

// ImageToolIn returns the model and the tokens that a response body states for the image tool, or nil.
func ImageToolIn(body map[string]any) *Step {
	o := object(body)
	tools, _ := asList(o["tools"])
	counts, _ := readUsage(o.object("tool_usage").object("image_gen"), false) // without valid tokens, the images are counted
	step := Step{Kind: imageTool, Model: imageToolModel(tools)}
	if counts.Usage != nil && counts.Usage.Completion > 0 {
		step.Usage = *counts.Usage
		step.Media = withImageOutput(counts.Media, counts.Usage)
	}
	if step.Model == "" && step.Media == nil {
		return nil
	}
	return &step
}

func imageToolModel(tools []any) string {
	for _, v := range tools {
		if tool, _ := asObject(v); tool.text("type") == imageTool {
			return tool.text("model")
		}
	}
	return ""
}

// withImageOutput completes the counts of an image model: output that is not told apart is images.
func withImageOutput(m *pb.MediaUsage, u *Usage) *pb.MediaUsage {
	if m.GetImageOutputTokens() > 0 {
		return m
	}
	return HighestMedia(m, &pb.MediaUsage{ImageOutputTokens: u.Completion})
}

// ImageSteps returns what the image tool bills for a call: the tokens that the response states, or else the images in
// the reply, by kind. stated, which is a result of [ImageToolIn], and reply may be nil.
func ImageSteps(stated *Step, tools []any, reply *Message) (steps []Step) {
	model := func() string { return cmp.Or(cmp.Or(stated, &Step{}).Model, imageToolModel(tools), defaultImageModel) }
	if stated != nil && stated.Media != nil {
		return []Step{{Kind: imageTool, Model: model(), Usage: stated.Usage, Media: stated.Media}}
	}
	if reply == nil || !reply.Has(Other) {
		return nil
	}
	images := map[string]int64{}
	for _, p := range reply.Parts {
		o := p.other()
		if o.text("type") == imageTool+"_call" && (o["result"] != nil || o.text("status") == "completed") {
			images[imageKind(o)]++
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(images)) {
		steps = append(steps, Step{Kind: imageTool, Model: model(), Media: &pb.MediaUsage{Images: images[kind], ImageKind: kind}})
	}
	return steps[:min(len(steps), maxOtherSteps)]
}

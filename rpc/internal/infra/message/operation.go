package message

// A transcription, speech or a generated image is no chat, so its bodies have no messages. This file derives them, and
// what the call is billed for, from the forms of OpenAI and Google:
//
//	{"model": "tts-1", "input": "Hello"}  →  user: Hello; assistant: audio without data; 5 characters

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An Operation is a kind of call other than chat.
type Operation string

// The operations.
const (
	Transcription   Operation = "transcription"
	Speech          Operation = "speech"
	ImageGeneration Operation = "image"
)

// IsKnown reports whether op is one of the operations.
func (op Operation) IsKnown() bool {
	return op == Transcription || op == Speech || op == ImageGeneration
}

// operationSettings are the members of a request that are kept as its parameters, in snake case.
var operationSettings = strings.Fields(`language temperature response_format voice speed n size quality style background
	output_format output_compression input_fidelity moderation number_of_images sample_count aspect_ratio image_size
	sample_image_size negative_prompt guidance_scale seed edit_mode person_generation`)

// ParseRequest reads the fields of a request. One that has messages is read by the function [ParseRequest]. The error is
// an [*Error].
func (op Operation) ParseRequest(v any) (Request, error) {
	o, isObject := asObject(v)
	_, isChat := asList(o.value(listMembers...))
	if !isObject || isChat || o["contents"] != nil { // as for Gemini's speech
		return ParseRequest(v)
	}
	r := Request{Model: o.text("model"), User: o.text("user", "safety_identifier"), Parameters: map[string]any{}}
	for _, group := range []object{o, o.object("config", "parameters")} {
		for name, value := range group {
			if value != nil && slices.Contains(operationSettings, snakeCase(name)) {
				r.Parameters[name] = value
			}
		}
	}
	var system, user Message
	switch op {
	case Transcription:
		system = NewText(System, o.text("prompt"))
		user = Message{Role: User, Parts: []Part{unstoredAudio(o.text("file"))}}
	case Speech:
		system = NewText(System, o.text("instructions"))
		user = NewText(User, o.text("input"))
	case ImageGeneration:
		user = imagePrompt(o)
	}
	r.Messages = slices.DeleteFunc([]Message{system, user}, func(m Message) bool { return len(m.Parts) == 0 })
	return r, nil
}

// unstoredAudio returns the part that [Parse] makes of audio without data. It marks an input as incomplete.
func unstoredAudio(filename string) Part {
	part := map[string]any{"type": "audio"}
	isAudioItself := len(filename) > 255 || strings.HasPrefix(filename, "data:")
	if filename != "" && !isAudioItself {
		part["filename"] = filename
	}
	return Part{Kind: Other, Text: JSONText(part)}
}

func imagePrompt(request object) Message {
	m := Message{Role: User}
	for _, o := range append(request.objects("instances"), request) {
		m.addText(Text, o.text("prompt"))
		for _, image := range slices.Concat(o.objects("images"), o.objects("reference_images"), o.objects("referenceImages")) {
			m.addImage(image, "")
		}
		m.addImage(o.object("mask"), "")
	}
	return m
}

// addImage adds an image of OpenAI or Imagen, and reports whether there is one. format is the default, such as "png".
func (m *Message) addImage(o object, format string) bool {
	if inner := o.object("image", "reference_image", "referenceImage"); inner != nil {
		o = inner
	}
	plain := object{
		"data":       o.text("b64_json", "image_bytes", "imageBytes", "bytesBase64Encoded"),
		"file_id":    o["file_id"],
		"url":        o.text("url", "image_url", "gcs_uri", "gcsUri"),
		"media_type": o.text("mime_type", "mimeType"),
	}
	if plain["data"] != "" && plain["media_type"] == "" {
		subtype := cmp.Or(o.text("output_format"), format, "png")
		plain["media_type"] = "image/" + strings.Replace(subtype, "svg", "svg+xml", 1)
	}
	part, ok := mediaPart(plain, "image")
	if ok {
		m.add(part)
	}
	return ok
}

// ParseResponse reads a response body, or the last event of a stream. v may be nil. The error is an [*Error].
func (op Operation) ParseResponse(v, request any, failed bool) (r Response, err error) {
	o, _ := asObject(v)
	asked, _ := asObject(request)
	if o.value("candidates", "choices", "error") != nil {
		r, err = ParseResponse(v)
	} else {
		r.Model = o.text("model")
		err = r.addUsage(o)
	}
	failedWithoutBody := failed && v == nil
	if failedWithoutBody || r.Error != "" || err != nil {
		return r, err
	}
	reply := Message{Role: Assistant}
	billed := &pb.MediaUsage{}
	switch op {
	case Transcription:
		text, _ := v.(string)
		reply.addText(Text, cmp.Or(text, o.text("text")))
		billed.AudioMs = transcribedMs(o)
	case Speech:
		r.Messages = nil
		reply.Parts = []Part{unstoredAudio("")}
		billed.Characters = int64(utf8.RuneCountInString(asked.text("input")))
	case ImageGeneration:
		billed.Images = reply.addGenerated(o, cmp.Or(o.text("output_format"), asked.text("output_format")))
		billed.ImageKind = imageKind(o, asked, asked.object("config", "parameters"))
	}
	if len(r.Messages) == 0 && len(reply.Parts) > 0 {
		r.Messages = []Message{reply}
	}
	switch {
	case r.Usage != nil && r.Usage.Prompt+r.Usage.Completion > 0:
		r.Media = op.mediaTokens(r.Media, r.Usage)
	case billed.AudioMs+billed.Characters+billed.Images > 0:
		r.Media = billed
	}
	return r, nil
}

// transcribedMs returns the length of the audio that a response states, or 0.
func transcribedMs(response object) int64 {
	const maxSeconds = 1e9
	seconds, ok := number(cmp.Or(response.object("usage")["seconds"], response["duration"]))
	if ok && seconds > 0 && seconds < maxSeconds {
		return int64(math.Round(seconds * 1000))
	}
	return 0
}

// addGenerated adds the images of a response, and returns their number.
func (m *Message) addGenerated(response object, format string) (images int64) {
	all := []object{response} // the event of a stream has its image itself
	for _, key := range []string{"data", "generated_images", "generatedImages", "predictions"} {
		all = append(all, response.objects(key)...)
	}
	for _, o := range all {
		m.addText(Text, o.text("revised_prompt", "enhanced_prompt", "enhancedPrompt"))
		m.addText(Refusal, o.text("rai_filtered_reason", "raiFilteredReason"))
		if m.addImage(o, format) {
			images++
		}
	}
	return images
}

// mediaTokens completes the counts of a usage that does not tell the modalities apart.
func (op Operation) mediaTokens(stated *pb.MediaUsage, u *Usage) *pb.MediaUsage {
	switch {
	case op == Transcription && stated.GetAudioInputTokens() == 0:
		return HighestMedia(stated, &pb.MediaUsage{AudioInputTokens: u.Prompt})
	case op == Speech && stated.GetAudioOutputTokens() == 0:
		return HighestMedia(stated, &pb.MediaUsage{AudioOutputTokens: u.Completion})
	case op == ImageGeneration:
		return withImageOutput(stated, u)
	}
	return stated
}

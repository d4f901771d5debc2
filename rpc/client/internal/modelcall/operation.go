package modelcall

// Transcriptions, speech and generated images are sent as forms or answered with audio, but a call is recorded as JSON.
// This file converts them, and leaves out the audio. The server reads the providers' fields:
//
//	a form with model=whisper-1 and the file call.mp3  →  {"model": "whisper-1", "file": "call.mp3"}

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

var operations = map[Kind]string{
	Transcription: string(message.Transcription), Speech: string(message.Speech), Image: string(message.ImageGeneration),
}

// IsAudio reports whether the response is audio. Status must be set.
func (e *Exchange) IsAudio(contentType string) bool {
	isText := strings.Contains(contentType, "json") || strings.Contains(contentType, "event-stream")
	return e.kind == Speech && e.Status < http.StatusMultipleChoices && !isText
}

// asksOnlyForAudio reports whether a request to Gemini is for speech.
func asksOnlyForAudio(request object) bool {
	modalities := member[[]any](request, "generationConfig", "responseModalities")
	return len(modalities) == 1 && strings.EqualFold(member[string](modalities[0]), "audio")
}

func (e *Exchange) translateOperation(sent []byte) error {
	request, err := e.fields(sent)
	isCall := request["model"] != nil || request["prompt"] != nil || request["images"] != nil
	if err != nil || !isCall {
		return ErrNotACall
	}
	received, err := e.Response.decompress()
	if err != nil {
		return err
	}
	var r reply
	var output any
	if e.Status >= http.StatusMultipleChoices {
		r.failure = fmt.Sprintf("HTTP %d: %s", e.Status, received)
	} else {
		output, r = e.readOutput(received)
	}
	e.setError(&r)
	e.Call.Operation = operations[e.kind]
	switch {
	case r.failure != "":
		e.Call.FinishReason = "error"
		output = nil
	case !r.complete:
		e.Call.FinishReason = "abandoned"
	}
	input, err := json.Marshal(request)
	e.Call.InputJson = string(input)
	if err == nil && output != nil {
		e.Call.Output, err = structpb.NewValue(output)
	}
	return err
}

// fields returns the members of a JSON request or the fields of a form, with the model that the path names.
func (e *Exchange) fields(sent []byte) (request object, err error) {
	if mediaType, params, _ := mime.ParseMediaType(e.contentType); mediaType == "multipart/form-data" {
		request, err = formFields(multipart.NewReader(bytes.NewReader(sent), params["boundary"]))
	} else {
		err = json.Unmarshal(sent, &request)
	}
	if request != nil && e.model != "" {
		request["model"] = e.model
	}
	return request, err
}

// formFields reads a form as OpenAI's JSON request. Of uploaded audio it keeps the file name.
func formFields(form *multipart.Reader) (object, error) {
	fields := object{}
	for {
		part, err := form.NextPart()
		if errors.Is(err, io.EOF) {
			return fields, nil
		}
		if err != nil {
			return nil, err
		}
		name, _, _ := strings.Cut(part.FormName(), "[")
		isImage := name == "image" || name == "mask"
		if name == "file" {
			fields[name] = part.FileName()
			continue
		}
		isOtherUpload := part.FileName() != "" && !isImage
		if name == "known_speaker_references" || isOtherUpload { // these have audio too
			continue
		}
		data, err := io.ReadAll(part)
		if err != nil {
			return nil, err
		}
		if !isImage {
			fields[name] = string(data)
			continue
		}
		image := object{"image_url": "data:" + http.DetectContentType(data) + ";base64," + base64.StdEncoding.EncodeToString(data)}
		if name == "mask" {
			fields[name] = image
		} else {
			fields["images"] = append(member[[]any](fields, "images"), image)
		}
	}
}

// readOutput returns a JSON body, what the events of a stream add up to, or a transcript in plain text. It may be nil.
func (e *Exchange) readOutput(received []byte) (any, reply) {
	var body object
	if json.Unmarshal(received, &body) == nil && body != nil {
		return body, reply{complete: true, failure: failureOf(body)}
	}
	beginsWith := func(start string) bool { return bytes.HasPrefix(received, []byte(start)) }
	switch {
	case beginsWith("data:"), beginsWith("event:"), beginsWith(":"):
		return readOperationStream(parseEvents(received))
	case e.kind == Transcription && e.ReadToEnd:
		return strings.ToValidUTF8(string(received), "\uFFFD"), reply{complete: true}
	}
	return nil, reply{complete: e.ReadToEnd && e.kind == Speech}
}

func readOperationStream(events []any) (body object, r reply) {
	body = object{}
	var text strings.Builder
	for _, event := range events {
		r.failure = cmp.Or(r.failure, failureOf(event))
		switch kind := member[string](event, "type"); {
		case kind == "transcript.text.delta":
			text.WriteString(member[string](event, "delta"))
		case strings.HasSuffix(kind, ".done"):
			r.complete = true
			return member[object](event), r
		case strings.HasSuffix(kind, ".completed"): // one for each image
			r.complete = true
			body["data"] = append(member[[]any](body, "data"), event)
			body["usage"] = member[any](event, "usage")
		}
	}
	body["text"] = text.String()
	return body, r
}

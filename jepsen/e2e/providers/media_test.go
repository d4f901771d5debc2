package providers

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/openai/openai-go/v3"
	"google.golang.org/genai"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	sound = "the bytes of a sound"
	// photo is the signature of a PNG file.
	photo = "\x89PNG\r\n\x1a\n"
)

// serveMedia answers by the model that a request names. It checks no other field.
func serveMedia(w http.ResponseWriter, r *http.Request) {
	const imageUsage = `"usage":{"input_tokens":10,"output_tokens":1000,"input_tokens_details":{"text_tokens":10,"image_tokens":0}}`
	body, _ := io.ReadAll(r.Body) // a cut request gets the refusal
	for _, reply := range [][3]string{
		{"whisper-1", "application/json", `{"text":"Grüß dich","usage":{"type":"duration","seconds":60}}`},
		{"gpt-4o-transcribe", "text/event-stream", `data: {"type":"transcript.text.delta","delta":"Hallo"}` + "\n\n" +
			`data: {"type":"transcript.text.done","text":"Hallo","usage":{"type":"tokens","input_tokens":1000,"output_tokens":0}}` + "\n\n"},
		{"tts-1", "audio/mpeg", sound},
		{"gpt-image-1", "application/json", `{"data":[{"b64_json":"aGk="}],` + imageUsage + `}`},
		{"gpt-image-2", "text/event-stream", `data: {"type":"image_generation.partial_image","b64_json":"aA=="}` + "\n\n" +
			`data: {"type":"image_generation.completed","b64_json":"aGk=",` + imageUsage + "}\n\n"},
		{"preview-tts", "application/json", `{"candidates":[{"content":{"parts":[{"inlineData":{"mimeType":"audio/L16","data":"U09VTkQ="}}]}}],
			"usageMetadata":{"promptTokenCount":0,"candidatesTokenCount":100}}`},
		{"imagen", "application/json", `{"predictions":[{"bytesBase64Encoded":"aGk=","mimeType":"image/png"}]}`},
	} {
		if strings.Contains(r.URL.Path+string(body), reply[0]) {
			w.Header().Set("Content-Type", reply[1])
			fmt.Fprint(w, reply[2])
			return
		}
	}
	http.Error(w, `{"error":{"message":"no such model"}}`, http.StatusBadRequest)
}

func TestVoiceAndPicturesAreRecordedWithTheirCost(t *testing.T) {
	a := start(t, 1)
	provider := httptest.NewServer(http.HandlerFunc(serveMedia))
	defer provider.Close()
	recording := &http.Client{Transport: a.graph.Transport(nil)}
	s, ctx := newSDKs(t, provider.URL, recording), t.Context()
	upload := func(model string) openai.AudioTranscriptionNewParams {
		return openai.AudioTranscriptionNewParams{Model: model, File: openai.File(strings.NewReader(sound), "Notiz.m4a", "audio/mp4")}
	}
	_, err := s.openai.Audio.Transcriptions.New(ctx, upload("whisper-1"))
	must(t, err)
	must(t, read(s.openai.Audio.Transcriptions.NewStreaming(ctx, upload("gpt-4o-transcribe")), ""))
	speech, err := s.openai.Audio.Speech.New(ctx, openai.AudioSpeechNewParams{Model: "tts-1", Input: "Grüß dich!"})
	must(t, err)
	defer speech.Body.Close()
	if heard, err := io.ReadAll(speech.Body); string(heard) != sound {
		t.Errorf("the application got %q, %v", heard, err)
	}
	_, err = s.openai.Images.Edit(ctx, openai.ImageEditParams{
		Model: "gpt-image-1", Prompt: "Küche",
		Image: openai.ImageEditParamsImageUnion{OfFileArray: []io.Reader{openai.File(strings.NewReader(photo), "a.png", "image/png")}},
	})
	must(t, err)
	must(t, read(s.openai.Images.GenerateStreaming(ctx, openai.ImageGenerateParams{Model: "gpt-image-2", Prompt: "Küche"}), ""))
	if _, err := s.openai.Images.Generate(ctx, openai.ImageGenerateParams{Model: "refused", Prompt: "Küche"}); err == nil {
		t.Error("an unknown model was accepted")
	}
	_, err = s.google.Models.GenerateContent(ctx, "gemini-2.5-flash-preview-tts", genai.Text("Hallo"),
		&genai.GenerateContentConfig{ResponseModalities: []string{"AUDIO"}})
	must(t, err)
	vertex, err := genai.NewClient(ctx, &genai.ClientConfig{
		Backend: genai.BackendVertexAI, APIKey: apiKey, HTTPClient: recording, HTTPOptions: genai.HTTPOptions{BaseURL: provider.URL},
	})
	must(t, err)
	_, err = vertex.Models.GenerateImages(ctx, "imagen-4.0-generate-001", "Küche", nil) //nolint:staticcheck // applications still call it
	must(t, err)
	must(t, a.graph.Flush(ctx))

	want := map[string]string{
		"whisper-1": "0.006 Grüß dich", "gpt-4o-transcribe": "0.006 Hallo", "tts-1": "0.00015 Grüß dich!", "gpt-image-1": "0.04005 data:image/png;base64,iVBOR",
		"gpt-image-2": "0.03005 aGk=", "refused": "0 Küche", "gemini-2.5-flash-preview-tts": "0.001 Hallo", "imagen-4.0-generate-001": "0 aGk=",
	}
	calls, err := graphgrpc.NewUsageServiceClient(a.graph).ListCalls(ctx, &pb.ListCallsRequest{})
	must(t, err)
	if len(calls.Calls) != len(want) {
		t.Errorf("got %d calls, want %d", len(calls.Calls), len(want))
	}
	for _, call := range calls.Calls {
		seen, err := a.graph.Calls().GetContext(ctx, &pb.GetContextRequest{ResponseId: call.ResponseId})
		must(t, err)
		content := fmt.Sprint(seen)
		cost, text, _ := strings.Cut(want[call.Model], " ")
		if fmt.Sprint(call.GetCost()) != cost || !strings.Contains(content, text) || call.Failed != (call.Model == "refused") {
			t.Errorf("got %v with %s, want the cost %s and %q", call, content, cost, text)
		}
		if strings.Contains(content, sound) || strings.Contains(content, "U09VTkQ=") {
			t.Errorf("audio is stored: %s", content)
		}
	}
}

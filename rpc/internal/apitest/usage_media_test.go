package apitest

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// Usage objects as the providers send them.
const (
	audioChatUsage = `{"prompt_tokens":10000,"completion_tokens":3000,"total_tokens":13000,
		"prompt_tokens_details":{"audio_tokens":6000,"cached_tokens":0},"completion_tokens_details":{"audio_tokens":2000}}`
	realtimeUsage = `{"input_tokens":10000,"output_tokens":3000,"total_tokens":13000,
		"input_token_details":{"text_tokens":3000,"audio_tokens":6000,"image_tokens":1000,"cached_tokens":4000,
		"cached_tokens_details":{"text_tokens":1000,"audio_tokens":2500,"image_tokens":500}},
		"output_token_details":{"text_tokens":1000,"audio_tokens":2000}}`
	geminiAudioUsage = `{"promptTokenCount":10000,"candidatesTokenCount":3000,"cachedContentTokenCount":4000,
		"promptTokensDetails":[{"modality":"TEXT","tokenCount":4000},{"modality":"AUDIO","tokenCount":6000}],
		"cacheTokensDetails":[{"modality":"TEXT","tokenCount":1500},{"modality":"AUDIO","tokenCount":2500}]}`
	liveUsage = `{"prompt_token_count":10000,"response_token_count":3000,
		"prompt_tokens_details":[{"modality":"AUDIO","token_count":6000},{"modality":"IMAGE","token_count":1000}],
		"response_tokens_details":[{"modality":"AUDIO","token_count":2000}]}`
	geminiImageUsage = `{"promptTokenCount":1500,"candidatesTokenCount":1500,
		"promptTokensDetails":[{"modality":"IMAGE","tokenCount":1000}],"candidatesTokensDetails":[{"modality":"IMAGE","tokenCount":1120}]}`
	imageUsage         = `{"input_tokens":1500,"output_tokens":4000,"input_tokens_details":{"image_tokens":1000,"text_tokens":500}}`
	transcriptionUsage = `{"type":"tokens","input_tokens":1000,"output_tokens":200,"input_token_details":{"audio_tokens":900,"text_tokens":100}}`
)

func chatWithUsage(model, usage string) obj {
	return obj{"model": model, "input": "q", "output": "a", "usage": json.RawMessage(usage)}
}

func operationCall(operation, input, output string) obj {
	return obj{"operation": operation, "input": json.RawMessage(input), "output": json.RawMessage(output)}
}

func transcriptionCall(model, usage string) obj {
	return operationCall("transcription", `{"model":"`+model+`","file":"Notiz.m4a"}`, `{"text":"Grüß dich","usage":`+usage+`}`)
}

func speechCall(model, output string) obj {
	return operationCall("speech", `{"model":"`+model+`","input":"Grüß dich 😀","voice":"alloy"}`, output)
}

func imageCall(model, usage string) obj {
	return operationCall("image", `{"model":"`+model+`","prompt":"Küche","quality":"high","size":"1024x1024"}`,
		`{"data":[{"b64_json":"aGk="},{"url":"https://example.com/b.png"}],"usage":`+usage+`}`)
}

func imageToolCall(more string) obj {
	return obj{"input": "q", "output": json.RawMessage(`{"object":"response","model":"gpt-4o",` + more + `
		"usage":{"input_tokens":1000,"output_tokens":0},
		"output":[{"type":"image_generation_call","id":"i","status":"completed","quality":"high","size":"1024x1024","result":"aGk="}]}`)}
}

// costOf records a call in a session of its own, and returns the usage of that session.
func (r *rig) costOf(key string, call obj) *pb.UsageResponse {
	r.t.Helper()
	call["session_key"] = key
	return must[*pb.UsageResponse](r.t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{SessionId: r.record(call).SessionId}))
}

// The costs are those of both LiteLLM 1.116.0 and genai-prices 0.4.2, unless a comment says otherwise.
func TestAudioAndImagesCostWhatOtherLibrariesCompute(t *testing.T) {
	t.Parallel()
	r := start(t)
	const speechUsage = `{"type":"speech.audio.done","usage":{"input_tokens":100,"output_tokens":2000,"total_tokens":2100}}`
	for i, c := range []struct {
		call obj
		want float64
	}{
		{chatWithUsage("gpt-audio", audioChatUsage), 0.34},
		{chatWithUsage("gpt-audio-mini", audioChatUsage), 0.1048},
		{chatWithUsage("gpt-4o-audio-preview-2025-06-03", audioChatUsage), 0.42}, // genai-prices has only its text prices
		{chatWithUsage("gpt-realtime", realtimeUsage), 0.26815},
		{chatWithUsage("gpt-realtime-2", realtimeUsage), 0.27615},
		{chatWithUsage("gpt-realtime-mini", realtimeUsage), 0.07985},
		{chatWithUsage("gemini-3-flash-preview", geminiAudioUsage), 0.014075},
		{chatWithUsage("gemini-2.5-flash-lite", geminiAudioUsage), 0.00259},
		{chatWithUsage("gemini-2.5-flash", geminiAudioUsage), 0.012045}, // the rig's clock is before the change of 2026-12-01
		{chatWithUsage("gemini-2.5-pro", geminiAudioUsage), 0.038},      // genai-prices has other text prices from 2027
		{chatWithUsage("gemini-3.8-live", liveUsage), 0.04975},
		{chatWithUsage("gemini-3-pro-image-preview", geminiImageUsage), 0.14196},
		{chatWithUsage("gemini-2.5-flash-image", geminiImageUsage), 0.035},
		{imageCall("gpt-image-1", imageUsage), 0.1725},
		{imageCall("gpt-image-1.5", imageUsage), 0.1385},
		{imageCall("gpt-image-2", imageUsage), 0.1305},
		{transcriptionCall("gpt-4o-transcribe", transcriptionUsage), 0.00765},
		{transcriptionCall("gpt-4o-mini-transcribe", transcriptionUsage), 0.003825},
		{transcriptionCall("whisper-1", `{"type":"duration","seconds":90}`), 0.009},
		{speechCall("gpt-4o-mini-tts", speechUsage), 0.02406},
		{speechCall("gemini-2.5-flash-preview-tts", speechUsage), 0.02005},
		{speechCall("tts-1", "null"), 0.000165},
		{speechCall("tts-1-hd", "null"), 0.00033},
		// These are computed from the list.
		{imageCall("gpt-image-1", "null"), 2 * 0.167},
		{imageToolCall(`"tools":[{"type":"image_generation","model":"gpt-image-1"}],`), 0.0025 + 0.167},
		{imageToolCall(`"tool_usage":{"image_gen":` + imageUsage + `},`), 0.0025 + 0.1305},
		{chatWithUsage("gpt-realtime", `{"input_tokens":1000,"output_tokens":100,"output_token_details":{"text_tokens":100}}`), 0.0056},
		{chatWithUsage("gpt-4o", `{"input_tokens":1000,"output_tokens":0,"input_tokens_details":{"image_tokens":900}}`), 0.0025},
		// Counts that exceed their total, and cached tokens that cannot all be text.
		{chatWithUsage("gpt-realtime", `{"input_tokens":1000,"output_tokens":1,"details":{"input_audio_tokens":5000}}`), 0.032016},
		{chatWithUsage("gpt-realtime-mini", `{"input_tokens":1000,"output_tokens":0,"input_token_details":{"audio_tokens":900,"cached_tokens":600}}`),
			(400*10 + 500*0.3 + 100*0.06) / 1e6},
	} {
		got := r.costOf(fmt.Sprint(i), c.call).Total
		if math.Abs(got.GetCost()-c.want) > 1e-12 || got.UnpricedCalls != 0 || got.Calls != 1 {
			t.Errorf("got %v, want one call that costs %v: %s", got, c.want, must[[]byte](t)(json.Marshal(c.call)))
		}
	}
	r.checkState()
}

func TestMediaWithoutAPriceIsNeverPricedAsText(t *testing.T) {
	t.Parallel()
	r := start(t)
	for i, c := range []struct {
		call    obj
		warning string
	}{
		{chatWithUsage("gpt-4o", audioChatUsage), "--audio-input"},
		{chatWithUsage("gemini-3-flash-preview", geminiImageUsage), "--image-output"},
		{chatWithUsage("gpt-realtime", `{"input_tokens":1000,"output_tokens":100}`), "do not say which"},
		{chatWithUsage("whisper-1", `{"input_tokens":1000,"output_tokens":100}`), "do not say which"},
		{speechCall("gpt-4o-mini-tts", "null"), "--characters"},
		{imageToolCall(""), "--per-image"},
		{transcriptionCall("whisper-1", "null"), ""},
	} {
		got := r.costOf(fmt.Sprint(i), c.call)
		if got.Total.UnpricedCalls != 1 || got.Total.GetCost() > 0.0025 || !strings.Contains(fmt.Sprint(got.Warnings), c.warning) {
			t.Errorf("case %d: got %v, want an unpriced call and the warning %q", i, got, c.warning)
		}
	}
}

func TestASenderOfSpeechLacksNoTokens(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.record(speechCall("tts-1", "null"))
	r.record(speechCall("gpt-4o-mini-tts", "null"))
	r.record(transcriptionCall("whisper-1", "null"))
	r.wantSenders("/RecordCall 3 3 without_user=3 without_tokens=1 without_price=1")
}

func TestAudioThatTheUsageDoesNotCountIsUnpricedIfItCostsMoreThanText(t *testing.T) {
	t.Parallel()
	r := start(t)
	for model, wantUnpriced := range map[string]int64{"gemini-3-flash-preview": 3, "gemini-2.5-pro": 0} {
		history := []obj{{"role": "user", "parts": []obj{{"inlineData": obj{"mimeType": "audio/wav", "data": "aGk="}}}}}
		var got *pb.UsageRow
		for turn := range 3 { // the later ones resend the audio, which the server then recognizes without parsing it
			call := chatWithUsage(model, `{"input_tokens":1000,"output_tokens":100}`)
			call["input"] = history
			got = r.costOf(model, call).Total
			history = append(history, obj{"role": "assistant", "content": "a"}, obj{"role": "user", "content": fmt.Sprint(turn)})
		}
		if got.Calls != 3 || got.UnpricedCalls != wantUnpriced {
			t.Errorf("%s: got %v, want %d of 3 calls unpriced", model, got, wantUnpriced)
		}
	}
}

func TestOwnMediaPricesWinAndTheListCompletesThem(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.record(chatWithUsage("gpt-audio", audioChatUsage))
	price := &pb.ModelPrice{Model: "gpt-audio", Input: new(0.0), Output: new(0.0), Media: &pb.MediaPrices{AudioInput: new(1.0)}}
	r.setPrices(&pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}})
	r.wantCost(0.134)
	r.setPrices(&pb.UpdatePricesRequest{Defaults: "off"})
	r.wantCost(0, "gpt-audio")
	price.Tiers = []*pb.PriceTier{{FromDate: "2020-01-01", Input: new(0.0), Output: new(0.0), Media: &pb.MediaPrices{AudioOutput: new(2.0)}}}
	r.setPrices(&pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}})
	r.wantCost(0.01)

	r.record(operationCall("image", `{"model":"imagen-4","prompt":"Küche","config":{"image_size":"2K"}}`,
		`{"generated_images":[{"image":{"image_bytes":"aGk=","mime_type":"image/png"}},{"rai_filtered_reason":"unsafe"}]}`))
	r.wantCost(0.01, "imagen-4")
	price = &pb.ModelPrice{Model: "imagen-4", Input: new(0.0), Output: new(0.0), Media: &pb.MediaPrices{PerImage: new(1.0)}}
	r.setPrices(&pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}})
	r.wantCost(1.01)
	price.Media.PerImageKind = map[string]float64{"2k": 2}
	r.setPrices(&pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}})
	r.wantCost(2.01)
	price.Media.PerMinute = new(math.NaN())
	if _, err := r.usage().UpdatePrices(r.ctx(), &pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}}); !strings.Contains(fmt.Sprint(err), "media.per_minute") {
		t.Errorf("got %v, want a refusal of per_minute", err)
	}
	r.checkState()
}

func TestSpansAndImportsCountAudioTokens(t *testing.T) {
	t.Parallel()
	const reply = `{"modelVersion":"gemini-3-flash-preview","candidates":[{"content":{"role":"model","parts":[{"text":"a"}]}}],
		"usageMetadata":{"promptTokenCount":1000,"candidatesTokenCount":0,"promptTokensDetails":[{"modality":"AUDIO","tokenCount":1000}]}}`
	r := startForgetful(t)
	calls := 0
	for _, attributes := range []obj{
		{"gen_ai.usage.input_tokens": 1000, "gen_ai.usage.audio.input_tokens": 1000},
		{"gen_ai.usage.input_tokens": 1000, "gen_ai.usage.details.input_audio_tokens": 1000},
		{"llm.token_count.prompt": 1000, "llm.token_count.prompt_details.audio": 1000},
		{"langfuse.observation.usage_details": `{"input":0,"input_audio_tokens":1000,"output":0}`},
		{"output.value": reply, "output.mime_type": "application/json"},
	} {
		calls++
		attributes["openinference.span.kind"] = "LLM"
		attributes["llm.model_name"] = "gemini-3-flash-preview"
		attributes["input.value"] = fmt.Sprint("q", calls)
		r.ingest(spans(testSpan(byte(calls), 1, 0, attributes)))
		r.wantCost(float64(calls) / 1000)
	}
	line := `{"request":{"messages":[{"role":"user","content":"q"}]},"response":` + reply + `}`
	r.importText(strings.ReplaceAll(line, "\n", ""), importer.Options{})
	r.wantCost(float64(calls+1) / 1000)
}

func TestMediaCostsSurviveExportArchivalAndExpiry(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	a.record(chatWithUsage("gpt-realtime", realtimeUsage))
	a.record(imageToolCall(`"tools":[{"type":"image_generation","model":"gpt-image-1"}],`))
	a.record(speechCall("tts-1", "null"))
	const want = 0.437815
	a.wantCost(want)
	moved := startOtherCluster(t, fsm.FeatureLevel)
	moved.importFrom(a.rig)
	moved.wantCost(want)
	a.archiveEverySession()
	a.wantCost(want)
	a.expireEverySession()
	a.wantCost(want)
	a.checkState()
}

func TestMediaAreUnpricedBelowLevel9(t *testing.T) {
	t.Parallel()
	r := startOtherCluster(t, 8)
	r.record(chatWithUsage("gpt-realtime", realtimeUsage))
	r.record(imageToolCall(""))
	r.record(speechCall("tts-1", "null"))
	withAudio := chatWithUsage("gemini-3-flash-preview", geminiAudioUsage)
	withAudio["service_tier"] = "default"
	r.record(withAudio)
	got := must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{}))
	if got.Total.GetCost() != 0.0025 || got.Total.UnpricedCalls != 4 || !strings.Contains(fmt.Sprint(got.Warnings), "cluster finalize") {
		t.Errorf("got %v, want the text of the image tool's call as the only cost, four unpriced calls, and a warning", got)
	}
	price := &pb.ModelPrice{Model: "m", Input: new(0.0), Output: new(0.0), Media: &pb.MediaPrices{PerImage: new(1.0)}}
	if _, err := r.usage().UpdatePrices(r.ctx(), &pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}}); !strings.Contains(fmt.Sprint(err), "feature level 9") {
		t.Errorf("got %v, want a refusal below level 9", err)
	}
}

func TestAnOperationIsTheApplicationsOwnCallAndStoresNoAudio(t *testing.T) {
	t.Parallel()
	r := startForgetful(t)
	const audio = "U09VTkRTT1VORA=="
	for _, call := range []obj{
		speechCall("tts-1", "null"),
		speechCall("tts-1", "null"),
		transcriptionCall("whisper-1", "null"),
		operationCall("transcription", `{"model":"whisper-1","file":"data:audio/wav;base64,`+audio+`"}`, `"مرحبا"`),
		operationCall("transcription", `{"model":"whisper-1"}`, `{"usage":{"type":"duration","seconds":1}}`),
		operationCall("transcription", `{"model":"whisper-1"}`, `{"usage":{"type":"duration","seconds":1}}`),
		operationCall("speech", `{"model":"gemini-2.5-flash-preview-tts","contents":[{"role":"user","parts":[{"text":"Hallo"}]}]}`,
			`{"candidates":[{"content":{"role":"model","parts":[{"inlineData":{"mimeType":"audio/L16","data":"`+audio+`"}}]}}]}`),
		imageCall("gpt-image-1", "null"),
	} {
		before := r.usageOfTrace("").Calls
		call["session_key"] = "k"
		call["start_time"] = fmt.Sprintf("2026-01-01T00:00:%02dZ", before)
		call["first_token_time"] = fmt.Sprintf("2026-01-01T00:00:%02d.25Z", before)
		r.record(call)
		r.wantCountedCalls(fmt.Sprint(call), before+1)
	}
	for _, n := range r.nodesOf(stored.ResponseType) {
		if !stored.HasApplicationMark(n) || stored.Call(n).GetTimeToFirstTokenMs() != 250 {
			t.Errorf("got %v, want the application's call, with its first token after 250 ms", n)
		}
	}
	for text, want := range map[string]bool{audio: false, "مرحبا": true, "Grüß dich 😀": true, "Notiz.m4a": true, "example.com/b.png": true, "alloy": true} {
		if got := r.logged(text) > 0; got != want {
			t.Errorf("%q is stored: %v, want %v", text, got, want)
		}
	}
	if _, err := r.tryRecord(obj{"operation": "video", "input": "q"}); !strings.Contains(fmt.Sprint(err), "operation") {
		t.Errorf("got %v, want a refusal of the operation", err)
	}
}

package client_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
)

const (
	streamRequest = `{"messages":[],"model":"m","stream":true`
	askedOptions  = `,"stream_options":{"include_usage":true}`
	textChunk     = `{"id":"c","choices":[{"delta":{"content":",\"usage\":null \"choices\":[]"},"finish_reason":null}]`
	lastChunk     = `{"id":"c","choices":[{"delta":{},"finish_reason":"stop"}]`
)

var (
	plainStream = sse(textChunk+"}", lastChunk+"}", "[DONE]")
	usageStream = sse(textChunk+`,"usage":null}`, lastChunk+`,"usage":null}`, `{"id":"c","choices":[],"usage":{"prompt_tokens":3}}`, "[DONE]")
)

// streaming is a provider that expects some options, and reports the usage only on request, as OpenAI does.
func streaming(t *testing.T, options string) provider {
	return func(req *http.Request) (*http.Response, error) {
		sent, err := io.ReadAll(req.Body)
		if err != nil || string(sent) != streamRequest+options+"}" || req.ContentLength != int64(len(sent)) {
			t.Errorf("the provider got %s with the length %d, %v", sent, req.ContentLength, err)
		}
		stream := plainStream
		if strings.Contains(string(sent), `"include_usage":true`) {
			stream = usageStream
		}
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(iotest.OneByteReader(strings.NewReader(stream)))}, nil
	}
}

func requestStream(t *testing.T, host, options string) *http.Request {
	req := modelRequest(t.Context(), chatPath, streamRequest+options+"}")
	req.URL.Host = host
	return req
}

func TestTransportAsksOnlyOpenAIForUsageAndHidesIt(t *testing.T) {
	const declined = `,"stream_options":{"include_usage":false}`
	for name, c := range map[string]struct{ host, stated, sent, want string }{
		"default":  {"api.openai.com", "", askedOptions, plainStream},
		"regional": {"eu.api.openai.com", `,"stream_options":null`, askedOptions, plainStream},
		"other option": {"api.openai.com", `,"stream_options":{"include_obfuscation":false}`,
			`,"stream_options":{"include_obfuscation":false,"include_usage":true}`, plainStream},
		"asked":      {"api.openai.com", askedOptions, askedOptions, usageStream},
		"declined":   {"api.openai.com", declined, declined, plainStream},
		"other host": {"api.openai.com.invalid", "", "", plainStream},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRecording(t)
			if got := roundTrip(t, r.Transport(streaming(t, c.sent)), requestStream(t, c.host, c.stated)); got != c.want {
				t.Errorf("the application got %q, want %q", got, c.want)
			}
			r.expect(t, 1)
			if strings.Contains(c.sent, `"include_usage":true`) {
				r.expect(t, 1, `"prompt_tokens":3`)
			}
		})
	}
}

func TestStreamClosedAtItsFinishReasonHasUsage(t *testing.T) {
	r := newRecording(t)
	resp, err := r.Transport(streaming(t, askedOptions)).RoundTrip(requestStream(t, "api.openai.com", ""))
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.CopyN(io.Discard, resp.Body, int64(strings.Index(plainStream, "data: [DONE]")))
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		t.Fatal(err)
	}
	r.expect(t, 1, `"prompt_tokens":3`)
}

package modelcall

// OpenAI reports the tokens of a streamed chat completion only if the request asks for them. The report is an extra chunk
// without choices, which would break chunk.Choices[0] in a program that did not ask. So the request asks, the transport
// records that chunk, and the application gets the stream without it.
//
// Only OpenAI's own hosts are asked. Others, such as Databricks and some of Azure's deployments, refuse the option.

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/url"
	"regexp"
	"strings"
)

// These cannot match the model's text, because a JSON string escapes its quotes.
var (
	noChoices    = regexp.MustCompile(`"choices":\s*\[\s*\]`)
	usageReport  = regexp.MustCompile(`"usage":\s*\{`)
	nullUsage    = regexp.MustCompile(`,\s*"usage":\s*null`)
	finishReason = regexp.MustCompile(`"finish_reason":\s*"`)
)

// AskForUsage returns the body of a request with include_usage, or nil if it is to be sent as it is.
func AskForUsage(address *url.URL, body []byte) []byte {
	isOpenAI := strings.HasSuffix("."+address.Hostname(), ".api.openai.com")
	if !isOpenAI || !strings.HasSuffix(address.Path, "/chat/completions") {
		return nil
	}
	var request map[string]json.RawMessage // it keeps the order in schemas, and large numbers
	if json.Unmarshal(body, &request) != nil || string(request["stream"]) != "true" {
		return nil
	}
	var options object
	if stated := request["stream_options"]; stated != nil && json.Unmarshal(stated, &options) != nil {
		return nil
	}
	if options["include_usage"] != nil {
		return nil
	}
	if options == nil {
		options = object{}
	}
	options["include_usage"] = true
	request["stream_options"], _ = json.Marshal(options) // decoded JSON always has an encoding
	asking, _ := json.Marshal(request)
	return asking
}

// HideUsage returns a response as it would be without include_usage, also up to a failure.
func HideUsage(response io.Reader) io.Reader {
	return &usageFilter{response: bufio.NewReader(response)}
}

type usageFilter struct {
	response *bufio.Reader
	ready    bytes.Buffer
	// err follows the bytes that are ready.
	err error
}

func (f *usageFilter) Read(p []byte) (int, error) {
	for f.ready.Len() == 0 {
		if f.err != nil {
			return 0, f.err
		}
		// Many programs stop reading at the finish reason, so the next event, with the usage, is read with it.
		if finishReason.Match(f.copyEvent()) && f.err == nil {
			f.copyEvent()
		}
	}
	return f.ready.Read(p)
}

// copyEvent reads one event and returns it. It makes the event ready, unless it is the report of the usage.
func (f *usageFilter) copyEvent() (event []byte) {
	for f.err == nil && !bytes.HasSuffix(event, []byte("\n\n")) && !bytes.HasSuffix(event, []byte("\n\r\n")) {
		var line []byte
		line, f.err = f.response.ReadBytes('\n')
		event = append(event, line...)
	}
	isReport := noChoices.Match(event) && usageReport.Match(event)
	if !isReport {
		f.ready.Write(nullUsage.ReplaceAll(event, nil))
	}
	return event
}

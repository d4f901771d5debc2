package modelcall

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const maxErrorBytes = 4096

// ErrNotACall means that a request has only the path of a model call, such as a survey's /responses.
var ErrNotACall = errors.New("not a model call")

// defaultHosts are those that the server assumes.
var defaultHosts = []string{"api.openai.com", "api.anthropic.com", "generativelanguage.googleapis.com"}

// process distinguishes the traces of this process from those of others.
var process = rand.Text()

// An Exchange is one attempt of a model call.
type Exchange struct {
	// Call has the session and the times. Translate adds the rest.
	Call              *pb.RecordCallRequest
	Request, Response Body
	Status            int
	// Failure is the error of the call if the response is incomplete. If it is empty, the application abandoned the call.
	Failure string
	// ReadToEnd says that the application has read the whole response.
	ReadToEnd bool

	kind        Kind
	model       string
	contentType string
	credentials []string
}

// New begins the exchange of a request. It keeps no reference to the request.
func New(req *http.Request, call *pb.RecordCallRequest) *Exchange {
	e := &Exchange{Call: call, Request: Body{Encoding: req.Header.Get("Content-Encoding")}, credentials: credentialsOf(req)}
	e.contentType = req.Header.Get("Content-Type")
	e.kind, e.model = Endpoint(req.URL.Path)
	if host := req.URL.Hostname(); !slices.Contains(defaultHosts, host) {
		call.Host = host
	}
	return e
}

// Size returns the bytes of both bodies.
func (e *Exchange) Size() int { return len(e.Request.Data) + len(e.Response.Data) }

// Translate completes Call from the bodies. The warning, if any, says what the call lacks.
func (e *Exchange) Translate() (warning string, err error) {
	sent, err := e.Request.decompress()
	if err != nil {
		return "", err
	}
	if operations[e.kind] != "" {
		return "", e.translateOperation(sent)
	}
	var request object
	if json.Unmarshal(sent, &request) != nil || !e.isCall(request) {
		return "", ErrNotACall
	}
	received, err := e.Response.decompress()
	if err != nil {
		return "", err
	}
	var r reply
	if e.Status >= http.StatusMultipleChoices {
		r.failure = fmt.Sprintf("HTTP %d: %s", e.Status, received)
	} else {
		r = readReply(received)
	}
	e.setError(&r)
	if asksOnlyForAudio(request) {
		e.Call.Operation = operations[Speech]
	}
	if e.kind == Embedding {
		return "", e.setEmbedding(request, r.body)
	}
	if status := r.body["status"]; request["background"] == true && (status == "queued" || status == "in_progress") {
		warning = "the results of background responses are not recorded"
	}
	return warning, errors.Join(e.setInput(sent, request), e.setOutput(r))
}

// setError gives an incomplete reply the failure of the exchange, and the call the failure of the reply.
func (e *Exchange) setError(r *reply) {
	if !r.complete {
		r.failure = cmp.Or(r.failure, e.Failure)
	}
	failure := redact(r.failure, e.credentials)
	e.Call.Error = strings.ToValidUTF8(failure[:min(len(failure), maxErrorBytes)], "?")
}

func (e *Exchange) isCall(request object) bool {
	namesModel := cmp.Or(e.model, member[string](request, "model"), member[string](request, "prompt", "id")) != ""
	asksAgent := request["agent"] != nil && request["input"] != nil
	return len(request) > 0 && (namesModel || asksAgent)
}

// setInput passes on the request's own text, whose order of members matters to prompt caches and schemas.
func (e *Exchange) setInput(sent []byte, request object) error {
	sent, err := withoutToolCredentials(sent, request)
	if err != nil {
		return err
	}
	opening := "{"
	if _, named := request["model"]; !named && e.model != "" {
		quoted, _ := json.Marshal(e.model) // a string always has an encoding
		opening += `"model":` + string(quoted) + ","
	}
	if _, hasInput := request["input"]; !hasInput && request["messages"] == nil && request["contents"] == nil {
		opening += `"input":[],` // optional in the Responses API
	}
	e.Call.InputJson = strings.ToValidUTF8(opening+string(bytes.TrimSpace(sent)[1:]), "\uFFFD")
	e.Call.InferHandoffs = bytes.Contains(sent, []byte("transfer_to_"))
	e.Call.PreviousCallId = member[string](request, "thread", "previous_message_id") // Anthropic keeps the earlier messages
	if stored := member[object](request, "prompt"); stored != nil {
		e.Call.Parameters, err = structpb.NewStruct(object{"prompt": stored})
	}
	return err
}

func (e *Exchange) setOutput(r reply) (err error) {
	switch {
	case e.Status >= http.StatusMultipleChoices:
	case r.failure != "":
		e.Call.FinishReason = "error"
	case !r.complete:
		e.Call.FinishReason = "abandoned"
		e.Call.Output = structpb.NewStringValue("")
	}
	if r.body == nil {
		return nil
	}
	if r.body["error"] != nil {
		r.body["error"] = e.Call.Error
	}
	if e.kind == Compaction { // its output repeats the user's messages
		isRepeated := func(item any) bool { return member[string](item, "type") != "compaction" }
		r.body["output"] = slices.DeleteFunc(member[[]any](r.body, "output"), isRepeated)
	}
	e.Call.Output, err = structpb.NewValue(r.body)
	return err
}

// setEmbedding keeps the model and the tokens, and neither texts nor vectors.
func (e *Exchange) setEmbedding(request, response object) (err error) {
	call := e.Call
	call.Embedding = true
	call.Metadata = nil // an embedding takes none
	call.Model = cmp.Or(member[string](response, "model"), e.model, member[string](request, "model"))
	call.SpanId = traceID(rand.Text())[:16]
	call.TraceId = traceID(call.SpanId)
	if call.SessionKey == "" { // calls such as those of an indexing job share a trace, and so a session, for an hour
		call.TraceId = traceID(fmt.Sprintf("%s %d %q", process, call.StartTime.GetSeconds()/3600, call.SessionMetadata))
	}
	tokens := cmp.Or(member[float64](response, "usage", "prompt_tokens"), member[float64](response, "usage", "total_tokens"),
		member[float64](response, "usageMetadata", "promptTokenCount"))
	for _, prediction := range member[[]any](response, "predictions") { // Vertex AI
		tokens += member[float64](prediction, "embeddings", "statistics", "token_count")
	}
	if tokens > 0 {
		call.Usage, err = structpb.NewStruct(object{"prompt_tokens": tokens})
	}
	return err
}

func traceID(seed string) string {
	digest := sha256.Sum256([]byte(seed))
	return hex.EncodeToString(digest[:16])
}

package chat

// This file derives changes to a request from an endpoint's refusals. It knows no model by name.

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A change is one of these constants, or the name of a setting to drop. maxTokens and maxCompletionTokens are the old
// and the new name of the token limit. As a change, each means that the endpoint refuses that name, so the limit is
// sent under the other one.
const (
	useResponses        = "responses"
	signToolCalls       = "thought_signature"
	maxTokens           = "max_tokens"
	maxCompletionTokens = "max_completion_tokens"
	responseFormat      = "response_format"
)

// acceptsFormat is remembered like a change, once a model has answered a request with a response format.
const acceptsFormat = "accepts response_format"

// maxRemembered bounds the changes that a client remembers. Forgetting one costs a refused request.
const maxRemembered = 4096

var (
	droppable = strings.Fields(`temperature top_p top_k min_p top_a typical_p stop seed n frequency_penalty presence_penalty
		repetition_penalty repeat_penalty repeat_last_n length_penalty mirostat mirostat_tau mirostat_eta min_tokens
		logit_bias logprobs top_logprobs reasoning_effort verbosity parallel_tool_calls`)
	allChanges = append([]string{useResponses, signToolCalls, maxTokens, maxCompletionTokens, responseFormat}, droppable...)

	// spelling unifies the names in a lower-case refusal, which may be JSON within JSON. The patterns match its result.
	spelling       = strings.NewReplacer(`\n`, " ", `\/`, "/", `\u0027`, "'", "reasoning.effort", "reasoningeffort", "stop_sequences", "stop", "_", "")
	wantsResponses = regexp.MustCompile(`/responses|responses (api|endpoint)|not a chat model|operationnotsupported`)
	wantsSignature = regexp.MustCompile(`thought ?signature`)
	unsupported    = regexp.MustCompile(`unsupported|not supported|unrecognized|unknown|not permitted`)
	word           = regexp.MustCompile(`\w+`)
)

func normalize(text string) string { return spelling.Replace(strings.ToLower(text)) }

// An adaptation is a request with the changes that its model needs.
type adaptation struct {
	Request
	changes []string
	// hasAcceptedFormat is true if the model has answered a request with a response format before.
	hasAcceptedFormat bool
}

func (a *adaptation) has(change string) bool { return slices.Contains(a.changes, change) }

// add records a change and returns true, unless the change is recorded already or concerns a setting that the request
// does not have.
func (a *adaptation) add(change string) bool {
	_, sent := a.Body[change]
	applies := sent || change == useResponses || change == signToolCalls
	isRequired := change == responseFormat && !a.OptionalFormat
	if !applies || isRequired || a.has(change) {
		return false
	}
	a.changes = append(a.changes, change)
	return true
}

// learn adds the change that the body of a refusal asks for, and reports whether it added one.
func (a *adaptation) learn(refusal string) bool {
	text := normalize(refusal)
	if wantsResponses.MatchString(text) {
		if a.add(useResponses) {
			return true
		}
	}
	if wantsSignature.MatchString(text) {
		return a.add(signToolCalls)
	}
	// Claude refuses a request that has both temperature and top_p, which normalize spells "topp".
	if strings.Contains(text, "both") && strings.Contains(text, "topp") {
		if a.add("top_p") {
			return true
		}
	}
	// Drop the first droppable setting that the refusal names, in its parameter field or else in its text.
	var body struct{ Error struct{ Param string } }
	_ = json.Unmarshal([]byte(refusal), &body) // only some providers name the parameter
	for _, named := range word.FindAllString(cmp.Or(normalize(body.Error.Param), text), -1) {
		at := slices.IndexFunc(droppable, func(setting string) bool { return normalize(setting) == named })
		if at >= 0 && a.add(droppable[at]) {
			return true
		}
	}
	return a.learnLimit(text)
}

// learnLimit switches the token limit to its other name if the normalized refusal rejects the present name, and reports
// whether it did. It does not rename a limit that is merely too large, because the endpoint might ignore the other
// name.
func (a *adaptation) learnLimit(text string) bool {
	namesOld := strings.Contains(text, normalize(maxTokens))
	namesNew := strings.Contains(text, normalize(maxCompletionTokens))
	isUnsupported := unsupported.MatchString(text)
	// A refusal may name the parameter that it rejects, the one to use instead, or both. add succeeds only for a name
	// that the request has, which decides the direction.
	refusesOld := namesNew || (namesOld && isUnsupported)
	if refusesOld && a.add(maxTokens) {
		if !a.KeepTemperature { // models that refuse max_tokens usually refuse a temperature too
			a.add("temperature")
		}
		return true
	}
	refusesNew := namesNew && (namesOld || isUnsupported)
	return refusesNew && a.add(maxCompletionTokens)
}

// learnFormat drops the response format if that may be what a refusal is about, and reports whether it did. Endpoints word
// this refusal in many ways, so any refusal counts until the model has accepted a format.
func (a *adaptation) learnFormat(refusal string, isNotFound bool) bool {
	text := normalize(refusal)
	namesFormat := strings.Contains(text, normalize(responseFormat)) || strings.Contains(text, normalize("json_schema"))
	mayLackFormats := !a.hasAcceptedFormat && !isNotFound
	return (namesFormat || mayLackFormats) && a.add(responseFormat)
}

// apply returns the changed chat request, and a reply that only describes the changes.
func (a *adaptation) apply() (body map[string]any, notes Reply) {
	body = maps.Clone(a.Body)
	for _, change := range a.changes {
		switch change {
		case useResponses:
			notes.warn("needs the Responses API, so the call was translated")
		case signToolCalls:
			if sign(body) {
				notes.warn("needs thought signatures, so earlier tool calls have a placeholder instead of their reasoning")
			}
		case maxTokens, maxCompletionTokens:
			other := maxTokens
			if change == maxTokens {
				other = maxCompletionTokens
			}
			body[other] = cmp.Or(body[maxCompletionTokens], body[maxTokens])
			delete(body, change)
			notes.warn("refuses " + change + ", so it was sent as " + other)
		default:
			delete(body, change)
			notes.drop(change)
		}
	}
	return body, notes
}

// sign gives Gemini's placeholder signature to the tool calls that lack a signature, and reports whether it changed
// any.
func sign(body map[string]any) (signed bool) {
	var messages []map[string]any
	if convert(body["messages"], &messages) != nil {
		return false
	}
	for _, m := range messages {
		calls, _ := m["tool_calls"].([]any)
		for _, value := range calls {
			if call, ok := value.(map[string]any); ok && call["extra_content"] == nil {
				call["extra_content"] = json.RawMessage(`{"google":{"thought_signature":"skip_thought_signature_validator"}}`)
				signed = true
			}
		}
	}
	body["messages"] = messages
	return signed
}

// key identifies the requests that need a change. It includes a setting's value, so that one caller's invalid temperature
// does not remove another's valid one.
func (a *adaptation) key(change string) [sha256.Size]byte {
	var condition any
	if change == useResponses {
		condition = a.Body["tools"] != nil
	} else if slices.Contains(droppable, change) {
		condition = a.Body[change]
	}
	return sha256.Sum256([]byte(message.JSONText([]any{a.Body["model"], change, condition})))
}

// A changeCache remembers the changes with which calls have succeeded.
type changeCache struct {
	mu   sync.Mutex
	keys map[[sha256.Size]byte]bool
}

func (c *changeCache) load(a *adaptation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a.hasAcceptedFormat = c.keys[a.key(acceptsFormat)]
	for _, change := range allChanges {
		if c.keys[a.key(change)] {
			a.add(change)
		}
	}
}

func (c *changeCache) store(a *adaptation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.keys == nil || len(c.keys) >= maxRemembered {
		c.keys = map[[sha256.Size]byte]bool{}
	}
	for _, change := range a.changes {
		c.keys[a.key(change)] = true
	}
	if a.Body[responseFormat] != nil && !a.has(responseFormat) {
		c.keys[a.key(acceptsFormat)] = true
	}
}

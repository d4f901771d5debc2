package request

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// maxJSONDepth bounds the nesting of the JSON values in a request.
const maxJSONDepth = 64

// streamStart matches server-sent events up to the first JSON object.
var streamStart = regexp.MustCompile(`^\s*(?:(?:event|id|retry)?:.*\n\s*)*data: ?\{`)

// FromRequest translates a RecordCall request. Its own fields take precedence over those of a provider's body in its
// input or output.
func FromRequest(req *pb.RecordCallRequest) (*Call, error) {
	v := &Validator{}
	body := v.decode("input", req.GetInput(), 0)
	input, output := v.bodies(req, body)
	system, err := message.ParseSystem(v.decode("system", req.GetSystem(), 0))
	v.parsed("system", err)
	counts, _ := v.decode("usage", structpb.NewStructValue(req.GetUsage()), 0).(map[string]any)
	stated, err := message.ReadUsage(counts, false)
	v.parsed("usage", err)
	if message.IsGemini(cmp.Or(req.GetModel(), output.Model, input.Model)) {
		stated.CountThinking()
	}
	usage := stated.Usage
	hasOnlyCost := len(counts) == 1 && message.StatedCost(counts) != nil
	if usage == nil && len(counts) > 0 && !hasOnlyCost {
		v.fail("usage", "has no known count; use prompt_tokens and completion_tokens")
	} else if key := misspelledCount(counts, usage); key != "" {
		v.fail("usage", "has the unknown count %.60q and lacks a known one; use prompt_tokens and completion_tokens", key)
	}
	c := &Call{
		SessionKey: req.GetSessionKey(), SessionID: req.GetSessionId(), SessionMetadata: req.GetSessionMetadata(),
		CallID: cmp.Or(req.GetCallId(), output.ID), PreviousCallID: cmp.Or(req.GetPreviousCallId(), input.PreviousID),
		Service: req.GetService(), TraceID: req.GetTraceId(), SpanID: req.GetSpanId(),
		Input: slices.Concat(system, input.Messages), Output: output.Messages, Usage: cmp.Or(usage, output.Usage),
		Model: cmp.Or(req.GetModel(), output.Model, input.Model), FinishReason: req.GetFinishReason(),
		Error: message.MaskError(cmp.Or(req.GetError(), output.Error)),
		Start: v.time("start_time", req.GetStartTime()), End: v.time("end_time", req.GetEndTime()),
		Agent: req.GetAgent(), Tools: input.Tools, Metadata: req.GetMetadata(), MemoryIDs: req.GetMemoryIds(),
		Labels:    recorded.Labels{Environment: req.GetEnvironment(), Release: req.GetRelease(), Tags: req.GetTags()},
		Documents: req.GetDocuments(),
	}
	if tools, _ := v.decode("tools", structpb.NewListValue(req.GetTools()), 0).([]any); len(tools) > 0 {
		c.Tools = tools
	}
	c.Parameters = map[string]any{}
	parameters, _ := v.decode("parameters", structpb.NewStructValue(req.GetParameters()), 0).(map[string]any)
	maps.Copy(c.Parameters, input.Parameters)
	maps.Copy(c.Parameters, parameters)
	c.RequestedModel = input.Model
	c.Omitted = slices.DeleteFunc(input.Omitted, func(name string) bool { return parameters[name] != nil })
	v.Name("host", req.GetHost())
	v.Name("service_tier", req.GetServiceTier())
	c.Host = message.Host(req.GetHost())
	c.ServiceTier = req.GetServiceTier()
	c.describe(message.BillingOf(parameters, body), output, stated)
	c.Cost = statedCost(counts, output)
	if first := v.time("first_token_time", req.GetFirstTokenTime()); !first.IsZero() && !c.Start.IsZero() {
		c.FirstToken = max(0, first.Sub(c.Start))
	}
	if req.GetOperation() != "" {
		c.Metadata = map[string]string{}
		maps.Copy(c.Metadata, req.GetMetadata())
		c.Metadata[stored.RoleMetadata] = stored.ApplicationRole
	}
	c.RawStream = streamStart.MatchString(req.GetOutput().GetStringValue())
	c.addUsers(input.User)
	v.handoffs(req.GetHandoffs())
	c.MarkHandoffs(req.GetHandoffs(), req.GetInferHandoffs())
	if t := req.GetTemplate(); t != nil {
		c.Template = &Template{ID: t.Id, Name: t.Name, Version: t.Version, Text: t.Text, Variables: t.Variables}
	}
	for i, e := range req.GetToolExecutions() {
		path := fmt.Sprintf("tool_executions[%d].", i)
		c.Executions = append(c.Executions, &Execution{
			ToolCallID: e.ToolCallId, Name: e.Name, Arguments: e.Arguments, Result: e.Result, Failed: e.Failed, Error: message.MaskError(e.Error),
			Start: v.time(path+"start_time", e.StartTime), End: v.time(path+"end_time", e.EndTime),
		})
	}
	return c, v.Err
}

// bodies parses the decoded input of a request, and its output.
func (v *Validator) bodies(req *pb.RecordCallRequest, body any) (message.Request, message.Response) {
	parseRequest, parseResponse := message.ParseRequest, message.ParseResponse
	switch op := message.Operation(req.GetOperation()); {
	case op == "":
	case !op.IsKnown():
		v.fail("operation", "%.64q is unknown; use transcription, speech or image", op)
	case req.GetEmbedding():
		v.fail("operation", "must be absent with embedding")
	default:
		parseRequest = op.ParseRequest
		parseResponse = func(output any) (message.Response, error) {
			return op.ParseResponse(output, body, req.GetError() != "")
		}
	}
	input, err := parseRequest(body)
	v.parsed("input", err)
	output, err := parseResponse(v.decode("output", req.GetOutput(), 0))
	v.parsed("output", err)
	return input, output
}

// addUsers gives a call whose session metadata names no user those of its request body and of its own metadata. Any other
// call keeps the first as BodyUser.
func (c *Call) addUsers(bodyUser string) {
	isNamed := subject.HasUserKey(c.SessionMetadata)
	switch {
	case !subject.IsID(bodyUser):
	case isNamed:
		c.BodyUser = bodyUser
	default:
		c.addSessionEntry(subject.BodyUserKey, bodyUser)
	}
	if key := subject.UserKeyIn(c.Metadata); key != "" && !isNamed {
		c.UserInMetadata = c.addSessionEntry(recorded.UserMetadata, c.Metadata[key])
	}
}

// addSessionEntry adds an entry to a copy of the session metadata, and reports whether it fits.
func (c *Call) addSessionEntry(key, value string) bool {
	metadata := map[string]string{}
	maps.Copy(metadata, c.SessionMetadata)
	metadata[key] = value
	limits := &Validator{}
	limits.Metadata("session_metadata", metadata)
	if limits.Err == nil {
		c.SessionMetadata = metadata
	}
	return limits.Err == nil
}

func (c *Call) removeUserOfMetadata() {
	if c.UserInMetadata {
		c.SessionMetadata = maps.Clone(c.SessionMetadata)
		delete(c.SessionMetadata, recorded.UserMetadata)
		c.UserInMetadata = false
	}
}

// describe adds the details that the bodies of a request have about the call. stated is the request's own usage.
func (c *Call) describe(asked message.Billing, output message.Response, stated message.Counts) {
	c.Reporter = RecordCallReporter
	c.SharedSpan = c.SpanID != ""
	c.Incomplete = cmp.Or(message.Referenced(c.Parameters), output.Referenced) != "" ||
		slices.ContainsFunc(c.Input, message.Message.LacksContent)
	name, version := message.StoredPrompt(c.Parameters)
	c.PromptName = truncate.Bytes(name, graph.MaxNameBytes)
	c.PromptVersion = truncate.Bytes(version, graph.MaxNameBytes)
	c.ServiceTier = message.ServiceTier(c.ServiceTier, output.ServiceTier, stated.Tier, asked.Tier)
	c.HourWrites = cmp.Or(stated.HourWrites, output.HourWrites)
	if c.HourWrites == 0 && !stated.NoLongWrites && !output.NoLongWrites {
		c.HourWrites = asked.LongWrites(c.Usage)
		c.needsAllTurns = asked.DependsOnMessages(c.Usage)
	}
	describesOutput := output.Usage != nil && c.Usage.Completion == output.Usage.Completion
	if stated.Steps == nil && describesOutput { // the caller may have copied only the counts that it knows
		stated.Steps = output.Steps
	}
	c.Steps = stated.Steps
	c.WebSearches = cmp.Or(stated.WebSearches, output.WebSearches)
	c.ToolInput = cmp.Or(stated.ToolInput, output.ToolInput)
	c.Media = message.HighestMedia(stated.Media, output.Media)
	c.ImageTool = output.ImageTool
	c.UsageProblem = output.UsageProblem
	if stated.Usage != nil {
		c.UsageProblem = stated.Problem()
	}
}

// statedCost returns the cost in the usage of a request or of its output. A gateway's cost of 0 means that it has no price.
func statedCost(counts map[string]any, output message.Response) *float64 {
	cost := cmp.Or(message.StatedCost(counts), output.Cost)
	if cost != nil && *cost == 0 && counts["total_cost"] == nil {
		return nil
	}
	return cost
}

// misspelledCount returns an unknown member that counts tokens, if the input or the output count is missing. Providers
// add members of their own, so an unknown member beside both counts is not an error.
func misspelledCount(counts map[string]any, usage *message.Usage) (found string) {
	if usage == nil || usage.Prompt > 0 && usage.Completion > 0 {
		return ""
	}
	for _, key := range slices.Sorted(maps.Keys(counts)) {
		n, isNumber := counts[key].(float64)
		known, _ := message.ParseUsage(map[string]any{key: counts[key]})
		name := strings.ToLower(key)
		countsTokens := strings.Contains(name, "tok") && !strings.Contains(name, "total")
		if isNumber && n == 0 && known != nil {
			return ""
		}
		if n > 0 && known == nil && countsTokens {
			found = key
		}
	}
	return found
}

// parsed turns an error of the message parser into a refusal of a field.
func (v *Validator) parsed(field string, err error) {
	var bad *message.Error
	if errors.As(err, &bad) {
		v.fail(field+bad.Path, "%s", bad.Problem)
	}
}

func (v *Validator) time(field string, t *timestamppb.Timestamp) time.Time {
	v.Err = cmp.Or(v.Err, graph.CheckTime(field, t))
	if t.GetSeconds() == 0 && t.GetNanos() == 0 {
		return time.Time{}
	}
	return t.AsTime()
}

// decode is Value.AsInterface with a bound on the depth. It refuses numbers that JSON cannot express.
func (v *Validator) decode(field string, value *structpb.Value, depth int) any {
	if depth > maxJSONDepth {
		v.fail(field, "is nested more than %d levels deep", maxJSONDepth)
		return nil
	}
	switch kind := value.GetKind().(type) {
	case *structpb.Value_StructValue:
		o := make(map[string]any, len(kind.StructValue.GetFields()))
		for key, member := range kind.StructValue.GetFields() {
			o[key] = v.decode(field, member, depth+1)
		}
		return o
	case *structpb.Value_ListValue:
		list := make([]any, len(kind.ListValue.GetValues()))
		for i, element := range kind.ListValue.GetValues() {
			list[i] = v.decode(field, element, depth+1)
		}
		return list
	case *structpb.Value_NumberValue:
		if math.IsNaN(kind.NumberValue) || math.IsInf(kind.NumberValue, 0) {
			v.fail(field, "has a number that is not finite")
		}
	}
	return value.AsInterface()
}

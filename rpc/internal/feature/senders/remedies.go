package senders

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// The findings that a report derives.
const (
	noCalls        = "no_calls"
	withoutContent = "without_content"
	withoutUser    = "without_user"
	withoutTokens  = "without_tokens"
	withoutPrice   = "without_price"
)

// notACall ends the remedies of the findings that a span causes if it is mistaken for a model call.
const notACall = "; if the span is no model call, run memory-graph alias set --not-a-call NAME"

// remedies lists the findings, the most serious first. Those without a constant are reasons of OTLP warnings.
// The text of a finding that names a key follows the key's id.
var remedies = []struct{ reason, text string }{
	{refusedExpiredKey, "has expired; give the sender a new one from memory-graph key create --role writer"},
	{refusedRevokedKey, "was revoked; give the sender a new one from memory-graph key create --role writer, or stop the sender"},
	{refusedRole, "send with a key of the role writer; memory-graph audit list --chain refusal names the key that was used"},
	{refusedTenant, "the tenant was suspended, or the header memory-graph-tenant names another tenant than that of the key"},
	{refusedPath, "send to the path /v1/traces, /v1/logs or /v1/calls; OTEL_EXPORTER_OTLP_ENDPOINT takes the server's address alone, " +
		"and OTEL_EXPORTER_OTLP_TRACES_ENDPOINT needs the path; LangSmith's SDK needs its OpenTelemetry mode"},
	{refusedSize, "too large; lower the batch size, such as OTEL_BSP_MAX_EXPORT_BATCH_SIZE, or give a small server more --memory"},
	{refusedQuota, "the quota of requests or of stored bytes was reached, and not every exporter retries; " +
		"send fewer requests, delete data, or raise the tenant's quota"},
	{refusedDisk, "the server's disk was too full for writes; free space until 1.5 times --disk-reserve is available, or lower that flag"},
	{refusedLoad, "the server was overloaded, and not every exporter retries; queue in a Collector, or give the server more CPU or --memory"},
	{refusedNode, "the node could not serve; send to another, and see its /ready and memory-graph cluster health"},
	{refusedPlugin, "a plugin refused the request, failed, or was missing or suspended; the reply that the sender got names it"},
	{refusedFormat, "the body or a header could not be read; the reply that the sender got names the cause"},
	{noCalls, "this service sent spans but no model call; instrument its model client, " +
		"or set gen_ai.operation.name, gen_ai.input.messages and gen_ai.output.messages on its model spans"},
	{tally.Rejected, "invalid, refused by a plugin, or of an erased session; the reply that the sender got names the cause"},
	{"shared_span", "LiteLLM writes each call over the last one on your own span, so calls are lost; set USE_OTEL_LITELLM_REQUEST_SPAN=true"},
	{tally.NotUnderstood, "the example names what was not read; send the messages as gen_ai.input.messages and gen_ai.output.messages, " +
		"or as the provider's own request and reply in JSON" + notACall},
	{tally.LikelyDuplicate, recorded.DuplicateRemedy + notACall},
	{recorded.OtherSessionReason, "these calls were stored without their session key or user, and could not move; set both on the model spans"},
	{recorded.SecondUserReason, "filters and usage attribute a session to its first user; give each user a session key of their own"},
	{recorded.OtherLabelReason, "a call keeps its first environment and release; set them when you create the trace"},
	{recorded.HeldReason, "a legal hold kept these reports from changing stored records; send them again after its release"},
	{withoutUser, "erasing a user will miss these calls; set user.id on the span or an ancestor, or user_id in the session's " +
		"metadata, or name your own attribute with memory-graph alias set"},
	{withoutContent, "content capture is off, so these calls lack their messages; enable it in the instrumentation, " +
		"such as with OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT"},
	{withoutTokens, "report the provider's usage; an OpenAI chat stream has it only with stream_options.include_usage" + notACall},
	{unbalanced, "these spans state more tokens than the calls below them, so usage may be wrong; send a model span for each call, " +
		"or set gen_ai.operation.name to chat on an agent that the provider runs" + notACall},
	{withoutPrice, "report the model's name, and set its price with memory-graph price set; if another attribute has the model or " +
		"the cost, name it with memory-graph alias set --model or --cost"},
	{"no_answer", "enable the capture of outputs in the instrumentation, and read each stream to its end"},
	{message.EmptyAnswerReason, "the model returned no text; if the finish reason is length, raise the limit of output tokens"},
	{"cut_by_sender", "raise the SDK's limits, such as OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT and OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT"},
	{"cut_by_server", "a value exceeded a limit of this server; send a shorter one"},
	{"incomplete", "the model saw more than the span has; let the instrumentation capture all content"},
	{tally.Tokens, "a token count is unknown or does not add up; send the provider's usage unchanged"},
	{"refused", "a plugin refused a text, or a part could not wait for its trace; the reply that the sender got names the cause"},
	{recorded.AwaitsRestoreReason, "tokens or scores arrived for archived calls; restore their sessions, or raise --archive-after"},
	{recorded.ImportedReason, "masked or deleted messages of an imported session were sent again, and may be stored twice; no change is needed"},
	{"credential", "a credential was dropped; remove it from the attributes"},
	{tally.Merged, "another instrumentation reports these calls too, and each counts once; no change is needed"},
	{recorded.ArchivedReason, "calls of archived sessions were sent again, and each counts once; no change is needed"},
	{tally.IgnoredLogs, "log records of no prompt, model call or tool run are not stored; send them elsewhere if you need them"},
	{tally.MetricPoints, "metrics are not stored; set OTEL_METRICS_EXPORTER=none, or send them elsewhere"},
}

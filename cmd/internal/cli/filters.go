package cli

import (
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A filter is a field of list requests, and its flag. The type of the field decides that of the flag.
type filter struct {
	field protoreflect.Name
	flag  string
	// help may have the placeholders of helpFor.
	help string
}

// Help texts of selection flags, also for the commands whose requests have other fields.
const (
	SessionFlagHelp = "only this session: an id, a unique prefix, or a session_key for all sessions with that key"
	UserFlagHelp    = "only this user: the value of the metadata user_id or user"
)

// filters has the selection flags. A command gets each row whose field its request has.
var filters = []filter{
	{"session_id", "session", SessionFlagHelp},
	{"user", "user", UserFlagHelp},
	{"metadata", "metadata", "only sessions with this key=value"},
	{"session_metadata", "metadata", "only sessions with this key=value"},

	{"after", "after", "from this time on: a date, yesterday, today, RFC 3339, or a duration ago such as 7d"},
	{"before", "before", "up to this time, which is not included"},
	{"active_after", "active-after", "only {records} with a call or tool invocation at or after this time"},
	{"active_before", "active-before", "only {records} with a call or tool invocation before this time"},
	{"arrived_after", "arrived-after", "only what the server stored from this time on, whenever it happened"},
	{"arrived_before", "arrived-before", "only what the server stored before this time"},

	{"service", "service", "only this application, by its service.name; '' selects those without one"},
	{"environment", "environment", "only this environment; '' selects those without one"},
	{"exclude_environment", "exclude-environment", "leave out this environment, such as experiment"},
	{"release", "release", "only this release; '' selects those without one"},
	{"tags", "tag", "only those with this tag"},

	{"model", "model", "only {calls} of this model"},
	{"requested_model", "requested-model", "only {calls} that asked for this model, whichever name the reply has"},
	{"agent", "agent", "only {calls} of the agent with this name"},
	{"tool", "tool", "only {records} that invoked this tool"},
	{"template", "template", "only {calls} from the prompt or template with this name"},
	{"template_version", "template-version", "only {calls} from this version of a prompt or template"},
	{"call_metadata", "call-metadata", "only {calls} with this key=value"},
	{"finish_reason", "finish-reason", "only {calls} with this finish reason, such as length"},
	{"cache_cause", "cache-cause", "only {calls} with this result in the prompt cache, such as system_changed"},
	{"kind", "kind", "chat (the default), embedding, rerank or all"},
	{"exclude_asides", "exclude-asides", "leave out replays, judges' calls and the calls of extraction"},
	{"contains", "contains", "only those with this text in their parameters, result or error, in any case"},
	{"score", "score", "only {records} with such a score: helpful, 'helpful<0.5', tone=rude, tone=@bad, or helpful= for none"},
	{"with_session_scores", "with-session-scores", "also use the scores of whole sessions"},

	{"failed", "failed", "only those with a failure; --failed=false leaves them out"},
	{"has_failure", "failed", "only {records} with a failed step of any kind"},
	{"outcome", "outcome", "only traces that ended this way: succeeded, failed, paused or abandoned"},
	{"failed_step", "failed-step", "only traces in which a model, tool or span with this name failed"},
	{"error", "error", "only those with this error, ignoring ids and numbers in its text"},

	{"name", "name", "only {records} with this name"},
	{"source", "source", "only traces in which a call had a document of this source"},
	{"min_duration_ms", "min-duration-ms", "only traces that took at least this many milliseconds"},
	{"edges", "edge", `only traces with this edge of the agent graph, such as 'handoff "triage" "billing"'`},
	{"infer_agents", "infer-agents", "for --edge, name a call without an agent by its speaker or its LangGraph node"},
	{"trace_id", "trace", "only the trace with this id, or of the call with this call_id"},
	{"trace_ids", "trace", "only the trace with this id, or of the call with this call_id"},
}

// fieldOf returns nil if a request lacks the filter.
func (f filter) fieldOf(request proto.Message) protoreflect.FieldDescriptor {
	return request.ProtoReflect().Descriptor().Fields().ByName(f.field)
}

func (f filter) helpFor(request proto.Message) string {
	if f.field == "before" && includesBefore(request) {
		return "up to and including this time"
	}
	records := "calls"
	switch request.(type) {
	case *pb.ListTracesRequest:
		records = "traces"
	case *pb.ListSessionSummariesRequest:
		records = "sessions"
	case *pb.ListScoresRequest:
		records = "scores"
	}
	calls := "calls"
	if records != calls {
		calls = records + " that have a call"
	}
	help := strings.ReplaceAll(f.help, "{records}", records)
	return strings.ReplaceAll(help, "{calls}", calls)
}

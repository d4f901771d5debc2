package stored

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Metadata entries that have a meaning.
const (
	// NameMetadata is the custom metadata key for the speaker of a message, and ErrorMetadata for the error of a call.
	NameMetadata  = "name"
	ErrorMetadata = "error"
	// FileNamesMetadata has the names and titles of a message's files, one to a line.
	FileNamesMetadata = "file_names"
	// ExecutionErrorMetadata keeps the error of a tool's first failed execution. The invocation's own error becomes what
	// the model saw, or is cleared by a retry.
	ExecutionErrorMetadata = "execution_error"
	// SessionKeyMetadata is the session metadata with the session key.
	SessionKeyMetadata = "session_key"
)

// UnknownModel is the model of a prompt or response whose caller stated none.
const UnknownModel = "unknown"

// ExperimentEnvironment is the environment of the calls that an experiment makes.
const ExperimentEnvironment = "experiment"

// InEnvironment reports whether a filter for an environment covers a stated one. Langfuse's SDKs have their own name for
// the environment of experiments.
func InEnvironment(stated, wanted string) bool {
	return stated == wanted || wanted == ExperimentEnvironment && stated == "sdk-experiment"
}

// ExtractionService is the service and the agent of the model calls that extract memories.
const ExtractionService = "memory-extraction"

// IsExperiment reports whether an environment is that of experiments.
func IsExperiment(environment string) bool { return InEnvironment(environment, ExperimentEnvironment) }

// InExperiment reports whether a response or a span has the environment of experiments.
func InExperiment(n *pb.Node) bool {
	return IsExperiment(cmp.Or(Call(n).GetLabels(), Span(n).GetLabels()).GetEnvironment())
}

// LoneTool returns the tool's name if a node is a span that counts as its run, because no invocation does. Otherwise it
// returns "".
func LoneTool(n *pb.Node) string {
	if Span(n) == nil {
		return ""
	}
	return n.Recording.Name
}

// IsAside reports whether a call, which may be nil, was made about recorded data: by a replay, a judge or extraction.
func IsAside(c *pb.ModelCall) bool { return c.GetAside() || c.GetService() == ExtractionService }

// StepMetadata is the custom metadata of an aside that is a billed step within a call. It has the step's type.
const StepMetadata = "usage_step"

// The metadata that extraction gives a memory.
const (
	QuoteMetadata       = "quote"
	ExtractedByMetadata = "extracted_by"
)

// The metadata that says when a memory matters. Extraction writes it, and a put may.
const (
	// CuesMetadata has words that name the requests for which the fact matters.
	CuesMetadata = "cues"
	// BasicMetadata is "true" for a fact about the user's diet, health, home, household, work or tools.
	BasicMetadata = "basic"
)

// ValidUntilMetadata is the metadata key of the end of a fact that holds only for a time. Its value is in RFC 3339.
const ValidUntilMetadata = "valid_until"

// ForgottenStringsMetadata is the metadata key of the strings in a JSON memory that its user has asked to forget, as a JSON array.
const ForgottenStringsMetadata = "forgotten_strings"

// HasForgottenStrings reports whether a memory, which may be nil, has such strings. No model may then get it.
func HasForgottenStrings(m *pb.Memory) bool { return m.GetMetadata()[ForgottenStringsMetadata] != "" }

// maxCueChars bounds the part of a memory's cues that is matched.
const maxCueChars = 200

// Cues returns the part of a memory's cues that is matched, or "". The memory may be nil.
func Cues(m *pb.Memory) string {
	cues := m.GetMetadata()[CuesMetadata]
	return strings.TrimSpace(truncate.Runes(cues, maxCueChars))
}

// WithoutCues returns a copy of metadata without the entries that say when a memory matters.
func WithoutCues(metadata map[string]string) map[string]string {
	rest := maps.Clone(metadata)
	delete(rest, CuesMetadata)
	delete(rest, BasicMetadata)
	return rest
}

// SuccessorMetadata returns the metadata that a memory passes on to one that supersedes it. Cues, the end and the entries
// of extraction are left out, because they describe the old text.
func SuccessorMetadata(m *pb.Memory) map[string]string {
	metadata := WithoutCues(m.GetMetadata())
	delete(metadata, ValidUntilMetadata)
	if metadata[ExtractedByMetadata] != "" {
		delete(metadata, ExtractedByMetadata)
		delete(metadata, QuoteMetadata)
	}
	return metadata
}

// ImportFormat returns the format of the file that a session was imported from, or "".
func ImportFormat(session *pb.Node) string {
	return session.GetSession().GetMetadata()["import_format"]
}

// Speaker returns the name of the speaker of a prompt or a response, or "".
func Speaker(n *pb.Node) string {
	return cmp.Or(n.GetPrompt().GetMetadata().GetCustom()[NameMetadata], n.GetResponse().GetMetadata().GetCustom()[NameMetadata])
}

// Model returns the model of a response, or "" if it was not stated.
func Model(n *pb.Node) string {
	if model := n.GetResponse().GetMetadata().GetModel(); model != UnknownModel {
		return model
	}
	return ""
}

// Failure returns the error of the call behind a response, and whether that call failed. The error may be empty.
func Failure(n *pb.Node) (message string, failed bool) {
	if !Call(n).GetFailed() {
		return "", false
	}
	return n.GetResponse().GetMetadata().GetCustom()[ErrorMetadata], true
}

// UnstatedError is the ExecutionErrorMetadata of an execution that failed without a message.
const UnstatedError = "failed"

// ToolError returns why a tool invocation failed: the error of its execution, or else the text that the model saw.
func ToolError(n *pb.Node) string {
	t := n.GetToolInvocation()
	cause := t.GetMetadata()[ExecutionErrorMetadata]
	isReplaced := t.GetStatus() == "failed" && n.GetRecording().GetResultDigest() != nil
	if isReplaced && cause != "" && cause != UnstatedError {
		return cause
	}
	return t.GetError()
}

// Unstated reports whether a field holds a default because the caller did not state it.
func Unstated(n *pb.Node, field string) bool {
	return slices.Contains(n.GetRecording().GetUnstated(), field)
}

// Call returns the call that produced a response, or nil.
func Call(n *pb.Node) *pb.ModelCall { return n.GetRecording().GetCall() }

// IsCall reports whether a response stands for a model call. Importers mark the responses that they make up as synthetic.
func IsCall(n *pb.Node) bool {
	return !n.GetRecording().GetInferred() && Call(n).GetChoice() == 0 && !IsSynthetic(n.GetResponse().GetMetadata().GetCustom())
}

// IsSynthetic reports whether custom metadata marks a prompt or a response as an importer's placeholder.
func IsSynthetic(custom map[string]string) bool { return custom["synthetic"] == "true" }

// Question returns the text of a prompt, or "" if an importer made it up.
func Question(n *pb.Node) string {
	if IsSynthetic(n.GetPrompt().GetMetadata().GetCustom()) {
		return ""
	}
	return n.GetPrompt().GetContent()
}

// Entry returns the context entry of a node, or nil.
func Entry(n *pb.Node) *pb.ContextEntry { return n.GetRecording().GetEntry() }

// Memory returns the memory of a node, or nil.
func Memory(n *pb.Node) *pb.Memory { return n.GetRecording().GetMemory() }

// Checkpoint returns the checkpoint record of a node, or nil.
func Checkpoint(n *pb.Node) *pb.CheckpointRecord { return n.GetRecording().GetCheckpoint() }

// IsArchived reports whether a node is one of the remnants of an archived session, and so lacks its texts.
func IsArchived(n *pb.Node) bool { return n.GetRecording().GetArchived() != nil }

// HasAnswer reports whether a response has a text, or had one before it was archived.
func HasAnswer(n *pb.Node) bool {
	return n.GetResponse().GetContent() != "" || IsArchived(n) && !Unstated(n, "content")
}

// IsEvicted reports whether the records of a session exist only in its archive.
func IsEvicted(a *logpb.ArchiveState) bool {
	return a.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_REMOVED || a.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_RESTORING
}

// Expired reports whether the time of a memory is over. It is then absent for every call, although it may still be stored.
func Expired(m *pb.Memory, now time.Time) bool {
	return m.GetExpiresAt() != nil && !m.ExpiresAt.AsTime().After(now)
}

// Current reports whether a memory, which may be nil, is neither expired nor superseded.
func Current(m *pb.Memory, now time.Time) bool {
	return m != nil && m.SupersededBy == "" && !Expired(m, now)
}

// TraceID returns the trace of a response, a tool invocation or a span, or "".
func TraceID(n *pb.Node) string {
	return cmp.Or(n.GetRecording().GetCall().GetTraceId(), n.GetRecording().GetTraceId(), Span(n).GetTraceId())
}

// TraceOrTurnID is TraceID, but a response without a trace belongs to a turn. The id of a turn is the id of its prompt
// or, without a prompt, of the response.
func TraceOrTurnID(n *pb.Node) string {
	return cmp.Or(TraceID(n), n.GetResponse().GetPromptId(), n.GetId())
}

// Span returns the span in a node, or nil.
func Span(n *pb.Node) *pb.StoredSpan { return n.GetRecording().GetSpan() }

// Time is [graph.Time], but dates a document by its first retrieval, and a memory by when it was first said.
func Time(n *pb.Node) int64 {
	if at := n.GetRecording().GetDocument().GetRetrievedAt(); at != nil {
		return at.AsTime().UnixNano()
	}
	if m := Memory(n); m != nil {
		return cmp.Or(m.SaidAt, m.CreatedAt).AsTime().UnixNano()
	}
	return graph.Time(n)
}

// ArrivedAt returns when the server stored a node or, for a response, the first report of its call.
func ArrivedAt(n *pb.Node) *timestamppb.Timestamp {
	return cmp.Or(Call(n).GetArrivedAt(), n.GetCreatedAt())
}

package request

// This file has the one rule for the outcome of a step. docs/reference/rules/traces.md describes it.

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// An Ending is a sender's report of how a step ended.
type Ending struct {
	// IsError: the sender marked the step as failed.
	IsError bool
	// Raised: it recorded an exception, whatever the status.
	Raised bool
	// Type is the type of the exception or the error. Message is its text, or else the text of the status.
	Type, Message string
	// IsCall: the step is a model call. LacksResult: it should have an output or tokens, and has neither.
	IsCall, LacksResult bool
	FinishReason        string
}

// signals has the outcome of the exceptions that report no failure, by their unqualified names.
var signals = map[string]string{
	// LangGraph. Langfuse has only the exception's argument, which is an Interrupt or a Command.
	"GraphInterrupt": stored.Paused, "NodeInterrupt": stored.Paused, "Interrupt": stored.Paused, "GraphDrained": stored.Paused,
	"ParentCommand": stored.Succeeded, "Command": stored.Succeeded,
	// Pydantic AI, LlamaIndex and CrewAI.
	"ApprovalRequired": stored.Paused, "CallDeferred": stored.Paused, "WaitingForEvent": stored.Paused, "HumanFeedbackPending": stored.Paused,
	// Python, JavaScript, Java and .NET.
	"CancelledError": stored.Abandoned, "GeneratorExit": stored.Abandoned, "KeyboardInterrupt": stored.Abandoned,
	"AbortError": stored.Abandoned, "ABORT_ERR": stored.Abandoned, "APIUserAbortError": stored.Abandoned,
	"CancellationException": stored.Abandoned, "OperationCanceledException": stored.Abandoned, "TaskCanceledException": stored.Abandoned,
}

// maxHeadlineBytes bounds the part of a message that is read.
const maxHeadlineBytes = 512

var (
	// leadingName matches an exception as languages print it: "Name", "module.Name: text" or "Name(arguments)".
	leadingName = regexp.MustCompile(`^[(\[]?(?:\w+\.)*([A-Z]\w+)(\(|:|$)`)
	// cancelledText matches the cancellations of JavaScript and Go, whose types say nothing.
	cancelledText = regexp.MustCompile(`^(Error: )?(Th(e|is) operation|Request) was aborted\.?$|(^|: |code = Canceled desc = )context canceled$`)
	// A provider's error may quote a cancellation within the provider. It has a status, or a type of its own.
	errorStatus   = regexp.MustCompile(`(^|\s)[45]\d\d\b`)
	specificError = regexp.MustCompile(`^[A-Z]\w*Error$`)
	// codingError matches the exceptions whose text quotes a name from the code, such as the argument `timeout`.
	codingError = regexp.MustCompile(`\b(Key|Type|Attribute|Name)Error\b`)
	timeoutText = regexp.MustCompile(`(?i)time(d[ _]?)?out|deadline[ _]?exceeded`)

	cancelledReasons = []string{stored.Abandoned, "cancelled", "canceled", "abort", "aborted"}
)

// Outcome returns whether the step succeeded, failed, paused or was abandoned.
func (e Ending) Outcome() string {
	signal := e.signal()
	unrecovered := e.Raised && e.LacksResult
	switch {
	case signal == stored.Abandoned && e.StatesTimeout():
		return stored.Failed
	case signal != "":
		return signal
	case e.IsError, unrecovered && (e.IsCall || e.StatesTimeout()):
		return stored.Failed
	case slices.Contains(cancelledReasons, strings.ToLower(e.FinishReason)):
		return stored.Abandoned
	}
	return stored.Succeeded
}

// StatesTimeout reports whether the type or the message names a timeout.
func (e Ending) StatesTimeout() bool {
	text := e.Type + " " + e.headline()
	return timeoutText.MatchString(text) && !codingError.MatchString(text)
}

// signal returns the outcome that the exception stands for, or "" for any other error. The message names the exception
// only if the type does not, because a real error may quote one.
func (e Ending) signal() string {
	if e.Type == "" && e.Message == "" {
		return ""
	}
	name := e.Type[strings.LastIndexByte(e.Type, '.')+1:]
	headline := e.headline()
	isGeneric := name == "" || name == "Exception" || name == "Error"
	if match := leadingName.FindStringSubmatch(headline); isGeneric && match != nil {
		name = match[1]
	}
	isPlainWord := name == "Command" || name == "Interrupt"
	isProviderError := specificError.MatchString(name) || errorStatus.MatchString(headline)
	switch {
	case isPlainWord && !strings.Contains(headline, "Command(graph=") && !strings.Contains(headline, "Interrupt(value="):
		return ""
	case signals[name] == "" && !isProviderError && cancelledText.MatchString(headline):
		return stored.Abandoned
	}
	return signals[name]
}

// headline returns the first line of the message, without the stack trace that LangChain appends to it.
func (e Ending) headline() string {
	line, _, _ := strings.Cut(truncate.Bytes(e.Message, maxHeadlineBytes), "\n")
	line, _, _ = strings.Cut(line, "Traceback (most recent call last)")
	return strings.TrimSpace(line)
}

// Outcome returns how a call ended.
func (c *Call) Outcome() string {
	if c.SpanOutcome != "" {
		return c.SpanOutcome
	}
	return Ending{IsError: c.Error != "", Message: c.Error, FinishReason: c.FinishReason}.Outcome()
}

// Outcome returns how a run ended.
func (e *Execution) Outcome() string {
	return cmp.Or(e.SpanOutcome, Ending{IsError: e.HasFailed(), Message: e.Error}.Outcome())
}

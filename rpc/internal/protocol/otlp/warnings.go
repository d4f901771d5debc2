package otlp

import (
	"errors"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// The reasons of warnings. They are the values of a metric's label, and docs/reference/rules/recording.md lists them.
const (
	// unreadable: a value was not understood, and the call or the tool run lacks it. The span keeps the attribute.
	unreadable = "unreadable"
	// cutBySender: the SDK dropped or shortened attributes.
	cutBySender = "cut_by_sender"
	// cutByServer: a value exceeded a limit of this server.
	cutByServer = recorded.CutReason
	// tokens: a count fits nowhere, or the counts do not add up to their total.
	tokens = "tokens"
	// incomplete: the model saw something that the span does not have.
	incomplete = "incomplete"
	// refused: the span is invalid or erased, or a plugin refused a part of it.
	refused = ingest.RefusedReason
	// credential: an attribute held a credential, which is not stored.
	credential = "credential"
	// noAnswer: a call succeeded, and its span has the input but not the output.
	noAnswer = ingest.NoAnswerReason
	// sharedSpan: a library wrote its call onto the application's span, where each call replaces the one before.
	sharedSpan = "shared_span"
)

// Reasons lists the reasons of warnings.
func Reasons() []string {
	return []string{
		unreadable, cutBySender, cutByServer, tokens, incomplete, refused, credential, noAnswer, sharedSpan,
		recorded.ImportedReason,
		recorded.DuplicateReason, recorded.HeldReason, recorded.OtherSessionReason, recorded.SecondUserReason, recorded.ArchivedReason,
		recorded.AwaitsRestoreReason, recorded.OtherLabelReason, message.EmptyAnswerReason,
	}
}

// maxWarnings bounds the warnings of a span.
const maxWarnings = 16

// warn adds a warning. Its message goes to the exporter and to the log, so it names attributes but quotes no content.
func (s *span) warn(reason, format string, args ...any) {
	message := truncate.Bytes(fmt.Sprintf(format, args...), 300)
	if len(s.warnings) < maxWarnings && !slices.ContainsFunc(s.warnings, func(w *pb.Warning) bool { return w.Message == message }) {
		s.warnings = append(s.warnings, &pb.Warning{Reason: reason, Message: message})
	}
}

// leaveOut warns that a part could not be read, if err is not nil.
func (s *span) leaveOut(what string, err error) {
	if err == nil {
		return
	}
	reason := unreadable
	if errors.Is(err, errCutOff) {
		reason = cutBySender
	} else if errors.Is(err, errTooMuch) {
		reason = cutByServer
	}
	s.warn(reason, "%s was left out: %v", what, err)
}

// note adds a warning that the exporter does not get, because the call is whole or the application cannot change it.
func (s *span) note(reason, message string) {
	before := len(s.warnings)
	s.warn(reason, "%s", message)
	s.notes = append(s.notes, s.warnings[before:]...)
}

// lacks warns that the input lacks something that the model saw.
func (s *span) lacks(reason, format string, args ...any) {
	s.incomplete = true
	s.warn(reason, format, args...)
}

// short cuts a text to the length of a name, with a warning.
func (s *span) short(what, text string) string {
	if len(text) > graph.MaxNameBytes {
		s.warn(cutByServer, "%s was cut to %d bytes", what, graph.MaxNameBytes)
	}
	return truncate.Bytes(text, graph.MaxNameBytes)
}

package graph

import (
	"fmt"
	"strconv"
	"strings"
)

// Kind classifies a refusal. The numbers are stored in idempotency records: never reuse one.
type Kind uint32

// The kinds. Each is an error, so that errors.Is(err, graph.NotFound) works on every refusal of that kind.
const (
	// NotFound: the resource does not exist.
	NotFound Kind = 1
	// Invalid: the input is invalid regardless of the state; Field names the offending field.
	Invalid Kind = 2
	// Exists: the id is in use.
	Exists Kind = 3
	// Precondition: the current state does not allow the operation.
	Precondition Kind = 4
	// Stale: a compare-and-set failed; read again and retry.
	Stale Kind = 5
	// Exhausted: a budget or size limit was reached.
	Exhausted Kind = 6
	// OutOfRange: the requested position is no longer retained.
	OutOfRange Kind = 7
)

var kindNames = [...]string{"", "not found", "invalid", "already exists", "failed precondition", "stale", "exhausted", "out of range"}

// Error makes a Kind usable as the target of errors.Is.
func (k Kind) Error() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("kind %d", uint32(k))
}

// Error is a refusal. It is the same on every replica and is stored in idempotency records, so it holds ids but never
// content. For the same reason the text of a refusal that a [Change] can return, directly or through a check that it
// calls, must not be reworded: replicas of different releases would store different bytes.
type Error struct {
	Kind Kind
	// Message is human-readable and complete without a prefix.
	Message string
	// Field is the path of the request's field at fault, as in the proto: `node.prompt.content`.
	Field string
	// Reason is a machine-readable constant in UPPER_SNAKE_CASE, or empty.
	Reason string
	// ResourceType and ResourceName identify the missing or conflicting resource.
	ResourceType, ResourceName string
}

func (e *Error) Error() string { return e.Message }

// Is reports whether target is the kind of e.
func (e *Error) Is(target error) bool {
	k, ok := target.(Kind)
	return ok && k == e.Kind
}

// Reasons that programs may rely on.
const (
	ReasonKeyReused     = "IDEMPOTENCY_KEY_REUSED"
	ReasonResultDeleted = "RESULT_SINCE_DELETED"
	ReasonLineage       = "LINEAGE_CHANGED"
	ReasonSessionClosed = "SESSION_CLOSED"
	ReasonTemplateStale = "TEMPLATE_STALE"
	ReasonBudget        = "SCAN_BUDGET"
	ReasonReplyTooLarge = "REPLY_TOO_LARGE"
	ReasonAutomaticEdge = "AUTOMATIC_EDGE"
	ReasonKeyMasked     = "KEY_MASKED"

	ReasonSessionArchived = "SESSION_ARCHIVED"
	ReasonSessionChanged  = "SESSION_CHANGED"
	ReasonArchiveChanged  = "ARCHIVE_CHANGED"
	ReasonArchiveStep     = "ARCHIVE_STEP"
	ReasonSweeping        = "SESSION_SWEEPING"
	ReasonIncomplete      = "ARCHIVE_INCOMPLETE"
	ReasonHeld            = "LEGAL_HOLD"
	ReasonAwaited         = "EVENTS_AWAITED"
	ReasonArchivesKept    = "ARCHIVES_KEPT"
	ReasonOtherVault      = "OTHER_VAULT"
)

func invalid(field, format string, args ...any) *Error {
	return &Error{Kind: Invalid, Field: field, Message: field + ": " + fmt.Sprintf(format, args...)}
}

// Invalidf returns an Invalid refusal for the named field.
func Invalidf(field, format string, args ...any) *Error { return invalid(field, format, args...) }

// Moved rewrites the field path of a refusal, replacing the prefix from with to, so that it names the field of the
// request rather than of the record. Other errors are returned unchanged.
func Moved(err error, from, to string) error {
	e, ok := err.(*Error)
	if !ok || !strings.HasPrefix(e.Field, from) {
		return err
	}
	moved := *e
	moved.Field = to + e.Field[len(from):]
	if rest, ok := strings.CutPrefix(e.Message, e.Field+": "); ok {
		moved.Message = moved.Field + ": " + rest
	}
	return &moved
}

// element is the path of an element of a list in the request.
func element(list string, i int) string { return list + "[" + strconv.Itoa(i) + "]." }

func missing(resource, label, id string) *Error {
	return &Error{Kind: NotFound, Message: label + " not found: " + id, ResourceType: resource, ResourceName: id}
}

func exists(resource, id string) *Error {
	return &Error{Kind: Exists, Message: fmt.Sprintf("%s %s already exists", resource, id), ResourceType: resource, ResourceName: id}
}

func precondition(reason, resource, id, format string, args ...any) *Error {
	return &Error{Kind: Precondition, Reason: reason, Message: fmt.Sprintf(format, args...), ResourceType: resource, ResourceName: id}
}

package history

import (
	"fmt"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// notProposed is the error metadata key that is "true" if the change will definitely not take effect. See
// docs/reference/errors.md.
const notProposed = "not_proposed"

// sinceDeleted is the reason of a retry whose request took effect, but whose record is gone.
const sinceDeleted = "RESULT_SINCE_DELETED"

// Classify returns the outcome of a write. A wrong result here hides a bug or invents one, so any outcome that is not
// known to be definite is Info.
func Classify(err error) Type {
	if err == nil {
		return OK
	}
	s := status.Convert(err)
	info := errorInfo(s)
	if value, ok := info.GetMetadata()[notProposed]; ok {
		if value == "true" {
			return Fail
		}
		return Info
	}
	switch s.Code() {
	case codes.NotFound:
		if info.GetReason() == sinceDeleted {
			return OK
		}
		return Fail
	case codes.InvalidArgument, codes.AlreadyExists, codes.PermissionDenied, codes.Unauthenticated, codes.FailedPrecondition,
		codes.Aborted, codes.OutOfRange, codes.Unimplemented:
		return Fail
	case codes.ResourceExhausted:
		// Without details, this is gRPC's error for an oversized message, which may have been the reply.
		if info != nil {
			return Fail
		}
		return Info
	}
	return Info
}

// Decided reports whether the graph's rules refused the request, in the log or in the checks before it, and would
// refuse it again. Other failures are transient.
func (o Op) Decided() bool {
	switch o.Code() {
	case "NOT_FOUND", "INVALID_ARGUMENT", "ALREADY_EXISTS", "PERMISSION_DENIED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE":
		return o.Type == Fail
	}
	return false
}

// Describe writes an error as `CODE: message`, with `REASON` after the code when there is one and `not_proposed` when the server said so.
func Describe(err error) string {
	if err == nil {
		return ""
	}
	s := status.Convert(err)
	info := errorInfo(s)
	words := []string{codeName(s.Code())}
	if reason := info.GetReason(); reason != "" && reason != words[0] {
		words = append(words, reason)
	}
	if info.GetMetadata()[notProposed] == "true" {
		words = append(words, notProposed)
	}
	return fmt.Sprintf("%s: %s", strings.Join(words, " "), s.Message())
}

func errorInfo(s *status.Status) *errdetails.ErrorInfo {
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info
		}
	}
	return nil
}

// codeName returns the canonical name of a code: NOT_FOUND for NotFound.
func codeName(code codes.Code) string {
	if code == codes.Canceled {
		return "CANCELLED"
	}
	var b strings.Builder
	name := code.String()
	for i, letter := range name {
		isUpper := letter >= 'A' && letter <= 'Z'
		if i > 0 && isUpper && name[i-1] >= 'a' {
			b.WriteByte('_')
		}
		b.WriteRune(letter)
	}
	return strings.ToUpper(b.String())
}

package sdk

import "fmt"

// A Refusal is the error with which a plugin rejects a call. Its reason is returned to the client.
type Refusal struct {
	// Field names the offending field, or is empty for the whole record. With a field, the client's error says that the
	// request is invalid; without one, that the operation is not allowed.
	Field string
	// Reason explains the refusal to the client. It is also logged, so it must not quote the record.
	Reason string
}

func (r *Refusal) Error() string {
	if r.Field == "" {
		return r.Reason
	}
	return r.Field + ": " + r.Reason
}

// Refuse creates a [Refusal] for Hook to return.
func Refuse(field, format string, args ...any) error {
	return &Refusal{Field: field, Reason: fmt.Sprintf(format, args...)}
}

// Package jobfailure tracks the background jobs that are failing on one node.
//
// It keeps a short code and the tenant of an error, never its text, which may quote a credential or users' data. It
// does not know what a job does or when it runs.
package jobfailure

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"

	"github.com/minio/minio-go/v7"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// codeUnknown is the code of an error of no known class.
const codeUnknown = "error"

// Code returns the cause of an error in short: a provider's HTTP status and error code, a reason of docs/reference/errors.md, or
// a class such as "timeout".
func Code(err error) string {
	if e, ok := errors.AsType[codedError](err); ok {
		return e.code
	}
	err = outbound.Cause(err)
	if e, ok := errors.AsType[*outbound.StatusError](err); ok {
		return strings.TrimSpace(fmt.Sprint(e.Status, " ", e.Code))
	}
	if e, ok := errors.AsType[minio.ErrorResponse](err); ok && e.StatusCode != 0 {
		return strings.TrimSpace(fmt.Sprint(e.StatusCode, " ", outbound.ErrorCode(e.Code)))
	}
	if e, ok := errors.AsType[*graph.Error](err); ok {
		return cmp.Or(e.Reason, codeUnknown)
	}
	if e, ok := errors.AsType[syscall.Errno](err); ok {
		return e.Error()
	}
	network, isNetwork := errors.AsType[net.Error](err)
	switch {
	case errors.Is(err, panics.ErrPanic):
		return "INTERNAL"
	case errors.Is(err, outbound.ErrForbidden):
		return "address not allowed"
	case errors.As(err, new(*net.DNSError)):
		return "DNS lookup failed"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "invalid certificate"
	case errors.Is(err, outbound.ErrTimeout), isNetwork && network.Timeout():
		return "timeout"
	}
	return codeUnknown
}

// WithCode returns err with a code.
func WithCode(err error, code string) error { return codedError{err, code} }

// WithCodeOf returns err with the code of a cause that it must not wrap, if that has one.
func WithCodeOf(err, cause error) error {
	if code := Code(cause); code != codeUnknown {
		return codedError{err, code}
	}
	return err
}

type codedError struct {
	error
	code string
}

func (e codedError) Unwrap() error { return e.error }

// OfTenant attributes an error to the tenant of that name.
func OfTenant(name string, err error) error {
	return tenantError{fmt.Errorf("tenant %s: %w", name, err), name}
}

type tenantError struct {
	error
	name string
}

func (e tenantError) Unwrap() error { return e.error }

package gateway

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// Reasons of the refusals that only HTTP has.
const (
	ReasonNoRoute          = "NO_ROUTE"
	ReasonMethodNotAllowed = "METHOD_NOT_ALLOWED"
	ReasonMediaType        = "UNSUPPORTED_MEDIA_TYPE"
	ReasonRequestTimeout   = "REQUEST_TIMEOUT"
	ReasonHost             = "HOST_NOT_ALLOWED"
	ReasonOrigin           = "ORIGIN_NOT_ALLOWED"
	ReasonServiceDisabled  = "SERVICE_DISABLED"
	ReasonGRPCOverHTTP     = "GRPC_NEEDS_OWN_CONNECTION"
)

// ExhaustedKey is the ErrorInfo metadata that names what an overloaded node lacks.
const ExhaustedKey = "exhausted"

const reasonTooLarge = "REQUEST_TOO_LARGE"

// statusByReason lists the refusals for which HTTP has a more precise status than that of their gRPC code.
var statusByReason = map[string]int{
	ReasonMethodNotAllowed: http.StatusMethodNotAllowed,
	ReasonRequestTimeout:   http.StatusRequestTimeout,
	reasonTooLarge:         http.StatusRequestEntityTooLarge,
	ReasonMediaType:        http.StatusUnsupportedMediaType,
	ReasonGRPCOverHTTP:     http.StatusHTTPVersionNotSupported,
}

func refusal(kind graph.Kind, reason, format string, args ...any) error {
	return &graph.Error{Kind: kind, Reason: reason, Message: fmt.Sprintf(format, args...)}
}

func tooLarge(format string, args ...any) error {
	return refusal(graph.Exhausted, reasonTooLarge, format, args...)
}

// An errorBody is google.rpc.Status in JSON, with the name of the code and the most useful details at the top level.
type errorBody struct {
	Code    int32             `json:"code"`
	Status  string            `json:"status"`
	Reason  string            `json:"reason,omitempty"`
	Field   string            `json:"field,omitempty"`
	Message string            `json:"message"`
	Details []json.RawMessage `json:"details"`
	// retry is the delay of RetryInfo, or 0.
	retry time.Duration
	// isShed is true if the ErrorInfo has ExhaustedKey.
	isShed bool
}

func newErrorBody(st *status.Status) *errorBody {
	number := code.Code(st.Code())
	e := &errorBody{Code: int32(number), Status: number.String(), Message: st.Message(), Details: []json.RawMessage{}}
	for _, detail := range st.Details() {
		switch d := detail.(type) {
		case *errdetails.ErrorInfo:
			e.Reason = d.GetReason()
			e.isShed = d.GetMetadata()[ExhaustedKey] != ""
		case *errdetails.RetryInfo:
			e.retry = d.GetRetryDelay().AsDuration()
		case *errdetails.BadRequest:
			if violations := d.GetFieldViolations(); len(violations) > 0 {
				e.Field = violations[0].GetField()
			}
		}
	}
	for _, detail := range st.Proto().GetDetails() {
		if encoded, err := (protojson.MarshalOptions{UseProtoNames: true}).Marshal(detail); err == nil {
			e.Details = append(e.Details, encoded)
		}
	}
	return e
}

func (e *errorBody) encode() []byte {
	encoded, _ := json.Marshal(e) // it holds only strings, numbers and valid JSON
	return encoded
}

// fail sends a gRPC status as the reply.
func (x *exchange) fail(err error) {
	if failed := x.gateway.cfg.Chain.Failed; failed != nil && x.route == nil {
		failed(metadata.NewIncomingContext(x.r.Context(), requestMetadata(x.r.Header)), x.r, err)
	}
	st := status.Convert(err)
	e := newErrorBody(st)
	httpStatus, ok := statusByReason[e.Reason]
	if !ok {
		httpStatus = runtime.HTTPStatusFromCode(st.Code())
	}
	if e.retry > 0 {
		x.w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(e.retry.Seconds()))))
	}
	if httpStatus == http.StatusUnauthorized {
		x.w.Header().Set("WWW-Authenticate", "Bearer") // not Basic: a browser would then store the key and send it by itself
	}
	if x.jsonRPC {
		x.send(httpStatus, jsonType, jsonRPCError(st.Message(), e.encode()))
		return
	}
	if !x.isOTLP() {
		x.send(httpStatus, jsonType, append(e.encode(), '\n'))
		return
	}
	if httpStatus == http.StatusTooManyRequests && e.retry == 0 {
		httpStatus = http.StatusBadRequest // exporters retry every 429
	}
	if e.isShed {
		httpStatus = http.StatusServiceUnavailable // Python's exporter 1.38 drops the batch after a 429
	}
	p := st.Proto()
	p.Message = strings.ToValidUTF8(p.GetMessage(), "\uFFFD")
	contentType, body, _ := x.encode(p) // without a body the HTTP status still says what to do
	x.send(httpStatus, contentType, body)
}

package rpc

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/admin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/gateway"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// domain is the domain of every ErrorInfo.
const domain = "memory-graph"

// A statusRow is a row of the table: how a class of errors is returned to a caller.
type statusRow struct {
	code codes.Code
	// reason is ErrorInfo.reason of an error that has none of its own.
	reason string
	// retry is the delay in RetryInfo, 0 for no RetryInfo.
	retry time.Duration
}

// kindRow returns the row for a refusal by the graph.
func kindRow(k graph.Kind) statusRow {
	switch k {
	case graph.NotFound:
		return statusRow{codes.NotFound, "NOT_FOUND", 0}
	case graph.Invalid:
		return statusRow{codes.InvalidArgument, "INVALID_ARGUMENT", 0}
	case graph.Exists:
		return statusRow{codes.AlreadyExists, "ALREADY_EXISTS", 0}
	case graph.Precondition:
		return statusRow{codes.FailedPrecondition, "FAILED_PRECONDITION", 0}
	case graph.Stale:
		return statusRow{codes.Aborted, "STALE_REVISION", 0}
	case graph.Exhausted:
		return statusRow{codes.ResourceExhausted, "LIMIT_EXCEEDED", 0}
	case graph.OutOfRange:
		return statusRow{codes.OutOfRange, "OUT_OF_RANGE", 0}
	default:
		panic("rpc: no code for " + k.Error())
	}
}

// refusalRow returns the row for a refusal's reason if there is one, or else the row for its kind.
func refusalRow(r *graph.Error) statusRow {
	switch r.Reason {
	case tenancy.ReasonSuspended, tenancy.ReasonUnknown, tenancy.ReasonDenied:
		return statusRow{codes.PermissionDenied, r.Reason, 0}
	case gateway.ReasonHost, gateway.ReasonOrigin:
		return statusRow{codes.PermissionDenied, r.Reason, 0}
	case gateway.ReasonServiceDisabled:
		return statusRow{codes.Unimplemented, r.Reason, 0}
	case gateway.ReasonRequestTimeout:
		return statusRow{codes.DeadlineExceeded, r.Reason, 0}
	case tenancy.ReasonRequestQuota:
		return statusRow{codes.ResourceExhausted, r.Reason, 250 * time.Millisecond}
	}
	return kindRow(r.Kind)
}

// logRow returns the row for an error of the log.
func logRow(k LogKind) statusRow {
	switch k {
	case NoLeader:
		return statusRow{codes.Unavailable, "NO_LEADER", time.Second}
	case Overloaded:
		return statusRow{codes.ResourceExhausted, "OVERLOADED", time.Second}
	case DiskReserve:
		return statusRow{codes.ResourceExhausted, "DISK_RESERVE", 30 * time.Second}
	case Stopping:
		return statusRow{codes.Unavailable, "STOPPING", time.Second}
	case Quarantined:
		return statusRow{codes.Unavailable, "NODE_QUARANTINED", time.Second}
	case Removed:
		return statusRow{codes.Unavailable, "NODE_REMOVED", time.Second}
	case ClusterMismatch:
		return statusRow{codes.Unavailable, "CLUSTER_MISMATCH", time.Second}
	default:
		panic("rpc: no code for a LogKind")
	}
}

// memberRow returns the row for a failed membership operation.
func memberRow(r MemberReason) statusRow {
	a := statusRow{reason: string(r)}
	switch r {
	case ReasonUnknownMember:
		a.code = codes.NotFound
	case ReasonUnreachable:
		a.code = codes.Unavailable
		a.retry = time.Second
	case ReasonQuorum, ReasonMemberState:
		a.code = codes.FailedPrecondition
	case ReasonChanging:
		a.code = codes.Aborted
		a.retry = time.Second
	default:
		panic("rpc: no code for " + string(r))
	}
	return a
}

// pluginRow returns the row for an operation that a plugin stopped.
func pluginRow(e *plugin.Error) statusRow {
	var refusal *sdk.Refusal
	switch {
	case errors.As(e.Err, &refusal) && e.Field != "":
		return statusRow{codes.InvalidArgument, "PLUGIN_REFUSED", 0}
	case refusal != nil:
		return statusRow{codes.FailedPrecondition, "PLUGIN_REFUSED", 0}
	case errors.Is(e.Err, plugin.ErrAbsent):
		return statusRow{codes.Unavailable, "PLUGIN_ABSENT", time.Second}
	case errors.Is(e.Err, plugin.ErrSuspended): // the request is valid, and another node may serve it
		return statusRow{codes.Unavailable, "PLUGIN_SUSPENDED", time.Second}
	default:
		return statusRow{codes.FailedPrecondition, "PLUGIN_FAILED", 0}
	}
}

// pluginStatus returns a status that names the plugin, the hook and the reason.
func pluginStatus(e *plugin.Error, meta map[string]string) error {
	a := pluginRow(e)
	meta["plugin"] = e.Plugin
	meta["hook"] = string(e.Hook)
	if a.retry > 0 { // only then: a final refusal must not look retryable
		meta["not_proposed"] = "true"
	}
	if a.reason != "PLUGIN_REFUSED" {
		meta["error_type"] = plugin.ErrorType(e.Err)
	}
	var details []protoadapt.MessageV1
	if e.Field != "" {
		details = append(details, &errdetails.BadRequest{FieldViolations: []*errdetails.BadRequest_FieldViolation{
			{Field: txn.ClipField(e.Field), Description: truncate.BytesMarked(e.Error(), maxMessageBytes), Reason: a.reason},
		}})
	}
	return newStatus(a, e.Error(), a.reason, meta, details...)
}

// unauthenticatedStatus returns the status for a caller without a valid credential.
func unauthenticatedStatus(e *auth.Error, meta map[string]string) error {
	row := statusRow{codes.Unauthenticated, "INVALID_CREDENTIAL", 0}
	if e.Missing {
		row = statusRow{codes.Unauthenticated, "MISSING_CREDENTIAL", 0}
	}
	if e.Cause != "" {
		meta["cause"] = e.Cause
	}
	return newStatus(row, e.Error(), row.reason, meta)
}

// deniedStatus returns the status for a caller that lacks a role.
func deniedStatus(message string, required auth.Role) error {
	row := statusRow{codes.PermissionDenied, "ROLE_REQUIRED", 0}
	return newStatus(row, message, row.reason, map[string]string{"required_role": required.String()})
}

// sentinelRows returns the rows for sentinel errors, in the order in which they are tried.
func sentinelRows() []struct {
	is error
	statusRow
	message string // empty for the error's own
} {
	return []struct {
		is error
		statusRow
		message string
	}{
		{admission.ErrOverBudget, statusRow{codes.ResourceExhausted, "OVERLOADED", time.Second}, ""},
		{admission.ErrQueueFull, statusRow{codes.ResourceExhausted, "OVERLOADED", time.Second}, ""},
		{admission.ErrTooManyCalls, statusRow{codes.ResourceExhausted, "OVERLOADED", time.Second}, ""},
		{admission.ErrTooManySnapshots, statusRow{codes.ResourceExhausted, "OVERLOADED", time.Second}, ""},
		{auth.ErrIssuerUnavailable, statusRow{codes.Unavailable, "OIDC_UNAVAILABLE", time.Second}, ""},
		{txn.ErrUpgradeIncomplete, statusRow{codes.Unavailable, "UPGRADE_INCOMPLETE", time.Second}, ""},
		{txn.ErrErasureReplay, statusRow{codes.Unavailable, "ERASURE_REPLAY", time.Second}, ""},
		{derived.ErrBehind, statusRow{codes.Unavailable, "INDEX_BUILDING", time.Second}, ""},
		{derived.ErrBuilding, statusRow{codes.Unavailable, "INDEX_BUILDING", time.Second}, ""},
		{archives.ErrNoVault, statusRow{codes.FailedPrecondition, "NO_VAULT", 0}, ""},
		{archives.ErrVault, statusRow{codes.Unavailable, "VAULT_UNAVAILABLE", 30 * time.Second}, ""},
		{admin.ErrNoRegistry, statusRow{codes.FailedPrecondition, "NO_REGISTRY", 0}, ""},
		{admin.ErrRegistryDown, statusRow{codes.Unavailable, "REGISTRY_UNAVAILABLE", 30 * time.Second}, ""},
		{errStalled, statusRow{codes.ResourceExhausted, "READ_TOO_SLOWLY", 0}, ""},
		{context.DeadlineExceeded, statusRow{codes.DeadlineExceeded, "DEADLINE_EXCEEDED", 0}, ""},
		{context.Canceled, statusRow{codes.Canceled, "CANCELLED", 0}, "the call was cancelled"},
		{store.ErrClosed, statusRow{codes.Unavailable, "STOPPING", time.Second}, "this node is shutting down"},
		{panics.ErrPanic, statusRow{codes.Internal, "INTERNAL", 0}, "internal error; see this node's log"},
	}
}

// corruptionMessage is all that a caller learns of an error that no input can cause. The details are logged.
const corruptionMessage = "this node's store is corrupt or unreadable; see this node's log"

var errStalled = errors.New("the client read too slowly while the stream held a store snapshot")

// callError maps the error of one call of a batch, or returns nil if it concerns the whole request.
func callError(err error) *pb.RecordCallError {
	st, _ := toStatus(err)
	return gateway.CallError(st)
}

// toStatus maps the error of a call to a gRPC status. An error that has no row came from the store of this node, and
// corrupt is true.
func toStatus(err error) (st error, corrupt bool) {
	if err == nil {
		return nil, false
	}
	meta := metadataOf(err)
	var unauthenticated *auth.Error
	if errors.As(err, &unauthenticated) {
		return unauthenticatedStatus(unauthenticated, meta), false
	}
	if denied, ok := errors.AsType[*auth.RoleError](err); ok {
		return deniedStatus(denied.Error(), denied.Required), false
	}
	var stopped *plugin.Error
	if errors.As(err, &stopped) {
		return pluginStatus(stopped, meta), false
	}
	var refusal *graph.Error
	if errors.As(err, &refusal) {
		return graphStatus(refusal, quotaDelay(err), meta), false
	}
	var log *LogError
	if errors.As(err, &log) && log.Kind == Interrupted && errors.Is(err, context.DeadlineExceeded) {
		message := "deadline exceeded: the write may have taken effect; retry with the same idempotency-key to get its result"
		if log.NotProposed {
			message = "deadline exceeded before anything was proposed; nothing has changed"
		}
		if why, more := strings.CutSuffix(log.Err.Error(), ": "+context.DeadlineExceeded.Error()); more {
			message += " (" + why + ")"
		}
		return newStatus(statusRow{code: codes.DeadlineExceeded}, message, "DEADLINE_EXCEEDED", meta), false
	}
	if log != nil && log.Kind != Interrupted {
		a := logRow(log.Kind)
		if log.RetryAfter > 0 {
			a.retry = log.RetryAfter
		}
		return newStatus(a, log.Error(), a.reason, meta), false
	}
	var member *MemberError
	if errors.As(err, &member) {
		a := memberRow(member.Reason)
		return newStatus(a, member.Error(), a.reason, meta, &errdetails.ResourceInfo{ResourceType: "member", ResourceName: txn.ClipField(member.NodeID)}), false
	}
	for _, p := range sentinelRows() {
		if errors.Is(err, p.is) {
			message := p.message
			if message == "" {
				message = err.Error()
			}
			return newStatus(p.statusRow, message, p.reason, meta), false
		}
	}
	if given, ok := status.FromError(err); ok {
		return given.Err(), false // from gRPC itself or one of its services
	}
	return newStatus(statusRow{code: codes.DataLoss}, corruptionMessage, "DATA_LOSS", meta), true
}

// metadataOf collects the ErrorInfo metadata of an error and of those that it wraps.
func metadataOf(err error) map[string]string {
	meta := map[string]string{}
	var log *LogError
	if errors.As(err, &log) {
		meta["not_proposed"] = "false"
		if log.NotProposed {
			meta["not_proposed"] = "true"
		}
	}
	switch {
	case errors.Is(err, admission.ErrQueueFull):
		meta[gateway.ExhaustedKey] = "queue"
	case errors.Is(err, admission.ErrOverBudget):
		meta[gateway.ExhaustedKey] = "memory"
	}
	var extra *txn.MetadataError
	if errors.As(err, &extra) {
		for k, v := range extra.Metadata {
			meta[k] = v
		}
	}
	return meta
}

// quotaDelay returns how long the quota of requests will refuse a retry, or 0 for another error.
func quotaDelay(err error) time.Duration {
	var rate *tenancy.RateError
	if errors.As(err, &rate) {
		return rate.RetryAfter
	}
	return 0
}

func graphStatus(r *graph.Error, minRetry time.Duration, meta map[string]string) error {
	a := refusalRow(r)
	a.retry = max(a.retry, minRetry)
	reason := r.Reason
	if reason == "" {
		reason = a.reason
	}
	var details []protoadapt.MessageV1
	if r.Kind == graph.Invalid && r.Field != "" {
		details = append(details, &errdetails.BadRequest{FieldViolations: []*errdetails.BadRequest_FieldViolation{
			{Field: txn.ClipField(r.Field), Description: truncate.BytesMarked(r.Message, maxMessageBytes), Reason: reason},
		}})
	}
	if r.ResourceName != "" {
		details = append(details, &errdetails.ResourceInfo{ResourceType: r.ResourceType, ResourceName: txn.ClipField(r.ResourceName)})
	}
	return newStatus(a, r.Message, reason, meta, details...)
}

// maxMessageBytes bounds the message of a status, because clients limit the size of trailers.
const maxMessageBytes = 2 << 10

// newStatus returns a status with an ErrorInfo, a RetryInfo if the row has a delay, and the given details.
func newStatus(a statusRow, message, reason string, meta map[string]string, details ...protoadapt.MessageV1) error {
	details = append([]protoadapt.MessageV1{&errdetails.ErrorInfo{Reason: reason, Domain: domain, Metadata: meta}}, details...)
	if a.retry > 0 {
		details = append(details, &errdetails.RetryInfo{RetryDelay: durationpb.New(a.retry)})
	}
	st := status.New(a.code, truncate.BytesMarked(message, maxMessageBytes))
	if with, err := st.WithDetails(details...); err == nil {
		st = with
	}
	return st.Err()
}

// codeName returns the metric label for the result of a call: `OK`, `NotFound`.
func codeName(err error) string { return status.Code(err).String() }

// leaderRefusal decodes the leader's status. It returns a [*LogError] if the cause is that node and not the request.
func leaderRefusal(encoded []byte) error {
	var decoded spb.Status
	if err := proto.Unmarshal(encoded, &decoded); err != nil {
		return err
	}
	refusal := status.FromProto(&decoded)
	failure := &LogError{Kind: NoLeader, Err: errors.New("on the leader: " + refusal.Message())}
	transient := slices.Contains([]codes.Code{codes.Unavailable, codes.Canceled, codes.DeadlineExceeded, codes.DataLoss}, refusal.Code())
	for _, detail := range refusal.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			overloaded := info.Reason == "OVERLOADED"
			notProposed, fromLog := info.Metadata["not_proposed"]
			failure.NotProposed = notProposed == "true" || overloaded && !fromLog // admission precedes the handler
			transient = transient || fromLog || overloaded
		}
	}
	if transient {
		return failure
	}
	return refusal.Err()
}

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
)

// Explain returns the text of an error, followed by the next step if there is one.
func Explain(err error) string {
	s, attempt, ok := Remote(err)
	if errors.Is(err, context.Canceled) || ok && s.Code() == codes.Canceled {
		return "interrupted"
	}
	if !ok {
		return render.Sanitize(strings.ReplaceAll(err.Error(), "\n", "; ")) + FileAdvice(err) // one line for errors that were joined
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s%s (%s)", render.Sanitize(attempt), render.Sanitize(s.Message()), s.Code())
	answered, _ := errors.AsType[statusError](err) // Remote has found it
	if _, hint, found := strings.Cut(err.Error(), answered.Error()); found {
		b.WriteString(render.Sanitize(strings.ReplaceAll(hint, "\n", "; ")))
	}
	for _, d := range s.Details() {
		b.WriteString(detail(d, s.Message()))
	}
	if next := advice(s); next != "" {
		b.WriteString("\n" + next)
	}
	return b.String()
}

// exclusiveFlags matches cobra's error for mutually exclusive flags, which has no type.
var exclusiveFlags = regexp.MustCompile(`^if any flags in the group .* none of the others can be; \[(.*)\] were all set$`)

// ExplainUsage returns the text of a usage error.
func ExplainUsage(err error) string {
	if m := exclusiveFlags.FindStringSubmatch(err.Error()); m != nil {
		return "--" + strings.ReplaceAll(m[1], " ", " and --") + " cannot be used together"
	}
	return err.Error() + FileAdvice(err)
}

// FileAdvice returns the remedy to append to an error about a file that the process may not access, or "".
func FileAdvice(err error) string {
	if _, ok := errors.AsType[*fs.PathError](err); !ok || os.Geteuid() < 0 { // Windows has no user ids
		return ""
	}
	switch {
	case errors.Is(err, syscall.EROFS):
		return "; choose a writable directory (TMPDIR for temporary files), or in a container mount a volume there"
	case errors.Is(err, fs.ErrPermission):
		return fmt.Sprintf("; this process runs as user %[1]d, which needs access to that path. For a directory that is mounted in a "+
			"container, run `chown -R %[1]d:%[2]d DIR` on the host, or start the container as its owner with --user", os.Geteuid(), os.Getegid())
	}
	return ""
}

type statusError interface {
	error
	GRPCStatus() *status.Status
}

// Remote returns the status from the server or from gRPC, and the text before it, which names the attempted operation.
func Remote(err error) (s *status.Status, attempt string, ok bool) {
	var answered statusError
	if !errors.As(err, &answered) {
		return nil, "", false
	}
	if before, _, found := strings.Cut(err.Error(), answered.Error()); found {
		attempt = before
	}
	return answered.GRPCStatus(), attempt, true
}

// detail formats a detail of a status, without repeating its message.
func detail(d any, message string) string {
	var b strings.Builder
	switch d := d.(type) {
	case *errdetails.BadRequest:
		for _, v := range d.GetFieldViolations() {
			description := strings.TrimPrefix(v.GetDescription(), v.GetField()+": ")
			switch {
			case !strings.Contains(message, description):
				fmt.Fprintf(&b, "\n  %s: %s", render.Sanitize(v.GetField()), render.Sanitize(description))
			case !strings.Contains(message, v.GetField()):
				fmt.Fprintf(&b, "\n  field: %s", render.Sanitize(v.GetField()))
			}
		}
	case *errdetails.ErrorInfo:
		fmt.Fprintf(&b, "\n  reason: %s", render.Sanitize(d.GetReason()))
		if cause := d.GetMetadata()["cause"]; cause != "" {
			fmt.Fprintf(&b, "\n  cause: %s", render.Sanitize(cause))
		}
	case *errdetails.RetryInfo:
		fmt.Fprintf(&b, "\n  retry after: %s", d.GetRetryDelay().AsDuration())
	case *errdetails.ResourceInfo:
		fmt.Fprintf(&b, "\n  resource: %s %s", render.Sanitize(d.GetResourceType()), render.Sanitize(d.GetResourceName()))
	}
	return b.String()
}

// ReasonOf returns the reason code of a status (docs/reference/errors.md), or "" if it has none.
func ReasonOf(s *status.Status) string { return errorInfo(s).GetReason() }

// errorInfo returns nil if the status has none.
func errorInfo(s *status.Status) *errdetails.ErrorInfo {
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info
		}
	}
	return nil
}

// isAbout reports whether the status names a resource of that type.
func isAbout(s *status.Status, resourceType string) bool {
	return slices.ContainsFunc(s.Details(), func(d any) bool {
		about, ok := d.(*errdetails.ResourceInfo)
		return ok && about.GetResourceType() == resourceType
	})
}

// blamesField reports whether the status names that field of the request as invalid.
func blamesField(s *status.Status, field string) bool {
	return slices.ContainsFunc(s.Details(), func(d any) bool {
		bad, ok := d.(*errdetails.BadRequest)
		return ok && len(bad.FieldViolations) > 0 && bad.FieldViolations[0].Field == field
	})
}

// sessionNotFound returns the error that the server has for an unknown session.
func sessionNotFound(format string, args ...any) error {
	s, err := status.Newf(codes.NotFound, format, args...).WithDetails(&errdetails.ResourceInfo{ResourceType: SessionKind})
	if err != nil {
		return err
	}
	return s.Err()
}

// exhausted returns the next step for RESOURCE_EXHAUSTED, or "" if none fits the reason.
func exhausted(reason string) string {
	switch reason {
	case "READ_TOO_SLOWLY":
		return "the output was read too slowly; write to a file (export: -o FILE), or request less with --session, --since or --limit"
	case "DISK_RESERVE":
		return "free disk space on the server, or start it with a smaller --disk-reserve; until then it is read-only"
	case "OVERLOADED":
		return "the server is overloaded; try again later"
	case "REQUEST_TOO_LARGE":
		return "send a smaller request"
	case "REPLY_TOO_LARGE", "": // gRPC's own limit on a reply has no reason
		return "request less (--limit), or try again later"
	default:
		return ""
	}
}

// ReasonAdvice is the next step for a reason code, or "" if the status code decides it.
func ReasonAdvice(reason string) string {
	switch reason {
	case "LEVEL_UNMET":
		return "see the policies and their levels with: memory-graph archive policy list"
	case "QUORUM_AT_RISK", "MEMBER_UNREACHABLE":
		return "check the cluster with: memory-graph cluster health"
	case "UNKNOWN_MEMBER", "MEMBER_STATE":
		return "list the members and their states with: memory-graph cluster members"
	case "CHANGE_UNDER_WAY":
		return "another membership change is in progress; try again later"
	case "NODE_QUARANTINED":
		return "unless it is refilling its store, this node must be rebuilt (docs/operate/disk.md); use another node with --address"
	case "BACKUP_BEHIND_LOG":
		return "check the voters with: memory-graph cluster health; if they are lost, see: memory-graph cluster recover --help"
	case "CLUSTER_MISMATCH":
		return "restore a backup on one node only, and let the others join it (docs/operate/backup.md)"
	case "UPGRADE_INCOMPLETE":
		return "see each member's state and level with: memory-graph cluster members (docs/operate/upgrading.md)"
	case "ERASURE_REPLAY":
		return "try again later, or serve without those receipts: memory-graph cluster jobs off erasure-replay (docs/operate/backup.md)"
	case "SUBJECT_MASKED":
		return "review them with: memory-graph session list, and: memory-graph memory list; erase a session with: memory-graph erase session SESSION"
	case "TRACE_WITHOUT_CALL":
		return "see its spans with: memory-graph trace ID"
	case "PRICE_CURRENCY":
		return "for another currency, first run: memory-graph price defaults off; for the list prices: memory-graph price currency USD"
	case "NODE_REMOVED":
		return "use another node with --address; this one can be stopped"
	case "UNKNOWN_JOB":
		return "list the jobs with: memory-graph cluster jobs; a job without a mode cannot be paused"
	case "JOB_CHANGED":
		return "it was changed concurrently; see its current state with: memory-graph cluster jobs"
	case "MISSING_CREDENTIAL":
		return "set " + APIKeyVariable + ", or give --api-key-file (docs/operate/access.md); " +
			"if the server has generated its key, print it there with: memory-graph key show"
	case "INVALID_CREDENTIAL":
		return "check the key in " + APIKeyVariable + " or --api-key-file; an admin sees its state with: memory-graph key list"
	case "ROLE_REQUIRED":
		return "use a credential with that role; see the current one with: memory-graph key whoami"
	case "OIDC_UNAVAILABLE":
		return "the server cannot reach its OIDC issuer; see the server's log"
	case "API_KEYS":
		return "find a key to revoke with: memory-graph key list"
	case "FEATURE_LEVEL":
		return "see which level each node supports with: memory-graph cluster members"
	case "TENANT_SUSPENDED":
		return "an operator can resume it with: memory-graph tenant resume NAME"
	case "TENANT_DENIED":
		return "omit --tenant and " + TenantVariable + ": the credential selects the tenant"
	case "QUOTA_STORED_BYTES", "QUOTA_REQUESTS_PER_SECOND", "QUOTA_STREAMS":
		return "see: memory-graph tenant usage; an operator can raise the quota with: memory-graph tenant quota"
	case "SESSION_ARCHIVED":
		return "repeat the command after: memory-graph archive restore SESSION"
	case "LEGAL_HOLD":
		return "list the holds with: memory-graph archive list --held"
	case "MEMORY_CHANGED":
		return "read it again with: memory-graph memory get KEY, then repeat the change"
	case "INDEX_BUILDING":
		return "the node is still updating its index; try again later"
	case "NO_VAULT":
		return "restart the server with --vault-url (docs/operate/archives.md)"
	case "VAULT_UNAVAILABLE":
		return "the server cannot use its vault or decrypt the archive; see the cause above, and the server's log"
	case "ENCRYPTION_REQUIRED":
		return "give the command a key with --encryption-key-file (docs/privacy/encryption.md)"
	case "REGISTRY_UNAVAILABLE":
		return "the server cannot reach its registry; see: memory-graph registry status"
	case "EXTRACTION_OFF", "EXTRACTION_UNAVAILABLE", "EXTRACTION_BUDGET":
		return "check the server's --extraction flags (docs/memory/extraction.md)"
	case "EVALUATION_OFF", "EVALUATION_BUDGET":
		return "check the server's --evaluation flags (docs/reference/configuration.md)"
	case "EXTRACTION_FAILED":
		return "see what the model was sent and answered with: memory-graph context CALL_ID"
	case "EXTRACTION_IN_PROGRESS":
		return "repeat the command later; it reads only what is left"
	case "NO_LEADER":
		return "check the voters with: memory-graph cluster health"
	}
	return pluginAdvice(reason)
}

// pluginAdvice is ReasonAdvice for the reasons that concern a plugin.
func pluginAdvice(reason string) string {
	switch reason {
	case "PLUGIN_MISSING", "PLUGIN_NOT_STARTED":
		return "see its state on each member with: memory-graph plugin list; --force enables it anyway"
	case "PLUGIN_ABSENT":
		return "see which node lacks it with: memory-graph plugin list; or use another node with --address"
	case "PLUGIN_ENABLED":
		return "disable it first, with: memory-graph plugin disable PLUGIN"
	case "PLUGIN_CHANGED":
		return "it was changed concurrently; see its current state with: memory-graph plugin show PLUGIN"
	}
	return ""
}

const listNodesAdvice = "list what exists with: memory-graph session list, or: memory-graph query"

// notFoundAdvice is the next step when a resource of a type does not exist.
var notFoundAdvice = map[string]string{
	"session":        listNodesAdvice,
	"node":           listNodesAdvice,
	"prompt":         listNodesAdvice,
	"response":       listNodesAdvice,
	"agent":          listNodesAdvice,
	"template":       "list the templates with: memory-graph template list",
	"memory":         "list the memories with: memory-graph memory list",
	"policy":         "list the policies with: memory-graph archive policy list",
	"erasure":        "list the erasures with: memory-graph erase list",
	"trace":          "a trace is kept only once it has an AI span, such as a model call; other spans expire after an hour (docs/record/opentelemetry.md)",
	"span":           "list the spans of the trace with: memory-graph trace ID",
	"managed_prompt": "list the prompts and their labels with: memory-graph prompt list",
	"price":          "only your own prices can be removed; see them with: memory-graph price list; turn off the list prices with: memory-graph price defaults off",
	"key":            "list the keys with: memory-graph key list",
	"plugin":         "list the plugins with: memory-graph plugin list",
	"dataset":        "list the datasets with: memory-graph dataset list",
	"dataset item":   "list the items with: memory-graph dataset items DATASET",
	"dataset run":    "list the runs with: memory-graph dataset runs DATASET",
	"score":          "list the scores with: memory-graph score list",
	"definition":     "list the definitions with: memory-graph score definitions",
	"daily total":    "list the labels with: memory-graph usage -o json",
	"quarantine":     "list the source quarantines with: memory-graph quarantine list",
	"rule":           "list the score rules with: memory-graph score rules",
}

// advice returns the next step after an error from the server, or "" if none is known to fit.
func advice(s *status.Status) string {
	if next := ReasonAdvice(ReasonOf(s)); next != "" {
		return next
	}
	if isAbout(s, "tenant") {
		return "list the tenants with: memory-graph tenant list"
	}
	switch s.Code() {
	case codes.Unavailable:
		return cmp.Or(tlsAdvice(s.Message()), "is the server running? start one with: memory-graph dev, or name another with --address")
	case codes.DeadlineExceeded:
		if errorInfo(s).GetMetadata()["waiting_for"] == "leader" {
			return ReasonAdvice("NO_LEADER")
		}
		return "the call timed out; raise --timeout, or check the server with: memory-graph health"
	case codes.NotFound:
		for resourceType, next := range notFoundAdvice {
			if isAbout(s, resourceType) {
				return next
			}
		}
		return ""
	case codes.InvalidArgument:
		if blamesField(s, "session_id") {
			return "this command needs the session's full id; find it with: memory-graph session list --session KEY_OR_PREFIX"
		}
		return ""
	case codes.AlreadyExists:
		if isAbout(s, "node") || isAbout(s, "session") {
			return "a different record has this id and is never overwritten; see it with: memory-graph node get ID"
		}
		return ""
	case codes.Aborted:
		if isAbout(s, "managed_prompt") {
			return "see which version has the label with: memory-graph prompt versions NAME"
		}
		if isAbout(s, "node") {
			return "it was changed concurrently; read it again with: memory-graph node get ID, then repeat the change"
		}
		return "it was changed concurrently; read it again, then repeat the change"
	case codes.ResourceExhausted:
		return exhausted(ReasonOf(s))
	case codes.Unauthenticated, codes.PermissionDenied:
		return "the server requires different credentials for this call"
	case codes.OutOfRange:
		if ReasonOf(s) == "EVENTS_TRIMMED" {
			return "these events are no longer retained; start from the oldest retained event with: memory-graph events"
		}
		return ""
	case codes.Unimplemented:
		return "the server does not implement this call; compare versions with: memory-graph version, and: memory-graph health"
	case codes.DataLoss:
		return "the server is exiting and logs the corrupt file; restart it, and it rebuilds its store if the log is complete (docs/operate/disk.md)"
	case codes.Internal, codes.Unknown:
		return "unexpected server error; see the server's log"
	default:
		return ""
	}
}

// Closing runs closeFn in a deferred call and joins its error to the function's result.
func Closing(err *error, closeFn func() error) { *err = errors.Join(*err, closeFn()) }

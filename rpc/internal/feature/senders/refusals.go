package senders

// This file counts the requests that were refused as a whole.

import (
	"net/http"
	"regexp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// The findings about refused requests.
const (
	refusedExpiredKey = "refused_expired_key"
	refusedRevokedKey = "refused_revoked_key"
	refusedRole       = "refused_role"
	refusedTenant     = "refused_tenant"
	refusedQuota      = "refused_quota"
	refusedSize       = "refused_size"
	refusedPath       = "refused_path"
	refusedFormat     = "refused_format"
	refusedDisk       = "refused_disk"
	refusedLoad       = "refused_load"
	refusedNode       = "refused_node"
	refusedPlugin     = "refused_plugin"
)

// The reasons that replace INVALID_CREDENTIAL if the caller has the secret of a key that no longer works.
const (
	KeyExpired = "KEY_EXPIRED"
	KeyRevoked = "KEY_REVOKED"
)

// refusals has the finding for each reason of an error that the sender, its admin or an operator must correct.
// NO_LEADER and STOPPING are absent: they are part of every restart, and such a request may have been stored.
var refusals = map[string]string{
	KeyExpired:                  refusedExpiredKey,
	KeyRevoked:                  refusedRevokedKey,
	"ROLE_REQUIRED":             refusedRole,
	"TENANT_DENIED":             refusedTenant,
	"TENANT_SUSPENDED":          refusedTenant,
	"QUOTA_REQUESTS_PER_SECOND": refusedQuota,
	"QUOTA_STORED_BYTES":        refusedQuota,
	"REQUEST_TOO_LARGE":         refusedSize,
	"NO_ROUTE":                  refusedPath,
	"METHOD_NOT_ALLOWED":        refusedPath,
	"UNSUPPORTED_MEDIA_TYPE":    refusedFormat,
	"INVALID_ARGUMENT":          refusedFormat,
	"DISK_RESERVE":              refusedDisk,
	"OVERLOADED":                refusedLoad,
	"NODE_QUARANTINED":          refusedNode,
	"NODE_REMOVED":              refusedNode,
	"CLUSTER_MISMATCH":          refusedNode,
	"ERASURE_REPLAY":            refusedNode,
	"UPGRADE_INCOMPLETE":        refusedNode,
	"PLUGIN_ABSENT":             refusedPlugin,
	"PLUGIN_SUSPENDED":          refusedPlugin,
	"PLUGIN_REFUSED":            refusedPlugin,
	"PLUGIN_FAILED":             refusedPlugin,
}

// CountRefusal counts a request that ended with the reason of an error, if that is a refusal, and ends the tally. It keeps
// nothing of the request: that may be unread, and a caller who may not write must not displace the tenant's senders.
// credentialID is kept only if it names an expired or revoked key.
func CountRefusal(t *tally.Tally, method, reason, credentialID string) {
	finding := refusals[reason]
	countedAsRejected := method == "RecordCall" && reason == "INVALID_ARGUMENT"
	if finding == "" || countedAsRejected {
		return
	}
	var key *tally.Reference
	if namesKey(finding) {
		key = &tally.Reference{NodeId: credentialID}
	}
	t.Add(tally.Sender{Service: tally.RefusedService, Instrumentation: method}, finding, 1, key)
	t.End(nil)
}

// namesKey reports whether the reference of a finding has the id of a key in place of a node's.
func namesKey(finding string) bool {
	return finding == refusedExpiredKey || finding == refusedRevokedKey
}

var (
	exportPath    = regexp.MustCompile(`(?i)^/*(v1/*)?$|/(traces?|spans?|logs?|metrics|calls?|ingestion)/*$|/(otlp|otel|opentelemetry)\b|/runs/(multipart|batch)$`)
	exporterAgent = regexp.MustCompile(`(?i)otlp|opentelemetry`)
)

// MethodOf returns the name under which the refusal of an HTTP request without a gRPC method counts. It is empty unless the
// request is a batch of Langfuse events, or looks like an export to a wrong path.
func MethodOf(r *http.Request, reason string) string {
	if r.Method != http.MethodPost {
		return ""
	}
	if strings.TrimSuffix(r.URL.Path, "/") == "/api/public/ingestion" {
		return "langfuse-ingestion"
	}
	isProtobuf := strings.Contains(r.Header.Get("Content-Type"), "protobuf")
	isExport := isProtobuf || exporterAgent.MatchString(r.UserAgent()) || exportPath.MatchString(r.URL.Path)
	if isExport && refusals[reason] == refusedPath {
		return "(wrong path)"
	}
	return ""
}

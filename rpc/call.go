package rpc

import (
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// Metadata that callers send.
const (
	keyIdempotency  = "idempotency-key"
	keyLife         = "memory-graph-key-life"
	keyConsistency  = "memory-graph-consistency"
	keyMaxStaleness = "memory-graph-max-staleness"
	keyMinRevision  = "memory-graph-min-revision"
	keyCascade      = "memory-graph-cascade"
	keyRefuseErased = "memory-graph-refuse-erased"
	keyFollows      = "memory-graph-follows"
	keyFailover     = "memory-graph-failover"
	keyTenant       = "memory-graph-tenant"
)

// Headers of replies.
const (
	headerRevision = "memory-graph-revision"
	headerLineage  = "memory-graph-lineage"
)

// DefaultStaleness is the maximum staleness of a bounded read whose caller set none.
const DefaultStaleness = 5 * time.Second

// A call holds the identity, the options and the progress of one request. The stages of the chain fill it in, and
// handlers get their part with txn.CallOf.
type call struct {
	txn.Call
	// fullMethod is the gRPC name, `/package.Service/Method`.
	fullMethod string
	// audited is true once the call has an audit record other than a refusal.
	audited atomic.Bool
	// checkCredential fails once the credential has expired or been revoked. It is nil if the caller presented none.
	checkCredential func() error
	// stream is nil for a unary call, and unary is empty for a stream.
	stream *serverStream
	unary  unaryCall
}

// unaryCall holds the input and the output of a unary call while it passes the chain.
type unaryCall struct {
	handler        grpc.UnaryHandler
	request, reply any
	header         metadata.MD
}

// newCall returns a call with the default options.
func newCall(fullMethod string) *call {
	c := &call{fullMethod: fullMethod}
	c.Method = shortName(fullMethod)
	c.NeedsState = needsState(fullMethod)
	c.AnyLevel = !c.NeedsState || slices.Contains(anyLevelMethods, fullMethod)
	c.Tenant, c.TenantName = graph.DefaultTenant, graph.DefaultTenantName
	if c.Method == "StreamQuery" {
		c.Cursor = &txn.StreamCursor{}
	}
	return c
}

// ownServices is the prefix of the full names of this product's methods.
const ownServices = "/llm.memory.graph.v1."

// isLoad reports whether a method counts in metrics and quotas. Health checks and reflection do not.
func isLoad(fullMethod string) bool {
	isOTLP := fullMethod == exportTraces || fullMethod == exportLogs || fullMethod == exportMetrics
	return isOTLP || strings.HasPrefix(fullMethod, ownServices)
}

const clusterCalls = ownServices + "ClusterService/"

// shortName returns the name of a method in metrics and logs: `AddPrompt`, `ClusterStatus`.
func shortName(fullMethod string) string {
	switch fullMethod {
	case exportTraces:
		return "ExportTraces"
	case exportLogs:
		return "ExportLogs"
	case exportMetrics:
		return "ExportMetrics"
	}
	last := strings.LastIndexByte(fullMethod, '/') + 1
	service, own := strings.CutPrefix(fullMethod[:last], ownServices)
	if !own || slices.Contains(unprefixedServices, service) || fullMethod[last:] == "Search" {
		return fullMethod[last:]
	}
	return strings.TrimSuffix(service, "Service/") + fullMethod[last:]
}

// unprefixedServices are the services whose methods have short names without the service's name.
var unprefixedServices = []string{
	"MemoryGraphService/", "GraphTransferService/", "CallService/", "ProvenanceService/", "UsageService/",
	"TraceService/", "SenderService/", "AlertService/",
}

// isRead reports whether a unary call changes nothing, so that its reply may be refused.
func (c *call) isRead() bool {
	return c.Method == "Query" || slices.ContainsFunc([]string{"Get", "List", "Usage", "BatchGet"}, func(p string) bool { return strings.HasPrefix(c.Method, p) })
}

// holdsSnapshot reports whether a stream keeps a store snapshot open while it sends.
func (c *call) holdsSnapshot() bool {
	switch c.Method {
	case "StreamQuery", "Export", "SessionRead", "BackupCreate":
		return true
	}
	return false
}

// needsState reports whether a method reads or writes the graph. The others report on the node and the cluster.
func needsState(fullMethod string) bool {
	switch fullMethod {
	case graphgrpc.MemoryGraphService_Health_FullMethodName, graphgrpc.KeyService_WhoAmI_FullMethodName:
		return false
	}
	return isLoad(fullMethod) && !strings.HasPrefix(fullMethod, clusterCalls)
}

// anyLevelMethods use the state without interpreting its records, so they work below fsm.ServingLevel.
var anyLevelMethods = []string{
	graphgrpc.BackupService_Create_FullMethodName,
	graphgrpc.BackupService_Follow_FullMethodName,
	graphgrpc.EncryptionService_Status_FullMethodName,
}

// needsLeader reports whether a call is a write or a linearizable read. Repairs and reports on the node are neither.
func (c *call) needsLeader() bool {
	switch mode := c.auditMode(); {
	case mode == auditRepair:
		return false
	case mode == auditAct, methodRoles[c.fullMethod] == auth.Writer:
		return true
	case c.Method == "EncryptionStatus", c.Method == "ErasureKey", strings.HasPrefix(c.Method, "Registry"):
		return false
	}
	return c.NeedsState && c.Consistency == txn.Linearizable
}

// isSubscription reports whether a method streams new commits for as long as its caller wants.
func isSubscription(fullMethod string) bool {
	switch fullMethod {
	case graphgrpc.MemoryGraphService_StreamEvents_FullMethodName,
		graphgrpc.MemoryGraphService_SubscribeToSession_FullMethodName,
		graphgrpc.BackupService_Follow_FullMethodName:
		return true
	}
	return false
}

// TenantName returns "default" for the default tenant, and the id in decimal for any other. The names that operators
// give to tenants are in the replicated state.
func TenantName(t graph.Tenant) string {
	if t == graph.DefaultTenant {
		return graph.DefaultTenantName
	}
	return strconv.FormatUint(uint64(t), 10)
}

// singleValue returns the value of a metadata key that may occur at most once.
func singleValue(md metadata.MD, key string) (value string, given bool, err error) {
	values := md[key] // keys are in lower case on both sides
	switch len(values) {
	case 0:
		return "", false, nil
	case 1:
		return values[0], true, nil
	default:
		return "", true, graph.Invalidf(key, "was given %d times", len(values))
	}
}

func (c *call) readKey(md metadata.MD) error {
	key, given, err := singleValue(md, keyIdempotency)
	c.IdempotencyKey = key
	if err != nil {
		return err
	}
	if given && (key == "" || len(key) > graph.MaxIdempotencyKey) {
		return graph.Invalidf(keyIdempotency, "is %d bytes, must be 1 to %d", len(key), graph.MaxIdempotencyKey)
	}
	life, given, err := singleValue(md, keyLife)
	c.ShortLived = life == "retry"
	if err != nil {
		return err
	}
	if given && life != "retry" && life != "day" {
		return graph.Invalidf(keyLife, "%q is neither retry nor day", txn.ClipField(life))
	}
	return nil
}

func (c *call) readConsistency(md metadata.MD) error {
	level, given, err := singleValue(md, keyConsistency)
	if err != nil {
		return err
	}
	switch {
	case !given || level == "linearizable":
	case level == "bounded":
		c.Consistency = txn.Bounded
		c.Staleness = DefaultStaleness
	case level == "local":
		c.Consistency = txn.Local
	default:
		return graph.Invalidf(keyConsistency, "%q is unknown; use linearizable, bounded or local", txn.ClipField(level))
	}
	text, given, err := singleValue(md, keyMaxStaleness)
	if err != nil || !given {
		return err
	}
	bound, err := time.ParseDuration(text)
	if err != nil || bound < 0 {
		return graph.Invalidf(keyMaxStaleness, "%q is not a duration such as 500ms or 3s", txn.ClipField(text))
	}
	if c.Consistency == txn.Bounded {
		c.Staleness = bound
	}
	return nil
}

func (c *call) readMinRevision(md metadata.MD) error {
	text, given, err := singleValue(md, keyMinRevision)
	if err != nil || !given {
		return err
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return graph.Invalidf(keyMinRevision, "%q is not a revision", txn.ClipField(text))
	}
	c.MinRevision = graph.Revision(n)
	return nil
}

func (c *call) readCascade(md metadata.MD) (err error) {
	c.Cascade, err = boolValue(md, keyCascade)
	return err
}

func (c *call) readRefuseErased(md metadata.MD) (err error) {
	c.RefuseErased, err = boolValue(md, keyRefuseErased)
	c.IncludeErased = !c.RefuseErased && len(md.Get(keyRefuseErased)) > 0
	if err == nil {
		c.Follows, err = boolValue(md, keyFollows)
	}
	return err
}

func (c *call) readFailover(md metadata.MD) (err error) {
	c.Failover, err = boolValue(md, keyFailover)
	return err
}

// boolValue returns the value of a metadata key that is true or false, and false if it is absent.
func boolValue(md metadata.MD, key string) (bool, error) {
	text, given, err := singleValue(md, key)
	if err != nil || !given {
		return false, err
	}
	if text != "true" && text != "false" {
		return false, graph.Invalidf(key, "%q is neither true nor false", txn.ClipField(text))
	}
	return text == "true", nil
}

// The methods of OTLP that the server offers.
const (
	exportTraces  = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
	exportLogs    = "/opentelemetry.proto.collector.logs.v1.LogsService/Export"
	exportMetrics = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"
)

package txn

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// A hookRecord is one record of a command as plugins see it, with the hooks to run on it.
type hookRecord struct {
	before, after sdk.Hook
	record        plugin.Record
	// path is the record's field path in the request, for refusals that name a field.
	path string
	// refusal is a plugin's refusal of an imported record. It takes effect only if the record is not stored already.
	refusal error
}

// hookRecords returns the records of a command. Administrative and internal commands have none.
func hookRecords(c *logpb.Command) ([]hookRecord, error) {
	switch op := c.Operation.(type) {
	case *logpb.Command_CreateSession:
		return singleRecord(sdk.BeforeCreateSession, sdk.AfterCreateSession, plugin.Record{Message: op.CreateSession.Session}, ""), nil
	case *logpb.Command_CloseSession:
		id := op.CloseSession.SessionId
		return singleRecord(sdk.BeforeCloseSession, sdk.AfterCloseSession, plugin.Record{ID: id, Session: id}, ""), nil
	case *logpb.Command_DeleteSession:
		id := op.DeleteSession.SessionId
		return singleRecord(sdk.BeforeDeleteSession, sdk.AfterDeleteSession, plugin.Record{ID: id, Session: id}, ""), nil
	case *logpb.Command_CreateNodes:
		all := make([]hookRecord, len(op.CreateNodes.Nodes))
		for i, n := range op.CreateNodes.Nodes {
			all[i] = hookRecord{record: plugin.Record{Message: n}, path: At("nodes", i) + "." + dataField(n)}
			all[i].before, all[i].after = hooksOf(n, false)
		}
		return all, nil
	case *logpb.Command_UpdateNode:
		n := op.UpdateNode.Node
		return singleRecord(sdk.BeforeUpdateNode, sdk.AfterUpdateNode, plugin.Record{Message: n}, "node."+dataField(n)), nil
	case *logpb.Command_DeleteNode:
		return singleRecord(sdk.BeforeDeleteNode, sdk.AfterDeleteNode, plugin.Record{ID: op.DeleteNode.NodeId}, ""), nil
	case *logpb.Command_CreateEdge:
		return singleRecord(sdk.BeforeCreateEdge, sdk.AfterCreateEdge, plugin.Record{Message: op.CreateEdge.Edge}, "edge."), nil
	case *logpb.Command_DeleteEdge:
		return singleRecord(sdk.BeforeDeleteEdge, sdk.AfterDeleteEdge, plugin.Record{ID: op.DeleteEdge.EdgeId}, ""), nil
	case *logpb.Command_Instantiate:
		// The bindings are stored beside the prompt, so a plugin that saw only the text would miss secrets in them.
		values := map[string]string{}
		if err := json.Unmarshal([]byte(op.Instantiate.VariableBindings), &values); err != nil {
			return nil, fmt.Errorf("bindings of template %s: %w", op.Instantiate.TemplateId, err)
		}
		return singleRecord(sdk.BeforeCreateNode, sdk.AfterCreateNode, plugin.Record{Message: op.Instantiate.Prompt, Bindings: values}, ""), nil
	case *logpb.Command_RefuseMissing, *logpb.Command_CreateApiKey, *logpb.Command_RevokeApiKey, *logpb.Command_AppendAudit, *logpb.Command_SetReadAuditing:
		return nil, nil
	case *logpb.Command_Import:
		return importHookRecords(op.Import), nil
	case *logpb.Command_SetVectors: // they are computed from text that has passed the plugins
		return nil, nil
	case *logpb.Command_WriteRecords: // its records passed the plugins while they were planned
		return nil, nil
	case *logpb.Command_Bootstrap, *logpb.Command_Sweep, *logpb.Command_TrimEvents, *logpb.Command_RaiseFeatureLevel,
		*logpb.Command_SetPlugin, *logpb.Command_RemovePlugin, *logpb.Command_SetJob, *logpb.Command_SetArchive, *logpb.Command_SetPolicy, *logpb.Command_RemovePolicy,
		*logpb.Command_SetHold, *logpb.Command_SetErasure, *logpb.Command_EraseTraces, *logpb.Command_AnnotateSession:
		return nil, nil
	case *logpb.Command_CreateTenant, *logpb.Command_UpdateTenant, *logpb.Command_DeleteTenant, *logpb.Command_UpdatePrices,
		*logpb.Command_SetAliases:
		return nil, nil
	default:
		panic(fmt.Sprintf("rpc: no plugin hooks are defined for %T", op))
	}
}

func singleRecord(before, after sdk.Hook, r plugin.Record, path string) []hookRecord {
	return []hookRecord{{before: before, after: after, record: r, path: path}}
}

// dataField returns the field path from a node to its data.
func dataField(n *pb.Node) string {
	if n.NodeData == nil {
		return "recording."
	}
	m := n.ProtoReflect()
	return string(m.WhichOneof(m.Descriptor().Oneofs().ByName("node_data")).Name()) + "."
}

// runBeforeHooks passes the records of a command to this node's plugins, which may modify or refuse them. It returns
// the records for runAfterHooks.
func (e *Engine) runBeforeHooks(ctx context.Context, c *logpb.Command) ([]hookRecord, error) {
	if active, err := e.HasActivePlugins(ctx); err != nil || !active {
		return nil, err
	}
	all, err := hookRecords(c)
	if err != nil {
		return nil, err
	}
	if c.GetInstantiate() != nil {
		return all, e.runBeforeHooksOnRendered(ctx, c.GetInstantiate(), &all[0])
	}
	h := e.newHooks(ctx)
	for i := range all {
		var err error
		if n, _ := all[i].record.Message.(*pb.Node); n != nil && all[i].record.Imported {
			err = h.beforeImport(n, &all[i])
		} else {
			err = withFieldPath(e.runBeforeHook(ctx, all[i].before, h.caller, &all[i].record), all[i].path)
		}
		var refusal *sdk.Refusal
		if all[i].record.Imported && errors.As(err, &refusal) {
			all[i].refusal = err
		} else if err != nil {
			return nil, err
		}
	}
	if c.GetImport() != nil {
		err = e.skipStored(ctx, c.GetImport(), all)
	}
	return all, err
}

// runBeforeHook passes one record to the plugins. They may wait for other services, so another batch computes meanwhile.
// They can neither mask nor remove the mark of a private session.
func (e *Engine) runBeforeHook(ctx context.Context, hook sdk.Hook, caller *plugin.Caller, r *plugin.Record) error {
	defer admission.Yield(ctx)()
	session, _ := r.Message.(*pb.Session)
	wasPrivate := stored.IsPrivate(session)
	err := e.Plugins.Before(ctx, hook, caller, r)
	if wasPrivate {
		session.Metadata = stored.WithPrivateMark(session.Metadata)
	}
	return err
}

// HasActivePlugins reports whether any plugin must see writes, after waiting for the current plugin settings.
func (e *Engine) HasActivePlugins(ctx context.Context) (bool, error) {
	if e.Plugins == nil {
		return false, nil
	}
	err := e.awaitPluginSettings(ctx)
	return err == nil && !e.Plugins.Idle(), err
}

// runBeforeHooksOnRendered is runBeforeHooks for a prompt that was rendered from a template.
func (e *Engine) runBeforeHooksOnRendered(ctx context.Context, op *logpb.Instantiate, one *hookRecord) error {
	text := op.Prompt.GetPrompt().GetContent()
	values := one.record.Bindings
	err := e.runBeforeHook(ctx, one.before, callerOf(ctx), &one.record)
	if err != nil {
		return withFieldPath(err, one.path)
	}
	if now := op.Prompt.GetPrompt().GetContent(); now != text {
		hideMasked(one.record.Bindings, values, text, now)
	}
	op.VariableBindings, err = EncodeBindings(one.record.Bindings)
	return err
}

// hideMasked masks in the bindings what plugins masked in the rendered text. A plugin recognises the secret in
// `password={{pw}}` by the words around it, which the value alone lacks. values and text are from before the hooks.
func hideMasked(bindings, values map[string]string, text, now string) {
	for name, value := range bindings {
		if was := values[name]; was != "" && strings.Contains(text, was) && !strings.Contains(now, value) {
			bindings[name] = plugin.Hidden
		}
	}
}

// MaxSettingsStaleness is how stale the plugin settings may be when a write runs its hooks. Followers refresh their
// read index more often than that anyway, so a write waits only on a node that lags.
const MaxSettingsStaleness = 5 * time.Second

// awaitPluginSettings waits until this node runs the plugins that the cluster has configured, at most
// MaxSettingsStaleness ago. A node that was offline or has just joined must not bypass a plugin enabled meanwhile.
func (e *Engine) awaitPluginSettings(ctx context.Context) error {
	if e.PluginsSettled == nil {
		return nil
	}
	defer admission.Yield(ctx)()
	if err := e.RetryUntilLeader(ctx, func(ctx context.Context) error { return e.Log.Barrier(ctx, MaxSettingsStaleness) }); err != nil {
		return err
	}
	return e.PluginsSettled(ctx)
}

// runAfterHooks passes the committed records to this node's plugins. size is that of the command in bytes.
func (e *Engine) runAfterHooks(ctx context.Context, all []hookRecord, done fsm.Result, size int) {
	if len(all) == 0 || done.Replayed {
		return
	}
	caller := callerOf(ctx)
	ctx, end := e.afterHookContext(ctx, size)
	defer end()
	for i := range all {
		r := &all[i].record
		if done.Edge != nil {
			r.Message = done.Edge
		} else if i < len(done.Nodes) {
			r.Message = shownAs(done.Nodes[i])
		}
		e.Plugins.After(ctx, all[i].after, caller, r)
	}
}

// afterHookContext returns the context for the after-hooks of a command of size bytes. It is not cancelled when the
// caller disconnects, but ends in time for the reply to meet the caller's deadline, and HandlerGrace after shutdown
// begins. A batch yields its processor until the returned function is called.
func (e *Engine) afterHookContext(ctx context.Context, size int) (context.Context, func()) {
	limit := e.Plugins.WatchTime(size)
	cause := plugin.ErrTimeout
	if left, set := admission.TimeLeft(ctx); set && left > 0 && left < limit {
		limit = left
		cause = context.DeadlineExceeded // not the plugin's fault
	}
	ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), limit, cause)
	stop := context.AfterFunc(e.Stop, func() { time.AfterFunc(HandlerGrace, cancel) })
	resume := admission.Yield(ctx)
	return ctx, func() {
		stop()
		cancel()
		resume()
	}
}

// callerOf returns the caller as plugins see it. Without credentials, a caller is known only by its address.
func callerOf(ctx context.Context) *plugin.Caller {
	caller := &plugin.Caller{Tenant: CallOf(ctx).TenantName, Metadata: PublicHeaders(ctx)}
	if p, ok := peer.FromContext(ctx); ok {
		caller.Name = admission.Host(p.Addr)
	}
	return caller
}

// PublicHeaders returns the headers of a call without credentials, sorted by name.
func PublicHeaders(ctx context.Context) (public []sdk.Field) {
	headers, _ := metadata.FromIncomingContext(ctx)
	for name, values := range headers {
		if !isPrivateHeader(name) {
			for _, value := range values {
				public = append(public, sdk.Field{Name: name, Value: value})
			}
		}
	}
	slices.SortStableFunc(public, func(a, b sdk.Field) int { return strings.Compare(a.Name, b.Name) })
	return public
}

// isPrivateHeader reports whether a header is withheld from plugins: anything that may be a credential, and transport
// headers.
func isPrivateHeader(name string) bool {
	isTransport := strings.HasPrefix(name, ":") || strings.HasPrefix(name, "grpc-") || name == "content-type"
	if isTransport || strings.HasSuffix(name, "-bin") {
		return true
	}
	return slices.ContainsFunc([]string{"auth", "cookie", "token", "secret", "password", "key", "credential", "cert", "signature"},
		func(word string) bool { return strings.Contains(name, word) })
}

// withFieldPath prefixes the field that a plugin has named with the record's path in the request.
func withFieldPath(err error, path string) error {
	stopped, ok := err.(*plugin.Error)
	if !ok || stopped.Field == "" {
		return err
	}
	at := *stopped
	if name, bound := strings.CutPrefix(at.Field, plugin.Bindings); bound {
		at.Field = "variable_values[" + name + "]"
	} else {
		at.Field = path + at.Field
	}
	return &at
}

// RenameField is [graph.Moved] that also handles the refusals of plugins.
func RenameField(err error, from, to string) error {
	stopped, ok := err.(*plugin.Error)
	if !ok {
		return graph.Moved(err, from, to)
	}
	if rest, under := strings.CutPrefix(stopped.Field, from); under && stopped.Field != "" {
		at := *stopped
		at.Field = to + rest
		return &at
	}
	return err
}

// EncodeBindings encodes the values that a template was rendered with as a JSON object.
func EncodeBindings(bindings map[string]string) (string, error) {
	values, err := json.Marshal(bindings)
	if err != nil {
		return "", err
	}
	if len(values) > graph.MaxContentBytes {
		err = graph.Invalidf("variable_values", "are %d bytes as JSON, at most %d", len(values), graph.MaxContentBytes)
	}
	return string(values), err
}

// At returns the path of a list's element.
func At(field string, i int) string { return field + "[" + strconv.Itoa(i) + "]" }

package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// A subject is one record of a change, as plugins see it.
type subject struct {
	before, after sdk.Hook
	record        plugin.Record
	// path is where the record stands in what was asked, for refusals that name a field.
	path string
	// refusal is why a plugin does not let a record of an import pass; it counts only when that is not there yet.
	refusal error
}

// subjects are the records of a command. What is of the system has none.
func subjects(c *logpb.Command) ([]subject, error) {
	switch op := c.Operation.(type) {
	case *logpb.Command_CreateSession:
		return one(sdk.BeforeCreateSession, sdk.AfterCreateSession, plugin.Record{Message: op.CreateSession.Session}, ""), nil
	case *logpb.Command_CloseSession:
		id := op.CloseSession.SessionId
		return one(sdk.BeforeCloseSession, sdk.AfterCloseSession, plugin.Record{ID: id, Session: id}, ""), nil
	case *logpb.Command_DeleteSession:
		id := op.DeleteSession.SessionId
		return one(sdk.BeforeDeleteSession, sdk.AfterDeleteSession, plugin.Record{ID: id, Session: id}, ""), nil
	case *logpb.Command_CreateNodes:
		all := make([]subject, len(op.CreateNodes.Nodes))
		for i, n := range op.CreateNodes.Nodes {
			all[i] = subject{
				before: sdk.BeforeCreateNode, after: sdk.AfterCreateNode, record: plugin.Record{Message: n}, path: at("nodes", i) + "." + dataField(n),
			}
			if n.GetTemplate() != nil {
				all[i].before, all[i].after = sdk.BeforeCreateTemplate, sdk.AfterCreateTemplate
			}
		}
		return all, nil
	case *logpb.Command_UpdateNode:
		n := op.UpdateNode.Node
		return one(sdk.BeforeUpdateNode, sdk.AfterUpdateNode, plugin.Record{Message: n}, "node."+dataField(n)), nil
	case *logpb.Command_DeleteNode:
		return one(sdk.BeforeDeleteNode, sdk.AfterDeleteNode, plugin.Record{ID: op.DeleteNode.NodeId}, ""), nil
	case *logpb.Command_CreateEdge:
		return one(sdk.BeforeCreateEdge, sdk.AfterCreateEdge, plugin.Record{Message: op.CreateEdge.Edge}, "edge."), nil
	case *logpb.Command_DeleteEdge:
		return one(sdk.BeforeDeleteEdge, sdk.AfterDeleteEdge, plugin.Record{ID: op.DeleteEdge.EdgeId}, ""), nil
	case *logpb.Command_Instantiate:
		// The values are kept beside the prompt: what hides in them would get past a guard that sees the text alone.
		values := map[string]string{}
		if err := json.Unmarshal([]byte(op.Instantiate.VariableBindings), &values); err != nil {
			return nil, fmt.Errorf("bindings of template %s: %w", op.Instantiate.TemplateId, err)
		}
		return one(sdk.BeforeCreateNode, sdk.AfterCreateNode, plugin.Record{Message: op.Instantiate.Prompt, Bindings: values}, ""), nil
	case *logpb.Command_Import:
		return importedSubjects(op.Import), nil
	case *logpb.Command_Bootstrap, *logpb.Command_Sweep, *logpb.Command_TrimEvents, *logpb.Command_RaiseFeatureLevel,
		*logpb.Command_SetPlugin, *logpb.Command_RemovePlugin, *logpb.Command_SetJob, *logpb.Command_SetArchive, *logpb.Command_SetPolicy, *logpb.Command_RemovePolicy,
		*logpb.Command_SetHold, *logpb.Command_SetErasure, *logpb.Command_EraseTraces, *logpb.Command_AnnotateSession:
		return nil, nil
	default:
		panic(fmt.Sprintf("rpc: nobody has said what plugins see of a %T", op))
	}
}

func one(before, after sdk.Hook, r plugin.Record, path string) []subject {
	return []subject{{before: before, after: after, record: r, path: path}}
}

// dataField is the path from a node to its data.
func dataField(n *pb.Node) string {
	m := n.ProtoReflect()
	return string(m.WhichOneof(m.Descriptor().Oneofs().ByName("node_data")).Name()) + "."
}

// guarded lets the records of a change pass the plugins of this node, which may change them. It returns what to show them afterwards.
func (s *Server) guarded(ctx context.Context, c *logpb.Command) ([]subject, error) {
	if there, err := s.guards(ctx); err != nil || !there {
		return nil, err
	}
	all, err := subjects(c)
	if err != nil {
		return nil, err
	}
	if c.GetInstantiate() != nil {
		return all, s.guardedRendering(ctx, c.GetInstantiate(), &all[0])
	}
	who := callerOf(ctx)
	for i := range all {
		err := stoppedAt(s.cfg.Plugins.Before(ctx, all[i].before, who, &all[i].record), all[i].path)
		var refusal *sdk.Refusal
		if all[i].record.Imported && errors.As(err, &refusal) {
			all[i].refusal = err
		} else if err != nil {
			return nil, err
		}
	}
	if c.GetImport() != nil {
		err = s.leaveStored(ctx, c.GetImport(), all)
	}
	return all, err
}

// guards reports whether there are plugins that changes have to pass.
func (s *Server) guards(ctx context.Context) (bool, error) {
	if s.cfg.Plugins == nil {
		return false, nil
	}
	err := s.settled(ctx)
	return err == nil && !s.cfg.Plugins.Idle(), err
}

// guardedRendering is guarded for a prompt that was rendered from a template.
func (s *Server) guardedRendering(ctx context.Context, op *logpb.Instantiate, one *subject) error {
	text, values := op.Prompt.GetPrompt().GetContent(), one.record.Bindings
	err := s.cfg.Plugins.Before(ctx, one.before, callerOf(ctx), &one.record)
	if err != nil {
		return stoppedAt(err, one.path)
	}
	if now := op.Prompt.GetPrompt().GetContent(); now != text {
		hideMasked(one.record.Bindings, values, text, now)
	}
	op.VariableBindings, err = encodeBindings(one.record.Bindings)
	return err
}

// hideMasked takes out of the bindings what plugins took out of the text that was rendered with them. A plugin knows the secret in `password={{pw}}`
// by the words around it, which the value alone does not have. values and text are those before the plugins.
func hideMasked(bindings, values map[string]string, text, now string) {
	for name, value := range bindings {
		if was := values[name]; was != "" && strings.Contains(text, was) && !strings.Contains(now, value) {
			bindings[name] = plugin.Hidden
		}
	}
}

// settingsAge is how old what the cluster wants of its plugins may be when a change passes them. Nodes that follow ask the leader more often
// than that by themselves, and so no change waits for it but on a node that lags.
const settingsAge = 5 * time.Second

// settled waits until the plugins of this node are those that the cluster wants, or wanted a moment ago: a node that was away, or has just
// joined, must not let past what a guard stops that was enabled meanwhile.
func (s *Server) settled(ctx context.Context) error {
	if s.cfg.Fleet == nil {
		return nil
	}
	if err := s.insist(ctx, func(ctx context.Context) error { return s.log.Barrier(ctx, settingsAge) }); err != nil {
		return err
	}
	return s.cfg.Fleet.Settled(ctx)
}

// watched shows the plugins of this node what was committed by a command of so many bytes.
func (s *Server) watched(ctx context.Context, all []subject, done fsm.Result, size int) {
	if len(all) == 0 || done.Replayed {
		return
	}
	who := callerOf(ctx)
	ctx, end := s.watching(ctx, size)
	defer end()
	for i := range all {
		r := &all[i].record
		switch {
		case done.Edge != nil:
			r.Message = done.Edge
		case i < len(done.Nodes) && done.Nodes[i].GetSession() != nil:
			r.Message = done.Nodes[i].GetSession()
		case i < len(done.Nodes):
			r.Message = done.Nodes[i]
		}
		s.cfg.Plugins.After(ctx, all[i].after, who, r)
	}
}

// watching is for how long plugins may look at what a call has done, which is so many bytes. A caller who has gone keeps them from nothing; one who waits
// hears the answer in time, and a server that goes down waits for their last words alone.
func (s *Server) watching(ctx context.Context, size int) (context.Context, func()) {
	limit, cause := s.cfg.Plugins.WatchTime(size), plugin.ErrTimeout
	if left, set := admission.TimeLeft(ctx); set && left > 0 && left < limit {
		limit, cause = left, context.DeadlineExceeded // which says nothing of the plugin
	}
	ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), limit, cause)
	stop := context.AfterFunc(s.stop, func() { time.AfterFunc(handlerGrace, cancel) })
	return ctx, func() { stop(); cancel() }
}

// asked lets a query pass the plugins of this node, which may change it. answered shows them how many nodes were returned;
// it is nil when there is nobody to tell.
func (s *Server) asked(ctx context.Context, req *pb.QueryRequest) (answered func(nodes int), err error) {
	if s.cfg.Plugins == nil {
		return nil, nil
	}
	if s.cfg.Fleet != nil {
		if err := s.cfg.Fleet.Settled(ctx); err != nil {
			return nil, err
		}
	}
	if s.cfg.Plugins.Idle() {
		return nil, nil
	}
	who, r := callerOf(ctx), &plugin.Record{Message: req}
	if err := s.cfg.Plugins.Before(ctx, sdk.BeforeQuery, who, r); err != nil {
		return nil, stoppedAt(err, "")
	}
	return func(nodes int) {
		r.Returned = nodes
		ctx, end := s.watching(ctx, 0)
		defer end()
		s.cfg.Plugins.After(ctx, sdk.AfterQuery, who, r)
	}, nil
}

// callerOf is who asks, as plugins see it. Until callers have credentials their address is all that is known of them.
func callerOf(ctx context.Context) *plugin.Caller {
	who := &plugin.Caller{Tenant: TenantName(tenantOf(ctx))}
	if p, ok := peer.FromContext(ctx); ok {
		who.Name = admission.Host(p.Addr)
	}
	headers, _ := metadata.FromIncomingContext(ctx)
	for name, values := range headers {
		if !hidden(name) {
			for _, value := range values {
				who.Metadata = append(who.Metadata, sdk.Field{Name: name, Value: value})
			}
		}
	}
	slices.SortStableFunc(who.Metadata, func(a, b sdk.Field) int { return strings.Compare(a.Name, b.Name) })
	return who
}

// hidden tells the headers that plugins do not get: credentials, whatever they are called, and what is between client and transport.
func hidden(name string) bool {
	if strings.HasPrefix(name, ":") || strings.HasPrefix(name, "grpc-") || name == "content-type" || strings.HasSuffix(name, "-bin") {
		return true
	}
	return slices.ContainsFunc([]string{"auth", "cookie", "token", "secret", "password", "key", "credential", "cert", "signature"},
		func(word string) bool { return strings.Contains(name, word) })
}

// stoppedAt says where in the request the field is that a plugin has named.
func stoppedAt(err error, path string) error {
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

// moved is [graph.Moved] for what plugins refuse, too.
func moved(err error, from, to string) error {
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

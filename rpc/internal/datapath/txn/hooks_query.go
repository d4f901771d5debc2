package txn

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// RunQueryHooks passes a query to this node's plugins, which may modify or refuse it. afterQuery runs the after-hooks
// with the number of nodes returned; it is nil if there are no plugins.
func (e *Engine) RunQueryHooks(ctx context.Context, req *pb.QueryRequest) (afterQuery func(nodes int), err error) {
	if e.Plugins == nil {
		return nil, nil
	}
	if e.PluginsSettled != nil {
		if err := e.PluginsSettled(ctx); err != nil {
			return nil, err
		}
	}
	if e.Plugins.Idle() {
		return nil, nil
	}
	caller := callerOf(ctx)
	r := &plugin.Record{Message: req}
	if err := e.Plugins.Before(ctx, sdk.BeforeQuery, caller, r); err != nil {
		return nil, withFieldPath(err, "")
	}
	return func(nodes int) {
		r.Returned = nodes
		ctx, end := e.afterHookContext(ctx, 0)
		defer end()
		e.Plugins.After(ctx, sdk.AfterQuery, caller, r)
	}, nil
}

// ScreenQueryText returns the text of a query as it may leave the server. Plugins see it as a prompt, because a plugin
// that masks what is stored may ignore queries. Call it after RunQueryHooks, which waits for the plugin settings.
func (e *Engine) ScreenQueryText(ctx context.Context, text string) (string, error) {
	if e.Plugins == nil || e.Plugins.Idle() {
		return text, nil
	}
	owner := &pb.Node{Id: NewID(), SessionId: NewID()}
	if err := e.newHooks(ctx).beforeText(owner, "part", "query", &text, &plugin.Record{Recorded: true}); err != nil {
		return "", err
	}
	return text, nil
}

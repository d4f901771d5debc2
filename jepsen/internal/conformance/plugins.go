package conformance

import (
	"testing"

	"google.golang.org/grpc/codes"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	pluginList      = graphgrpc.PluginService_List_FullMethodName
	pluginShow      = graphgrpc.PluginService_Show_FullMethodName
	pluginEnable    = graphgrpc.PluginService_Enable_FullMethodName
	pluginDisable   = graphgrpc.PluginService_Disable_FullMethodName
	pluginConfigure = graphgrpc.PluginService_Configure_FullMethodName
	pluginReload    = graphgrpc.PluginService_Reload_FullMethodName
	pluginInstall   = graphgrpc.PluginService_Install_FullMethodName
	pluginRemove    = graphgrpc.PluginService_Remove_FullMethodName
)

// pluginCases enable nothing: the other cases write at the same time.
func pluginCases() []Case {
	return []Case{
		{Name: "plugins_are_listed_and_keep_their_settings", Section: "plugins", Run: pluginsKeepSettings,
			Calls: []string{pluginList, pluginShow, pluginConfigure, pluginDisable, pluginReload, pluginRemove}},
		{Name: "what_is_no_plugin_is_refused", Section: "plugins", Run: noPlugin, Calls: []string{pluginEnable, pluginInstall}},
	}
}

func pluginsKeepSettings(t *testing.T, e *Env) {
	const name = "usage_tagger"
	client, priority := graphgrpc.NewPluginServiceClient(e.Conn), int32(42)
	if all := retryUntilAnswered(t, client.List, &graphpb.ListPluginsRequest{}); len(all.Plugins) == 0 {
		t.Error("the server brings no plugins along")
	}
	retryUntilAnswered(t, client.Configure, &graphpb.ConfigurePluginRequest{Name: name, Settings: &graphpb.PluginSettings{Priority: &priority}})
	retryUntilAnswered(t, client.Disable, &graphpb.DisablePluginRequest{Name: name})
	retryUntilAnswered(t, client.Reload, &graphpb.ReloadPluginsRequest{})
	if p := retryUntilAnswered(t, client.Show, &graphpb.ShowPluginRequest{Name: name}); p.Enabled || p.Priority != priority {
		t.Errorf("got %v", p)
	}
	retryUntilAnswered(t, client.Remove, &graphpb.RemovePluginRequest{Name: name})
}

func noPlugin(t *testing.T, e *Env) {
	client := graphgrpc.NewPluginServiceClient(e.Conn)
	_, err := client.Enable(t.Context(), &graphpb.EnablePluginRequest{Name: "nobody"})
	wantStatus(t, err, codes.NotFound)
	stream, err := client.Install(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_ = stream.Send(&graphpb.InstallPluginRequest{Part: []byte("no module")}) // the answer says what is wrong
	_, err = stream.CloseAndRecv()
	wantStatus(t, err, codes.InvalidArgument)
}

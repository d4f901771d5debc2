package apitest

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/names"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// buildNames completes the index, without which every read falls back to the nodes.
func (r *rig) buildNames() {
	r.t.Helper()
	r.updateIndexes()
	st := must[*txn.Snapshot](r.t)(r.server.Engine.OpenSnapshot(r.t.Context()))
	defer st.Close()
	if !must[*names.Index](r.t)(names.Open(st)).IsComplete() {
		r.t.Fatal("the index of names is incomplete")
	}
}

func TestARareSourceIsFoundWhateverItsKeys(t *testing.T) {
	t.Parallel()
	other, f := startOtherCluster(t, fsm.FeatureLevel), startForgetful(t, maskingHost(t))
	retrieve := func(r *rig, document obj) string {
		document["text"] = "zebra"
		return r.record(obj{"input": fmt.Sprint(document), "output": "a", "documents": []obj{document}}).SessionId
	}
	long := strings.Repeat("x", 240)
	sessions := map[string]string{"imported.md": retrieve(other, obj{"source": "imported.md"})}
	f.importFrom(other)
	sessions["live.md"] = retrieve(f.rig, obj{"source": "live.md"})
	sessions["id-7"] = retrieve(f.rig, obj{"id": "id-7"})
	sessions["archived.md"] = retrieve(f.rig, obj{"source": "archived.md"})
	sessions[long+"…"] = retrieve(f.rig, obj{"source": long + "y"})
	sessions["mail/[mail]"] = retrieve(f.rig, obj{"source": "mail/" + dave})
	f.archiveNow(sessions["archived.md"])
	later := &pb.ImportTraffic{}
	for i := range 210 { // more than a list compares before it looks the source up
		later.Calls = append(later.Calls, callRequest(t, obj{"session_key": fmt.Sprint("s", i), "input": fmt.Sprint("q", i), "output": "a"}))
	}
	must[*pb.ImportResponse](t)(f.importChunks(&pb.ImportRequest{Traffic: later}))
	f.buildNames()
	for source, session := range sessions {
		f.web(nil).call("GET /v1/traces?source="+url.QueryEscape(source), "").want(200, session)
	}
	absent := must[*pb.ListTracesResponse](t)(graphgrpc.NewTraceServiceClient(f.conn).ListTraces(f.ctx(), &pb.ListTracesRequest{Source: "absent"}))
	if len(absent.Traces) > 0 {
		t.Errorf("an absent source selects %v", absent.Traces)
	}
}

func TestUsageBySessionFollowsTheMetadataOfSessions(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := func(key string, metadata obj) string {
		return r.record(obj{"session_key": key, "session_metadata": metadata, "input": fmt.Sprint(key, metadata), "output": "a"}).SessionId
	}
	call("named later", obj{})
	deleted := call("deleted", obj{"user_id": "eve"})
	r.buildNames()
	ada := call("named later", obj{"user_id": "ada"})
	bob := call("large", obj{"user": "bob", "note": strings.Repeat("x", 3000)})
	r.web(nil).call("DELETE /v1/sessions/"+deleted, "").want(200)
	req := &pb.UsageRequest{GroupBy: []string{"user", "session"}}
	var got []string
	for _, row := range must[*pb.UsageResponse](t)(graphgrpc.NewUsageServiceClient(r.conn).Usage(r.ctx(), req)).Rows {
		got = append(got, fmt.Sprint(row.Group["user"], " ", row.Group["session"], " ", row.Calls))
	}
	if got, want := strings.Join(got, ", "), fmt.Sprintf("ada %s 2, bob %s 1", ada, bob); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

//test:norace-file

package apitest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/alert"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// An alertRig is a server whose clock the test moves, with a webhook that accepts everything.
type alertRig struct {
	*rig
	config rpc.AlertConfig
	now    atomic.Int64
	calls  int
	// pass records calls of this application, and of so many models in turn.
	service string
	models  int

	mu    sync.Mutex
	texts []string
}

func startAlerts(t *testing.T) *alertRig {
	a := &alertRig{service: "shop", models: 2}
	a.now.Store(time.Now().AddDate(0, 0, -60).UnixNano())
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m struct{ Status, Text string }
		if err := json.Unmarshal(must[[]byte](t)(io.ReadAll(r.Body)), &m); err != nil {
			t.Error(err)
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		a.texts = append(a.texts, m.Status+" "+m.Text)
	}))
	t.Cleanup(receiver.Close)
	a.config = rpc.AlertConfig{URL: receiver.URL, Interval: time.Hour, Timeout: time.Minute}
	a.rig = startOtherCluster(t, fsm.FeatureLevel, func(c *rpc.Config) {
		c.Alerts = a.config
		c.Clock = a.clock
	})
	return a
}

func (a *alertRig) clock() time.Time { return time.Unix(0, a.now.Load()).UTC() }

// pass moves the clock, and records evenly spaced sessions meanwhile. Those of the models in `failing` fail.
func (a *alertRig) pass(d time.Duration, sessions int, failing string) {
	from := a.clock()
	a.now.Add(int64(d))
	var calls []obj
	for i := range sessions {
		a.calls++
		at := from.Add(d / time.Duration(sessions+1) * time.Duration(i+1))
		call := obj{
			"session_key": fmt.Sprint("s", a.calls), "model": fmt.Sprint("model-", a.calls%a.models), "input": "q", "output": "a",
			"start_time": at, "end_time": at, "service": a.service, "environment": "production",
		}
		if strings.Contains(failing, fmt.Sprint(call["model"])) {
			call["error"] = "timeout"
		}
		calls = append(calls, call)
	}
	if sessions > 0 {
		a.browser().call("POST /v1/calls:batch", message.JSONText(obj{"calls": calls})).want(200)
	}
}

// step runs the first step of a new leader.
func (a *alertRig) step() (result error) {
	s := must[*alert.Service](a.t)(alert.New(a.config))
	s.Engine = a.server.Engine
	s.Usage = &usage.Service{Graph: s.Engine}
	ctx, stop := context.WithCancel(a.t.Context())
	defer stop()
	s.Run(ctx, func(err error) {
		result = err
		stop()
	})
	return result
}

// wantTold checks twice, and wants one message for each text.
func (a *alertRig) wantTold(want ...string) {
	a.t.Helper()
	for range 2 {
		if err := a.step(); err != nil {
			a.t.Fatal(err)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	got := a.texts
	a.texts = nil
	if len(got) != len(want) {
		a.t.Fatalf("got the messages %q, want %q", got, want)
	}
	for i := range want {
		if !strings.Contains(got[i], want[i]) {
			a.t.Errorf("got the message %q, want %q", got[i], want[i])
		}
	}
}

const alertDay = 24 * time.Hour

func TestASecondFaultSoonAfterARepairIsTold(t *testing.T) {
	t.Parallel()
	a := startAlerts(t)
	a.pass(13*alertDay, 300, "")
	a.wantTold()
	for _, model := range []string{"model-0", "model-1", "model-1"} {
		a.pass(2*time.Hour, 60, model)
		a.wantTold("firing More failures, with the model " + model + ". Since about")
		a.pass(time.Hour, 20, model)
		a.wantTold()
		a.browser().call("GET /v1/alerts", "").want(200, `"firing"`, "with the model "+model)
		a.pass(2*time.Hour, 60, "")
		a.wantTold("resolved Resolved: More failures, with the model " + model)
	}
	for _, n := range a.nodesOf(stored.AlertType) {
		if strings.Contains(n.String(), "model-") {
			t.Errorf("a record has a name: %v", n)
		}
	}
	if strings.Contains(strings.Join(a.lines(), ""), "ALERT") {
		t.Error("an export has an alert")
	}
	if _, err := a.importChunks(&pb.ImportRequest{Nodes: a.nodesOf(stored.AlertType)}); err == nil {
		t.Error("an alert was imported")
	}
	a.checkState()
	a.pass(31*alertDay, 300, "")
	a.wantTold()
	a.browser().call("GET /v1/alerts", "").want(200).without("resolved")
}

func TestALastingFaultExpiresOnce(t *testing.T) {
	t.Parallel()
	a := startAlerts(t)
	a.pass(13*alertDay, 300, "")
	a.pass(alertDay, 40, "model-0")
	a.wantTold("firing")
	for range 6 {
		a.pass(alertDay, 40, "model-0")
		a.wantTold()
	}
	if got := a.metric("memory_graph_alerts_open", "measure", "failures"); got != 1 {
		t.Errorf("the gauge is %v, want 1", got)
	}
	a.pass(alertDay, 40, "model-0")
	a.wantTold("expired Expired: More failures, with the model model-0")
	a.pass(time.Hour, 10, "model-0")
	a.wantTold()
}

func TestOverlappingFaultsAreEachToldOnce(t *testing.T) {
	t.Parallel()
	a := startAlerts(t)
	a.models = 4
	a.pass(13*alertDay, 600, "")
	for _, step := range []struct {
		failing string
		want    []string
	}{
		{"model-0", []string{"firing More failures, with the model model-0"}},
		{"model-0 model-1", []string{"firing More failures, with the model model-1"}},
		{"model-0 model-1", nil},
		{"model-1", []string{"resolved Resolved: More failures, with the model model-0. From about"}},
		{"", []string{"resolved Resolved: More failures, with the model model-1. From about"}},
		{"", nil},
	} {
		a.pass(3*time.Hour, 160, step.failing)
		a.wantTold(step.want...)
	}
}

func TestAFaultBetweenTwoChecksIsToldWithItsEnd(t *testing.T) {
	t.Parallel()
	for repaired, want := range map[time.Duration][]string{
		time.Hour:     {"firing More failures, with the model model-0. From about", "resolved Resolved: More failures"},
		5 * time.Hour: nil,
	} {
		a := startAlerts(t)
		a.pass(13*alertDay, 300, "")
		a.pass(2*time.Hour, 60, "model-0")
		a.pass(repaired, 80, "")
		a.wantTold(want...)
	}
}

func TestTheAlertOfErasedTracesExpiresAfterADay(t *testing.T) {
	t.Parallel()
	a := startAlerts(t)
	a.pass(13*alertDay, 300, "")
	a.pass(2*time.Hour, 60, "model-0")
	a.wantTold("firing")
	for _, call := range must[*pb.ListCallsResponse](t)(a.usage().ListCalls(a.ctx(), &pb.ListCallsRequest{Limit: 60})).Calls {
		a.browser().call("DELETE /v1/sessions/"+call.SessionId, "").want(200)
	}
	a.pass(20*time.Hour, 20, "")
	a.wantTold()
	a.pass(5*time.Hour, 5, "")
	a.wantTold("The traces now show neither it nor a recovery.")
}

func TestARenamedApplicationHidesNoLaterSilence(t *testing.T) {
	t.Parallel()
	a := startAlerts(t)
	a.pass(13*alertDay, 400, "")
	a.service = "storefront"
	a.pass(2*alertDay, 60, "")
	a.wantTold("firing Recording has stopped for application shop")
	a.pass(alertDay, 0, "")
	a.wantTold("firing Recording has stopped. Nothing has arrived")
	a.pass(6*alertDay, 0, "")
	a.wantTold("expired Expired: Recording has stopped for application shop")
	a.pass(alertDay, 0, "")
	a.wantTold("expired Expired: Recording has stopped. ")
	for _, days := range []time.Duration{1, 10, 25, 1} {
		a.pass(days*alertDay, 0, "")
		a.wantTold()
	}
}

// A failingJobs is a cluster whose job for alerts has failed.
type failingJobs struct {
	fixture.Cluster
	job *pb.ClusterJob
}

func (f *failingJobs) Jobs(context.Context) (*pb.ClusterJobsResponse, error) {
	return &pb.ClusterJobsResponse{Jobs: []*pb.ClusterJob{{Name: "backups", FailureCode: "timeout"}, f.job}}, nil
}

func TestOnlyItsTenantIsToldOfAFailedCheck(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		codes    map[string]string
		isFailed bool
	}{
		"its check":       {map[string]string{"acme": "500", "default": "check: timeout"}, true},
		"the whole job":   {nil, true},
		"its delivery":    {map[string]string{"default": "500"}, false},
		"another's check": {map[string]string{"acme": "check: timeout"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t, func(config *rpc.Config) {
				config.Alerts = rpc.AlertConfig{Enabled: true, Interval: time.Hour, Timeout: time.Minute}
				config.Cluster = &failingJobs{job: &pb.ClusterJob{Name: "alerts", FailureCode: "timeout", TenantFailureCodes: c.codes}}
			})
			for _, page := range []string{"GET /v1/alerts", "GET /ui/health"} {
				reply := r.browser().call(page, "").want(200)
				if c.isFailed {
					reply.want(200, "the last check for alerts failed (timeout)")
				} else {
					reply.without("last check")
				}
			}
		})
	}
}

func TestASilenceStaysOpenUntilItsApplicationResumes(t *testing.T) {
	t.Parallel()
	a := startAlerts(t)
	a.pass(13*alertDay, 400, "")
	a.pass(alertDay, 0, "")
	a.wantTold("firing Recording has stopped for application shop, environment production. Nothing has arrived since")
	a.record(obj{"input": "q", "output": "a", "service": "laptop", "start_time": a.clock(), "end_time": a.clock()})
	for _, days := range []time.Duration{1, 5} {
		a.pass(days*alertDay, 0, "")
		a.wantTold()
	}
	a.pass(time.Hour, 5, "")
	a.wantTold("resolved Resolved: Recording has resumed for application shop, environment production")
}

func TestAResolvedSilenceBeginsAfterItsLateTraces(t *testing.T) {
	t.Parallel()
	a := startAlerts(t)
	a.pass(13*alertDay, 400, "")
	late := a.clock().Add(time.Hour)
	a.pass(alertDay, 0, "")
	a.wantTold("firing Recording has stopped")
	a.record(obj{"input": "q", "output": "a", "service": "shop", "environment": "production", "start_time": late, "end_time": late})
	a.pass(time.Hour, 5, "")
	a.wantTold("It had stopped at " + late.Format("2006-01-02 15:04 MST"))
}

func TestATenantAtItsQuotaGetsItsAlert(t *testing.T) {
	t.Parallel()
	a := startAlerts(t)
	a.createTenant("acme", nil)
	at := a.clock()
	for i := range 60 {
		call := obj{"session_key": fmt.Sprint(i), "input": "q", "output": "a", "start_time": at.Add(-7*alertDay - time.Duration(i)*time.Minute)}
		must[*pb.RecordCallResponse](t)(a.tryRecord(call, "memory-graph-tenant", "acme"))
	}
	last := obj{"input": "q", "output": "a", "start_time": at.Add(-2 * time.Hour)}
	must[*pb.RecordCallResponse](t)(a.tryRecord(last, "memory-graph-tenant", "acme"))
	a.updateTenant(&pb.UpdateTenantRequest{Name: "acme", Quotas: &pb.TenantQuotas{StoredBytes: proto.Int64(1)}})
	a.wantTold("firing Tenant acme: Recording has stopped")
	a.browser().call("GET /v1/alerts", "").want(200).without("firing")
	a.browser().call("GET /v1/alerts", "", "memory-graph-tenant", "acme").want(200, "firing")
}

func TestANewWebhookIsToldOnlyOfOpenAlerts(t *testing.T) {
	t.Parallel()
	a := startAlerts(t)
	url := a.config.URL
	a.config.URL = ""
	a.pass(13*alertDay, 300, "")
	for _, failing := range []string{"model-0", "", "model-1"} {
		a.pass(2*time.Hour, 60, failing)
		a.wantTold()
	}
	a.config.URL = url
	a.wantTold("firing More failures, with the model model-1")
}

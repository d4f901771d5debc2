//go:build unix

package workflow_test

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// webhookSecret signs nothing outside of this test.
	webhookSecret = "whsec_dGhlIHNlY3JldCBvZiB0aGlzIHRlc3Qgb25seQ=="
	webhookTarget = "/services/hidden-path/?b=hidden-token&a=%2F"
	errorSecret   = "password-in-an-error"
)

// A delivery is a request that the receiver got, with its mode at that time.
type delivery struct {
	mode, id                 string
	ID, Status, Tenant, Text string
	Test                     bool
}

// A receiver is a webhook whose mode is "up", "down" or "hung". It checks every request.
type receiver struct {
	t        *testing.T
	verifier *standardwebhooks.Webhook

	mu   sync.Mutex
	mode string
	got  []delivery
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	body, err := io.ReadAll(req.Body)
	if err != nil { // its sender was killed
		return
	}
	d := delivery{id: req.Header.Get("webhook-id")}
	if err := errors.Join(r.verifier.Verify(body, req.Header), json.Unmarshal(body, &d)); err != nil {
		r.t.Errorf("%s: %v", body, err)
	}
	if req.RequestURI != webhookTarget || strings.Contains(string(body), errorSecret) || strings.ContainsAny(d.Text, "<>") {
		r.t.Errorf("POST %s: %s", req.RequestURI, body)
	}
	r.mu.Lock()
	d.mode = r.mode
	r.got = append(r.got, d)
	r.mu.Unlock()
	switch d.mode {
	case "down":
		http.Error(w, "cannot serve "+req.RequestURI, http.StatusInternalServerError)
	case "hung":
		<-req.Context().Done()
	}
}

func (r *receiver) set(mode string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mode = mode
}

// during returns the requests that arrived in a mode.
func (r *receiver) during(mode string) []delivery {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.got), func(d delivery) bool { return d.mode != mode })
}

// An alertStage is three nodes with a webhook.
type alertStage struct {
	*ruleStage
	receiver *receiver
	flags    []string
	// tenant gets the recorded sessions.
	tenant   string
	sessions int
}

func newAlertStage(t *testing.T) *alertStage {
	s := &alertStage{tenant: "acme", ruleStage: &ruleStage{stage: &stage{t: t, dir: t.TempDir()}}}
	verifier, err := standardwebhooks.NewWebhook(webhookSecret)
	s.check(err)
	s.receiver = &receiver{t: t, verifier: verifier, mode: "up"}
	site := httptest.NewServer(s.receiver)
	t.Cleanup(site.Close)
	t.Setenv("ALERT_URL", site.URL+webhookTarget)
	t.Setenv("ALERT_SECRET", webhookSecret)
	s.flags = []string{"--alert-interval", "200ms", "--alert-timeout", "10m", "--alert-console-url", "https://graph.example", "--log-level", "debug"}
	s.found(nil, s.flags...)
	s.node = s.cluster.Others(s.leader())[0]
	return s
}

// record stores sessions, each with one run of a tool. They go back from now in steps.
func (s *alertStage) record(count int, step time.Duration, failure string) {
	s.recordTools(count, step, map[string]string{"<!channel>": failure})
}

// recordTools is like record for several tools at once, each with its error.
func (s *alertStage) recordTools(count int, step time.Duration, failures map[string]string) {
	req := &pb.RecordCallsRequest{}
	now := time.Now()
	for tool, failure := range failures {
		output, err := structpb.NewValue(map[string]any{"role": "assistant", "tool_calls": []any{
			map[string]any{"id": "t", "type": "function", "function": map[string]any{"name": tool, "arguments": "{}"}},
		}})
		s.check(err)
		for i := range count {
			s.sessions++
			at := timestamppb.New(now.Add(-time.Duration(i) * step))
			req.Calls = append(req.Calls, &pb.RecordCallRequest{
				SessionKey: fmt.Sprint(s.sessions), CallId: fmt.Sprint(s.sessions), StartTime: at, EndTime: at,
				Input: structpb.NewStringValue("A question."), Output: output,
				ToolExecutions: []*pb.ToolExecution{{ToolCallId: "t", Result: new("done"), Error: failure, StartTime: at, EndTime: at}},
			})
		}
	}
	calls := graphgrpc.NewCallServiceClient(dial(s.t, s.node))
	s.until("the calls are recorded", func() bool {
		_, err := calls.RecordCalls(metadata.AppendToOutgoingContext(s.t.Context(), "memory-graph-tenant", s.tenant), req)
		return err == nil
	})
}

// shows reports whether a command succeeds and prints a text.
func (s *alertStage) shows(command, text string) bool {
	out, err := s.cluster.Command(s.t.Context(), s.node, strings.Fields(command)...)
	return err == nil && strings.Contains(string(out), text)
}

func (s *alertStage) awaitRequests(mode string, count int) {
	s.until(fmt.Sprintf("%d requests arrive while the receiver is %s", count, mode), func() bool { return len(s.receiver.during(mode)) >= count })
}

func (s *alertStage) awaitSent(status string) {
	s.until("the message is marked as sent", func() bool {
		return s.shows("alerts list --tenant acme", status) && !s.shows("alerts list --tenant acme", "not yet accepted")
	})
}

func TestAlertsOutlastAFailoverARestartAndAnOutage(t *testing.T) {
	s := newAlertStage(t)
	s.do("tenant create acme")
	s.record(200, 90*time.Minute, "")

	s.receiver.set("hung")
	s.record(30, time.Second, "login failed with "+errorSecret)
	s.awaitRequests("hung", 1)
	s.do("erase --user nobody --deleted") // another duty of the leader
	s.do("backup create -o " + s.path("unsent.mgb"))
	s.receiver.set("down")
	killed := s.leader()
	s.check(killed.Kill())
	s.node = s.cluster.Others(killed)[0]
	s.until("the failure is listed", func() bool { return s.shows("cluster jobs", "500") })
	reports := string(s.do("cluster jobs -o json")) + string(s.do("cluster status -o json")) + s.debugBundle()
	s.receiver.set("up")
	s.awaitSent("firing")
	if s.shows("alerts list", "firing") || !s.shows("alerts list --tenant acme", "the tool <!channel>") {
		t.Error("only the tenant acme must list the alert, with its tool")
	}

	s.receiver.set("down")
	refused := len(s.receiver.during("down"))
	s.record(40, 0, "")
	s.awaitRequests("down", refused+1)
	reports += s.cluster.Logs()
	s.check(s.cluster.Kill())
	s.receiver.set("up")
	s.check(s.cluster.Start(t.Context()))
	s.awaitSent("resolved")
	s.wantOneMessageEach()
	s.wantARestoredCopyToSendNothing()
	for line := range strings.Lines(reports + s.cluster.Logs()) {
		if strings.Contains(line, "hidden-") || strings.Contains(line, webhookSecret) {
			t.Errorf("a secret is shown: %s", line)
		}
	}
}

func TestTwoOverlappingFaultsGiveFourMessagesAcrossAFailover(t *testing.T) {
	s := newAlertStage(t)
	s.do("tenant create acme")
	s.recordTools(200, 90*time.Minute, map[string]string{"invoice": "", "search": "", "weather": ""})
	steps := []struct{ invoice, search, status, tool string }{
		{"down", "", "firing", "invoice"},
		{"down", "down", "firing", "search"},
		{"", "down", "resolved", "invoice"},
		{"", "", "resolved", "search"},
	}
	for i, step := range steps {
		if i == 2 {
			killed := s.leader()
			s.check(killed.Kill())
			s.node = s.cluster.Others(killed)[0]
		}
		s.recordTools(40, 0, map[string]string{"invoice": step.invoice, "search": step.search, "weather": ""})
		s.until("the next message arrives", func() bool { return len(s.accepted()) > i })
		s.awaitSent(step.status)
	}
	s.until("a follower learns that the last check succeeded", func() bool {
		follower := slices.DeleteFunc(s.cluster.Others(s.leader()), func(n *cluster.Node) bool { return !n.Running() })[0]
		out, err := s.cluster.Command(s.t.Context(), follower, "alerts", "list", "--tenant", "acme", "-o", "json")
		return err == nil && !strings.Contains(string(out), "last check")
	})
	// The alert of another tenant shows that a later check has run.
	s.do("tenant create later")
	s.tenant = "later"
	s.record(200, 90*time.Minute, "")
	s.record(30, time.Second, "down")
	s.until("the other tenant is told", func() bool {
		return slices.ContainsFunc(s.accepted(), func(d delivery) bool { return d.Tenant == "later" })
	})

	got := slices.DeleteFunc(s.accepted(), func(d delivery) bool { return d.Tenant != "acme" })
	if len(got) != len(steps) || got[0].ID != got[2].ID || got[1].ID != got[3].ID || got[0].ID == got[1].ID {
		t.Fatalf("got %+v, want the start and the end of two alerts", got)
	}
	for i, step := range steps {
		if got[i].Status != step.status || !strings.Contains(got[i].Text, "with the tool "+step.tool) {
			t.Errorf("got %+v, want the tool %s as %s", got[i], step.tool, step.status)
		}
	}
}

// accepted returns the accepted messages without repeats. A busy machine may cause an election between a message and its mark.
func (s *alertStage) accepted() []delivery { return slices.Compact(s.receiver.during("up")) }

func (s *alertStage) wantOneMessageEach() {
	accepted := s.accepted()
	if len(accepted) != 2 || accepted[0].Status != "firing" || accepted[1].Status != "resolved" || accepted[0].id == accepted[1].id {
		s.t.Fatalf("accepted: %+v", accepted)
	}
	for _, d := range slices.Concat(accepted, s.receiver.during("hung"), s.receiver.during("down")) {
		isRepeat := slices.ContainsFunc(accepted, func(a delivery) bool { return a.id == d.id && a.Status == d.Status && a.Text == d.Text })
		hasCause := d.Status != "firing" || strings.Contains(d.Text, "the tool &lt;!channel&gt;")
		if !isRepeat || !hasCause || d.Tenant != "acme" || !strings.HasSuffix(d.Text, " https://graph.example/ui/t/acme/health") {
			s.t.Errorf("got %+v, want one of %+v", d, accepted)
		}
	}
}

// wantARestoredCopyToSendNothing restores a backup with an unsent message.
func (s *alertStage) wantARestoredCopyToSendNothing() {
	before := len(s.receiver.during("up"))
	restore := exec.CommandContext(s.t.Context(), s.binary, "backup", "restore", s.path("unsent.mgb"), "--data-dir", s.path("copy"),
		"--allow-missing-receipts")
	if out, err := restore.CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
	node := s.alone("copy", s.flags...)
	listed := string(s.command(node, "alerts", "list", "--tenant", "acme", "-o", "json"))
	s.command(node, "alerts", "test")
	got := s.receiver.during("up")[before:]
	if len(got) != 1 || !got[0].Test || !strings.Contains(listed, "cluster jobs resume alerts") {
		s.t.Fatalf("the copy sent %+v, and lists %s", got, listed)
	}
	s.command(node, "cluster", "jobs", "resume", "alerts")
	s.awaitRequests("up", before+2)
}

// debugBundle returns the text of all files of a debug bundle.
func (s *alertStage) debugBundle() string {
	s.do("cluster debug --cpu-profile 0 " + s.path("debug.tar.gz"))
	file, err := os.Open(s.path("debug.tar.gz"))
	s.check(err)
	defer file.Close() //nolint:errcheck // it was only read
	unzipped, err := gzip.NewReader(file)
	s.check(err)
	var all strings.Builder
	for files := tar.NewReader(unzipped); ; {
		if _, err := files.Next(); errors.Is(err, io.EOF) {
			break
		}
		_, err := io.Copy(&all, files)
		s.check(err)
	}
	if !strings.Contains(all.String(), "ALERT_URL: [redacted]") {
		s.t.Error("the bundle lacks the settings")
	}
	return all.String()
}

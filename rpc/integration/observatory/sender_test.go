package observatory_test

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-hclog"
	collector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/observatory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const canary = "canary-key-7f3a"

// receiver takes requests without a network, which a bubble of synctest could not wait for. It keeps the ids of the events that it has accepted.
type receiver struct {
	t *testing.T
	// answer decides about a request with these events; nil accepts all.
	answer func(w http.ResponseWriter, ids []string) (accepted bool)
	// between stands before it, nil for nothing.
	between http.Handler
	down    atomic.Bool

	ids      []string
	requests []*http.Request
	bodies   [][]byte
}

func (r *receiver) RoundTrip(req *http.Request) (res *http.Response, err error) {
	if r.down.Load() {
		return nil, errors.New("connection refused")
	}
	w := httptest.NewRecorder()
	defer func() {
		if p := recover(); p == http.ErrAbortHandler {
			res, err = nil, io.ErrUnexpectedEOF
		} else if p != nil {
			panic(p)
		}
	}()
	if req.Body == nil {
		req.Body = http.NoBody
	}
	if r.between != nil {
		r.between.ServeHTTP(w, req)
	} else {
		r.ServeHTTP(w, req)
	}
	if err := req.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	body, err := io.ReadAll(req.Body)
	if err != nil {
		r.t.Error(err)
	}
	r.requests, r.bodies = append(r.requests, req), append(r.bodies, body)
	ids := idsOf(r.t, req.Header.Get("Content-Type"), body)
	if r.answer == nil || r.answer(w, ids) {
		r.ids = append(r.ids, ids...)
	}
}

// idsOf reads a request as its receiver does.
func idsOf(t *testing.T, kind string, body []byte) (ids []string) {
	t.Helper()
	if kind == "application/json" {
		var told struct{ Events []struct{ ID string } }
		if err := json.Unmarshal(body, &told); err != nil {
			t.Errorf("%v: %.100s", err, body)
		}
		for _, e := range told.Events {
			ids = append(ids, e.ID)
		}
		return ids
	}
	var told collector.ExportLogsServiceRequest
	if err := proto.Unmarshal(body, &told); err != nil || kind != "application/x-protobuf" {
		t.Errorf("%q: %v", kind, err)
	}
	for _, r := range told.GetResourceLogs() {
		for _, l := range r.GetScopeLogs()[0].GetLogRecords() {
			ids = append(ids, l.GetAttributes()[0].GetValue().GetStringValue())
		}
	}
	return ids
}

// sender makes one that talks to the receiver; more may change how.
func sender(t *testing.T, r *receiver, more func(*observatory.Config)) *observatory.Sender {
	t.Helper()
	r.t = t
	key, err := outbound.NewKey(canary)
	if err != nil {
		t.Fatal(err)
	}
	c := observatory.Config{
		Host: outbound.Config{URL: "http://observatory", Key: key, Transport: r}, Format: observatory.OTLP, Version: "v1", Logger: hclog.NewNullLogger(),
		JSON: func(e *pb.Event) ([]byte, error) { return protojson.Marshal(e) },
	}
	if more != nil {
		more(&c)
	}
	s, err := observatory.New(c)
	if err != nil {
		t.Fatal(err)
	}
	s.Cluster = func() string { return "c1" }
	t.Cleanup(s.Close)
	return s
}

func webhook(c *observatory.Config) { c.Format = observatory.Webhook }

func id(i int) string { return fmt.Sprintf("0a0b0c0d-%016x-00000000", i) }

// feed makes events from one number up to another, with payloads of so many bytes.
func feed(from, to, size int) (events []observatory.Event) {
	for i := from; i < to; i++ {
		events = append(events, observatory.Event{Tenant: "default", Event: &pb.Event{
			Id: id(i), Type: pb.EventType_EVENT_TYPE_NODE_CREATED, Timestamp: timestamppb.New(time.Unix(int64(i), 5)),
			Payload: `{"node_id":"n","session_id":"s","more":"` + strings.Repeat("x", size) + `"}`,
		}})
	}
	return events
}

func ids(from, to int) (all []string) {
	for i := from; i < to; i++ {
		all = append(all, id(i))
	}
	return all
}

// bothFormats runs a test for each.
func bothFormats(t *testing.T, test func(t *testing.T, format observatory.Format)) {
	for _, f := range []observatory.Format{observatory.OTLP, observatory.Webhook} {
		t.Run(string(f), func(t *testing.T) { test(t, f) })
	}
}

// TestWhatACollectorHears: a log record for each event, the same whoever sends it.
func TestWhatACollectorHears(t *testing.T) {
	r := &receiver{}
	s := sender(t, r, nil)
	events := feed(7, 8, 0)
	events[0].Payload = `{"session_id":"s"}`
	events = append(events, observatory.Event{Event: &pb.Event{Id: id(8), Type: pb.EventType_EVENT_TYPE_NODE_UPDATED, Payload: `{"status":"failed"}`}})
	if err := s.Deliver(t.Context(), events); err != nil {
		t.Fatal(err)
	}
	var got collector.ExportLogsServiceRequest
	if err := proto.Unmarshal(r.bodies[0], &got); err != nil {
		t.Fatal(err)
	}
	text, err := protojson.Marshal(&got)
	if err != nil {
		t.Fatal(err)
	}
	var line bytes.Buffer
	if err := json.Indent(&line, text, "", " "); err != nil {
		t.Fatal(err)
	}
	attribute := func(key, value string) string {
		return fmt.Sprintf(`{"key":%q,"value":{"stringValue":%q}}`, key, value)
	}
	want := `{"resourceLogs":[{"resource":{"attributes":[` + attribute("service.name", "memory-graph") + `,` + attribute("service.version", "v1") + `,` +
		attribute("service.instance.id", "c1") + `]},"scopeLogs":[{"scope":{"name":"github.com/globalbusinessadvisors/llm-memory-graph","version":"v1"},"logRecords":[
		{"timeUnixNano":"7000000005","observedTimeUnixNano":"7000000005","severityNumber":"SEVERITY_NUMBER_INFO","severityText":"INFO",
		"body":{"stringValue":"{\"session_id\":\"s\"}"},"attributes":[` + attribute("log.record.uid", id(7)) + `,` +
		attribute("memory_graph.event.type", "EVENT_TYPE_NODE_CREATED") + `,` + attribute("session.id", "s") + `,` + attribute("memory_graph.tenant", "default") + `],
		"eventName":"memory_graph.node_created"},
		{"severityNumber":"SEVERITY_NUMBER_ERROR","severityText":"ERROR","body":{"stringValue":"{\"status\":\"failed\"}"},"attributes":[` +
		attribute("log.record.uid", id(8)) + `,` + attribute("memory_graph.event.type", "EVENT_TYPE_NODE_UPDATED") + `],"eventName":"memory_graph.node_updated"}]}]}]}`
	var wanted bytes.Buffer
	if err := json.Indent(&wanted, []byte(want), "", " "); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(wanted.String(), line.String()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if h := r.requests[0].Header; h.Get("Authorization") != "Bearer "+canary || h.Get("Idempotency-Key") != id(7)+".."+id(8) {
		t.Errorf("%v", h)
	}
}

// TestWhatAWebhookHears: the events as they are, and a signature instead of the key.
func TestWhatAWebhookHears(t *testing.T) {
	r := &receiver{}
	s := sender(t, r, func(c *observatory.Config) {
		c.Format, c.JSON = observatory.Webhook, func(e *pb.Event) ([]byte, error) { return fmt.Appendf(nil, `{"id":%q}`, e.GetId()), nil }
	})
	if err := s.Deliver(t.Context(), feed(1, 3, 0)); err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf(`{"events":[{"id":%q},{"id":%q}]}`, id(1), id(2)); string(r.bodies[0]) != want {
		t.Errorf("got %s", r.bodies[0])
	}
	mac := hmac.New(sha256.New, []byte(canary))
	mac.Write(r.bodies[0])
	head := r.requests[0].Header
	if got := head.Get("X-Hub-Signature-256"); got != "sha256="+hex.EncodeToString(mac.Sum(nil)) {
		t.Errorf("signature %q", got)
	}
	if strings.Contains(fmt.Sprint(head), canary) || head.Get("Idempotency-Key") != id(1)+".."+id(2) {
		t.Errorf("%v", head)
	}
	s = sender(t, r, func(c *observatory.Config) { webhook(c); c.Host.Key = outbound.Key{} })
	if err := s.Deliver(t.Context(), feed(1, 2, 0)); err != nil || r.requests[1].Header.Get("X-Hub-Signature-256") != "" {
		t.Errorf("%v, without a key it is signed: %v", err, r.requests[1].Header)
	}
}

func TestWhereItIsSent(t *testing.T) {
	for _, c := range []struct {
		format    observatory.Format
		url, want string
	}{
		{observatory.OTLP, "http://a:4318", "http://a:4318/v1/logs"}, {observatory.OTLP, "http://a/", "http://a/v1/logs"},
		{observatory.OTLP, "http://a/otlp/v1/logs", "http://a/otlp/v1/logs"}, {observatory.Webhook, "http://a", "http://a"},
		{observatory.Webhook, "http://a/", "http://a/"}, {observatory.Webhook, "http://a/hook/", "http://a/hook/"}, {observatory.Webhook, "http://a/hook", "http://a/hook"},
	} {
		r := &receiver{}
		s := sender(t, r, func(o *observatory.Config) { o.Format, o.Host.URL = c.format, c.url })
		if err := s.Deliver(t.Context(), feed(0, 1, 0)); err != nil {
			t.Fatal(err)
		}
		if got := r.requests[0].URL.String(); got != c.want {
			t.Errorf("%s %s: sent to %s, want %s", c.format, c.url, got, c.want)
		}
	}
	if _, err := observatory.ParseFormat("xml"); err == nil || !strings.Contains(err.Error(), "otlp or webhook") {
		t.Error(err)
	}
	if _, err := observatory.New(observatory.Config{Format: observatory.OTLP, Host: outbound.Config{URL: "a"}}); err == nil {
		t.Error("an observatory without a URL")
	}
}

// TestWhatBecomesOfARefusal: what the receiver finds fault with is passed over, everything else holds the events.
func TestWhatBecomesOfARefusal(t *testing.T) {
	bothFormats(t, func(t *testing.T, format observatory.Format) {
		for status, passes := range map[int]bool{
			400: true, 413: true, 422: true,
			302: false, 401: false, 403: false, 404: false, 405: false, 408: false, 409: false, 410: false, 415: false, 429: false, 500: false, 501: false, 503: false, 0: false,
		} {
			if format == observatory.OTLP && (status == 500 || status == 501) {
				continue // see TestOTLPServerErrorDropsTheRequest
			}
			synctest.Test(t, func(t *testing.T) {
				r := &receiver{answer: func(w http.ResponseWriter, ids []string) bool {
					if !slices.Contains(ids, id(3)) {
						return true
					}
					if status == 0 {
						panic(http.ErrAbortHandler)
					}
					w.WriteHeader(status)
					return false
				}}
				refused := 0
				s := sender(t, r, func(c *observatory.Config) { c.Format, c.Refused = format, func(n int) { refused += n } })
				err := s.Deliver(t.Context(), feed(0, 10, 0))
				if (err == nil) != passes {
					t.Errorf("status %d: %v", status, err)
				}
				if want := slices.Concat(ids(0, 3), ids(4, 10)); passes && (refused != 1 || !slices.Equal(r.ids, want)) {
					t.Errorf("status %d: %d refused, accepted %v", status, refused, r.ids)
				}
				if !passes && (refused != 0 || len(r.ids) != 0) {
					t.Errorf("status %d: %d refused, accepted %v", status, refused, r.ids)
				}
			})
		}
	})
}

// TestAWrongAddressLosesNothing: it refuses everything, and has looked at none of it.
func TestAWrongAddressLosesNothing(t *testing.T) {
	bothFormats(t, func(t *testing.T, format observatory.Format) {
		refused := 0
		more := func(c *observatory.Config) { c.Format, c.Refused = format, func(n int) { refused += n } }
		r := &receiver{answer: func(w http.ResponseWriter, _ []string) bool {
			http.Error(w, "client sent an HTTP request to an HTTPS server", http.StatusBadRequest)
			return false
		}}
		err := sender(t, r, more).Deliver(t.Context(), feed(0, 512, 0))
		if err == nil || !strings.Contains(err.Error(), "check the URL and format") || len(r.requests) > 12 {
			t.Errorf("after %d requests: %v", len(r.requests), err)
		}
		// One that wants no event of these, but is well, is believed; also when it finds another fault with none at all.
		for _, none := range []int{http.StatusOK, http.StatusUnprocessableEntity} {
			refused = 0
			r.answer = func(w http.ResponseWriter, ids []string) bool {
				if len(ids) == 0 {
					w.WriteHeader(none)
					return true
				}
				w.WriteHeader(http.StatusBadRequest)
				return false
			}
			if err := sender(t, r, more).Deliver(t.Context(), feed(0, 9, 0)); err != nil || refused != 9 {
				t.Errorf("%d for no events: %v, %d refused", none, err, refused)
			}
		}
		r.answer = func(w http.ResponseWriter, ids []string) bool {
			w.WriteHeader(map[bool]int{true: http.StatusServiceUnavailable, false: http.StatusBadRequest}[len(ids) == 0])
			return false
		}
		if err := sender(t, r, more).Deliver(t.Context(), feed(0, 1, 0)); err == nil {
			t.Error("a receiver that cannot be asked is believed")
		}
	})
}

// TestRequestsAreBounded: by 4 MiB, and by what the receiver takes.
// TestARefusalAfterASuccessIsBelieved: it has shown that it listens, whatever it says to no events.
func TestARefusalAfterASuccessIsBelieved(t *testing.T) {
	bothFormats(t, func(t *testing.T, format observatory.Format) {
		refused := 0
		r := &receiver{answer: func(w http.ResponseWriter, ids []string) bool {
			if len(ids) > 0 && !slices.Contains(ids, id(3)) {
				return true
			}
			w.WriteHeader(http.StatusBadRequest)
			return false
		}}
		s := sender(t, r, func(c *observatory.Config) { c.Format, c.Refused = format, func(n int) { refused += n } })
		for _, from := range []int{0, 3} {
			if err := s.Deliver(t.Context(), feed(from, from+3, 0)); err != nil {
				t.Error(err)
			}
		}
		if refused != 1 || !slices.Equal(r.ids, slices.Concat(ids(0, 3), ids(4, 6))) {
			t.Errorf("%d refused, accepted %v", refused, r.ids)
		}
	})
}

//test:norace
func TestRequestsAreBounded(t *testing.T) {
	bothFormats(t, func(t *testing.T, format observatory.Format) {
		r := &receiver{}
		more := func(c *observatory.Config) { c.Format = format }
		events := slices.Concat(feed(0, 6, 1<<20), feed(6, 7, 5<<20), feed(7, 8, 0))
		if err := sender(t, r, more).Deliver(t.Context(), events); err != nil {
			t.Fatal(err)
		}
		for i, b := range r.bodies {
			if alone := len(b) > 5<<20; len(b) > 4<<20 && !alone {
				t.Errorf("request %d has %d bytes", i, len(b))
			}
		}
		if !slices.Equal(r.ids, ids(0, 8)) {
			t.Errorf("arrived: %v", r.ids)
		}
		r.ids = nil
		r.answer = func(w http.ResponseWriter, ids []string) bool {
			if len(ids) > 7 {
				w.WriteHeader(http.StatusRequestEntityTooLarge)
			}
			return len(ids) <= 7
		}
		if err := sender(t, r, more).Deliver(t.Context(), feed(0, 100, 0)); err != nil || !slices.Equal(r.ids, ids(0, 100)) {
			t.Errorf("%v, arrived: %v", err, r.ids)
		}
	})
}

// TestWhatACollectorAnswers: in protobuf as it should, in JSON, or nothing. A page of something else is no success.
func TestWhatACollectorAnswers(t *testing.T) {
	partial, err := proto.Marshal(&collector.ExportLogsServiceResponse{PartialSuccess: &collector.ExportLogsPartialSuccess{RejectedLogRecords: 2, ErrorMessage: "too old"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		reply   string
		ok      bool
		refused int
		logged  string
	}{
		{"", true, 0, ""}, {"{}", true, 0, ""}, {string(partial), true, 2, "too old"}, {`{"partialSuccess":{"rejectedLogRecords":"3","errorMessage":"too new"},"x":1}`, true, 3, "too new"},
		{`{"partialSuccess":{"errorMessage":"send less"}}`, true, 0, "send less"}, {"<html>Please log in</html>", false, 0, ""}, {"{", false, 0, ""},
	} {
		var log bytes.Buffer
		refused := 0
		r := &receiver{answer: func(w http.ResponseWriter, _ []string) bool { _, _ = io.WriteString(w, c.reply); return true }}
		s := sender(t, r, func(o *observatory.Config) {
			o.Refused, o.Logger = func(n int) { refused += n }, hclog.New(&hclog.LoggerOptions{Output: &log})
		})
		err := s.Deliver(t.Context(), feed(0, 9, 0))
		if (err == nil) != c.ok || refused != c.refused || !strings.Contains(log.String(), c.logged) || c.logged == "" && log.Len() > 0 {
			t.Errorf("%q: %v, %d refused, log %s", c.reply, err, refused, &log)
		}
	}
}

// TestAnObservatoryThatWasDownForADayCatchesUp: nothing is missed and nothing overtakes, although requests fail, are done without an answer or done
// twice, and the leader changes again and again and begins where the last one had saved its place.
//
//test:norace
func TestAnObservatoryThatWasDownForADayCatchesUp(t *testing.T) {
	const all, each, seed = 3000, 50, 7
	bothFormats(t, func(t *testing.T, format observatory.Format) {
		synctest.Test(t, func(t *testing.T) {
			r := &receiver{}
			r.between = inbound.Faults{Latency: time.Millisecond, Fail: 0.1, Lost: 0.1, Torn: 0.1, Twice: 0.1, Seed: seed}.Wrap(r)
			r.down.Store(true)
			back := time.Now().Add(24 * time.Hour)
			var s *observatory.Sender
			events, saved := feed(0, all, 0), 0
			for at, turn := 0, 0; at < all; turn++ {
				if turn%5 == 0 {
					s, at = sender(t, r, func(c *observatory.Config) { c.Format = format }), saved
				}
				if time.Now().After(back) {
					r.down.Store(false)
				}
				if err := s.Deliver(t.Context(), events[at:at+each]); err != nil {
					time.Sleep(time.Minute)
					continue
				}
				if at += each; turn%3 == 0 {
					saved = at
				}
			}
			next, repeated := 0, 0
			for _, got := range r.ids {
				switch {
				case got == id(next):
					next++
				case got > id(next):
					t.Fatalf("seed %d: %s came before %s", seed, got, id(next))
				default:
					repeated++
				}
			}
			if next != all {
				t.Errorf("seed %d: %d of %d events arrived", seed, next, all)
			}
			t.Logf("%d events, %d repetitions", next, repeated)
		})
	})
}

func TestADeliveryEndsWithItsCaller(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r := &receiver{answer: func(http.ResponseWriter, []string) bool { cancel(); return false }}
	if err := sender(t, r, nil).Deliver(ctx, feed(0, 9, 0)); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

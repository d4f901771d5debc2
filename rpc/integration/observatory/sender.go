package observatory

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/hashicorp/go-hclog"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// maxRequestBytes limits a request, unless a single event is larger.
const maxRequestBytes = 4 << 20

// Event is an event of the feed, as the API returns it.
type Event struct {
	*pb.Event
	// Tenant is the name of the event's tenant.
	Tenant string
}

// Config specifies the receiver and how events are delivered to it.
type Config struct {
	// Host is the receiver. The operator configures it, so it may be in a private network.
	Host   outbound.Config
	Format Format
	// Version is this program's version.
	Version string
	// ServiceName replaces memory-graph as the service.name of OTLP records.
	ServiceName string
	// Header is added to every OTLP request. Its values are treated as secrets.
	Header http.Header
	// JSON writes an event for a webhook.
	JSON   func(*pb.Event) ([]byte, error)
	Logger hclog.Logger
	// Refused is called with the number of events that the receiver rejected in a delivery. It may be nil.
	Refused func(int)
}

// Sender sends events to one receiver. One batch is delivered at a time.
type Sender struct {
	config Config
	host   *outbound.Client
	path   string
	form   form
	// Cluster returns the id of the events' cluster. It must be set before the first delivery.
	Cluster func() string
	// listens is set once the receiver has accepted a request, or has shown that it inspects their content.
	listens   bool
	rejection rejection
}

// A form encodes events for a receiver, and parses its responses.
type form interface {
	// write encodes a request, which may have no events.
	write(cluster string, events []Event) ([]byte, error)
	// head returns the headers of a request.
	head(body []byte) http.Header
	// read parses a successful response. It returns how many events the receiver rejected nonetheless, and its message.
	read(reply []byte) (refused int, why string, err error)
}

// New creates a sender without connecting.
func New(c Config) (*Sender, error) {
	s := &Sender{config: c}
	host := c.Host
	host.Name, host.PrivateNetworks = "observatory", true
	switch c.Format {
	case OTLP:
		s.form = &logs{service: cmp.Or(c.ServiceName, service), version: c.Version, header: c.Header}
		host.Retryable = otlpRetryable
	case Webhook:
		// The key signs requests, so it is not sent: an eavesdropper could otherwise forge them.
		s.form, host.Key = &hook{json: c.JSON, key: c.Host.Key}, outbound.Key{}
	default:
		panic("observatory: unknown format " + string(c.Format))
	}
	s.path = c.Format.path(host.URL)
	client, err := outbound.New(host)
	if err != nil {
		return nil, err
	}
	s.host = client
	return s, nil
}

// Close closes the connections that no delivery uses.
func (s *Sender) Close() { s.host.Close() }

// Deliver sends events in order. If it returns nil, each event was either accepted, or permanently rejected and then
// logged and counted. After an error the caller must deliver the same events again, so some may arrive twice.
func (s *Sender) Deliver(ctx context.Context, events []Event) error {
	b := &batch{Sender: s, cluster: s.Cluster()}
	send := b.send
	if s.config.Format == OTLP {
		send = b.export
	}
	if err := send(ctx, events); err != nil {
		return err
	}
	if b.refused > 0 {
		s.config.Logger.Warn("the observatory rejected events permanently: skipped", "count", b.refused, "first", b.first)
		if s.config.Refused != nil {
			s.config.Refused(b.refused)
		}
	}
	return nil
}

// batch tracks the receiver's responses during one delivery.
type batch struct {
	*Sender
	cluster string
	refused int
	first   error
	// done is the number of leading events that were accepted or dropped.
	done int
	// endpointWorks is set if a probe has shown that the URL and key are right, so a rejection is caused by an event.
	endpointWorks bool
}

// send sends events in order. It splits a request that is too large or is rejected into halves, until the offending
// events are isolated.
func (b *batch) send(ctx context.Context, events []Event) error {
	body, err := b.form.write(b.cluster, events)
	if err != nil {
		return fmt.Errorf("observatory: writing events: %w", err)
	}
	several := len(events) > 1
	if !several || len(body) <= maxRequestBytes {
		err := b.post(ctx, events, body)
		if !b.eventsAtFault(err) {
			return err
		}
		if !several {
			return b.pass(ctx, events[0], err)
		}
	}
	half := len(events) / 2
	if err := b.send(ctx, events[:half]); err != nil {
		return err
	}
	return b.send(ctx, events[half:])
}

// post makes one request.
func (b *batch) post(ctx context.Context, events []Event, body []byte) error {
	refused, why := 0, ""
	r := outbound.Request{
		Operation: "send_events", Method: http.MethodPost, Path: b.path, Header: b.form.head(body), IdempotencyKey: keyOf(events), Large: true,
		Read: func(reply io.Reader) error {
			text, err := io.ReadAll(reply)
			if err != nil {
				return err
			}
			refused, why, err = b.form.read(text)
			return err
		},
	}
	if len(body) > 0 {
		r.Body, r.Size = func() (io.Reader, error) { return bytes.NewReader(body), nil }, int64(len(body))
	}
	err := b.redact(b.host.Do(ctx, r))
	if b.config.Format == OTLP && nonRetryable(err) && statusOf(err)/100 == 5 {
		// The collector may have processed part of the request, so not even its halves are sent again.
		b.done += len(events)
		b.refuse(len(events), fmt.Errorf("events %s: %w", keyOf(events), err))
		return nil
	}
	if err != nil {
		return err
	}
	b.listens = true
	b.done += len(events)
	switch {
	case refused > 0:
		b.refuse(refused, fmt.Errorf("of %s: %q", keyOf(events), why))
	case why != "":
		b.config.Logger.Warn("the observatory accepted events with a warning", "events", keyOf(events), "text", why)
	}
	return nil
}

// minSecretBytes is the length below which a header value is not redacted: "1" would match unrelated text.
const minSecretBytes = 8

// redact removes the values of the configured headers from the response text in err.
func (b *batch) redact(err error) error {
	var s *outbound.StatusError
	if !errors.As(err, &s) {
		return err
	}
	clean := *s
	for name := range b.config.Header {
		for word := range strings.FieldsSeq(b.config.Header.Get(name)) { // the token of "Bearer token"
			if len(word) >= minSecretBytes {
				clean.Text = strings.ReplaceAll(clean.Text, word, "[redacted]")
			}
		}
	}
	if clean == *s {
		return err
	}
	return fmt.Errorf("observatory: %w", &clean)
}

// probe sends a request without events.
func (b *batch) probe(ctx context.Context) error {
	body, err := b.form.write(b.cluster, nil)
	if err != nil {
		return fmt.Errorf("observatory: writing an empty batch: %w", err)
	}
	return b.post(ctx, nil, body)
}

func (b *batch) refuse(events int, why error) {
	b.refused += events
	if b.first == nil && events > 0 {
		b.first = why
	}
}

// pass skips a rejected event, unless the receiver has accepted nothing yet and also rejects an empty batch. That
// indicates a wrong address, and skipping would lose every event until it is corrected.
func (b *batch) pass(ctx context.Context, e Event, refusal error) error {
	if !b.listens {
		switch err := b.probe(ctx); {
		case err != nil && !unwanted(err):
			return err
		case err != nil && statusOf(err) == statusOf(refusal):
			return fmt.Errorf("%w; an empty request is rejected too: check the URL and format", refusal)
		}
		b.listens = true
	}
	b.done++
	b.refuse(1, fmt.Errorf("event %s: %w", e.GetId(), refusal))
	return nil
}

// keyOf returns the idempotency key of a request, from the ids of its first and last event. Those determine the events
// in between.
func keyOf(events []Event) string {
	if len(events) == 0 {
		return ""
	}
	return events[0].GetId() + ".." + events[len(events)-1].GetId()
}

// unwanted reports whether the receiver rejected the content of a request. Any other failure is due to the address or
// the key, or is transient, and the events are retained until it ends. That includes 409: the first of two equal
// requests is still in flight.
func unwanted(err error) bool {
	switch statusOf(err) {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return true
	}
	return false
}

// statusOf returns the HTTP status in err, or 0 if it has none.
func statusOf(err error) int {
	var s *outbound.StatusError
	if !errors.As(err, &s) {
		return 0
	}
	return s.Status
}

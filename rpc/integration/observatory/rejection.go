package observatory

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// maxRejectedFor is how long events are retained for a collector that rejects every request. It gives an operator time
// to correct a key or URL. Undelivered events block archival, so the time is bounded.
const maxRejectedFor = 24 * time.Hour

// otlpRetryable reports whether OTLP/HTTP allows a client to retry a request that got this status.
// See https://opentelemetry.io/docs/specs/otlp/#retryable-response-codes.
func otlpRetryable(status int) bool {
	switch status {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return false
}

// nonRetryable reports whether err is a response that OTLP forbids retrying.
func nonRetryable(err error) bool { return statusOf(err) != 0 && !otlpRetryable(statusOf(err)) }

// A rejection is a run of non-retryable responses that may be caused by the configuration rather than by the events.
type rejection struct {
	// since is the time of the first response, zero if the last delivery succeeded.
	since time.Time
	// probe is set if an empty request shows whether the rejection has ended. That is so for 401 or 404, but not for
	// 400: a healthy collector may consider an empty request invalid.
	probe bool
}

func (r rejection) expired() bool { return !r.since.IsZero() && time.Since(r.since) >= maxRejectedFor }

// export sends events to an OTLP collector. After a status such as 401 or 404 it sends only empty requests, until the
// collector accepts one or maxRejectedFor has passed.
func (b *batch) export(ctx context.Context, events []Event) error {
	if b.rejection.probe && !b.rejection.expired() {
		b.listens = false
		if err := b.probe(ctx); err != nil && !unwanted(err) {
			return b.retained(err)
		}
		b.endpointWorks = b.listens // only a 2xx response proves it
	}
	err := b.send(ctx, events)
	switch {
	case err == nil:
		b.rejection = rejection{}
	case !nonRetryable(err):
	case b.rejection.expired():
		rest := events[b.done:]
		b.refuse(len(rest), fmt.Errorf("events %s: rejected for over %s: %w", keyOf(rest), maxRejectedFor, err))
		return nil
	default:
		if b.rejection.since.IsZero() {
			b.rejection.since = time.Now()
		}
		b.rejection.probe = !unwanted(err)
	}
	return b.retained(err)
}

// eventsAtFault reports whether err is caused by the content of the request, such as a 403 from a web application
// firewall that accepts an empty request. A 401 never is.
func (b *batch) eventsAtFault(err error) bool {
	if unwanted(err) {
		return true
	}
	return b.endpointWorks && nonRetryable(err) && statusOf(err) != http.StatusUnauthorized
}

// retained adds to a non-retryable error when the events will be dropped.
func (b *batch) retained(err error) error {
	if !nonRetryable(err) {
		return err
	}
	deadline := b.rejection.since.Add(maxRejectedFor).UTC().Format(time.RFC3339)
	return fmt.Errorf("%w; events are dropped from %s unless this is corrected", err, deadline)
}

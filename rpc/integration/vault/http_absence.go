package vault

// This file decides when a 404 means that an archive does not exist. A proxy without a backend also answers 404, and a
// caller that believed it would report data as erased while the vault still stores it.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

func hasStatus(err error, statuses ...int) bool {
	var s *outbound.StatusError
	return errors.As(err, &s) && slices.Contains(statuses, s.Status)
}

// claimsAbsence reports whether err is a 404 or 410, from the vault or an intermediary.
func claimsAbsence(err error) bool { return hasStatus(err, http.StatusNotFound, http.StatusGone) }

// lacksRoute reports whether err is what a vault answers on an optional route that it does not implement.
func lacksRoute(err error) bool {
	return hasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented)
}

// provesAbsence reports whether err is vault-server's own 404 for an unknown archive or policy, which every release words
// this way.
func provesAbsence(err error) bool {
	var s *outbound.StatusError
	return errors.As(err, &s) && s.Status == http.StatusNotFound &&
		(strings.HasPrefix(s.Text, `{"error":"there is no archive `) || strings.HasPrefix(s.Text, `{"error":"there is no policy `))
}

// provesCorruption reports whether err is vault-server's own response for an archive whose record is corrupt.
func provesCorruption(err error) bool {
	s, ok := errors.AsType[*outbound.StatusError](err)
	return ok && s.Status == http.StatusUnprocessableEntity && strings.HasPrefix(s.Text, `{"error":"corrupt record of archive `)
}

func notFound(err error) error { return fmt.Errorf("%w: %w", ErrNotFound, err) }

var errMaybeProxy = errors.New("this may be the response of a proxy, so check the vault URL and the route to it")

// unconfirmed is the error for a response that could not be attributed to the vault.
func unconfirmed(response, cause error) error {
	if errors.Is(cause, errMaybeProxy) {
		return fmt.Errorf("%w; %w", response, cause)
	}
	return fmt.Errorf("%w; %w: %w", response, errMaybeProxy, cause)
}

// confirmAbsent returns nil if the vault's list lacks the archive or, for a vault without a list, if the vault responds.
func (v *remote) confirmAbsent(ctx context.Context, id string) error {
	for listed, err := range v.List(ctx) {
		switch {
		case errors.Is(err, ErrUnsupported): // List has identified the vault
			return nil
		case err != nil:
			return err
		case listed == id:
			return errors.New("the vault lists the archive")
		}
	}
	return nil
}

// explainAbsence classifies the 404 or 410 of a request that deletes or changes an archive. The error is ErrNotFound only
// if the archive cannot be read either: a proxy may route some methods and not others.
func (v *remote) explainAbsence(ctx context.Context, id string, response error) error {
	if provesAbsence(response) {
		return notFound(response)
	}
	_, err := v.Stat(ctx, id)
	switch {
	case err == nil:
		return unconfirmed(response, errors.New("the archive still exists"))
	case errors.Is(err, ErrNotFound):
		return notFound(response)
	}
	return fmt.Errorf("%w; %w", response, err)
}

// identify returns nil if a vault responds at the URL now: it serves an archive that it served before, or it handles an
// empty batch. Both use routes that every vault has. GET /health would prove nothing, since proxies answer it themselves.
func (v *remote) identify(ctx context.Context) error {
	for _, id := range v.recent.newestFirst() {
		err := v.get(ctx, "identify", id, func(archive.Manifest, io.Reader) error { return nil })
		if err == nil {
			return nil
		}
		if !claimsAbsence(err) {
			break
		}
	}
	var reply json.RawMessage
	empty := []struct{}{}
	request := outbound.Request{Operation: "identify", Method: http.MethodPost, Path: routeBatch, IdempotencyKey: keyOf(empty)}
	err := v.small(ctx, request, empty, &reply)
	var s *outbound.StatusError
	if errors.As(err, &s) && hasStatus(err, http.StatusBadRequest, http.StatusUnprocessableEntity) && strings.HasPrefix(s.Text, "{") {
		return nil // the vault validated the batch and requires at least one archive
	}
	if err == nil && !isBatchReply(reply) {
		err = errors.New("the response to an empty batch is not that of a vault")
	}
	if err != nil {
		return fmt.Errorf("no vault identified itself: %w", err)
	}
	return nil
}

// isBatchReply reports whether text has one of the two forms of a [batchReply].
func isBatchReply(text json.RawMessage) bool {
	if len(text) > 0 && text[0] == '[' {
		return true
	}
	var members map[string]json.RawMessage
	return json.Unmarshal(text, &members) == nil && members["archived"] != nil
}

// maxRecentIDs bounds the archives that identify requests.
const maxRecentIDs = 4

// recentIDs holds the ids of the archives that the vault served most recently.
type recentIDs struct {
	mu  sync.Mutex
	ids []string
}

func (r *recentIDs) add(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ids = slices.Insert(slices.DeleteFunc(r.ids, func(old string) bool { return old == id }), 0, id)
	r.ids = r.ids[:min(len(r.ids), maxRecentIDs)]
}

func (r *recentIDs) newestFirst() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.ids)
}

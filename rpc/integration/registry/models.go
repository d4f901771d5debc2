package registry

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// Limits of the model cache.
const (
	maxModels       = 1024
	maxModelIDBytes = 256
	// A model is fetched again after freshFor, and evicted after keptFor.
	freshFor = 5 * time.Minute
	keptFor  = 24 * time.Hour
	// staleAfter is how long to wait for a refresh before using the cached entry.
	staleAfter = 5 * time.Second
)

// ErrNoModel is returned for a model that the registry does not know.
var ErrNoModel = errors.New("no such model")

// KnownModel is a model with the state of its cache entry.
type KnownModel struct {
	Model
	// Asked is when it was fetched from the registry.
	Asked time.Time
	// Stale means that the registry is unavailable, and this is its last response.
	Stale bool
}

// models caches the most recently fetched models, by id.
type models map[string]KnownModel

// put caches a model, and evicts the oldest one if the cache is full.
func (m models) put(k KnownModel, id string) {
	if _, there := m[id]; !there && len(m) >= maxModels {
		oldest := ""
		for other, known := range m {
			if oldest == "" || known.Asked.Before(m[oldest].Asked) {
				oldest = other
			}
		}
		delete(m, oldest)
	}
	m[id] = k
}

// Model returns a model from the cache if it was fetched in the last few minutes, and otherwise from the registry. If
// that fails, it returns an entry up to a day old, marked as stale.
func (c *Client) Model(ctx context.Context, id string) (KnownModel, error) {
	return c.model(ctx, id, false)
}

// model is Model. If the registry has just accepted a request, a 404 needs no confirmation.
func (c *Client) model(ctx context.Context, id string, justAccepted bool) (KnownModel, error) {
	isDotSegment := id == "." || id == ".." // it would address another route
	if id == "" || isDotSegment || len(id) > maxModelIDBytes {
		return KnownModel{}, fmt.Errorf("model %.32q: %w", id, ErrNoModel)
	}
	known, there := c.remembered(id)
	if there && time.Since(known.Asked) < freshFor {
		return known, nil
	}
	var said Model
	r := outbound.Request{Operation: "get_model", Method: http.MethodGet, Path: "/api/v1/models/" + url.PathEscape(id)}
	asking, done := ctx, context.CancelFunc(func() {})
	if there { // with a cached entry, do not wait long for a hung registry
		asking, done = context.WithTimeout(ctx, staleAfter)
	}
	err := c.host.JSON(asking, r, nil, &said)
	if !justAccepted {
		err = c.confirmNotFound(asking, err)
	}
	done()
	var status *outbound.StatusError
	switch {
	case err == nil:
		known = KnownModel{Model: said, Asked: time.Now()}
		c.remember(id, known)
		return known, nil
	case errors.As(err, &status) && status.Status == http.StatusNotFound:
		c.forget(id)
		return KnownModel{}, fmt.Errorf("model %q: %w", id, ErrNoModel)
	case there && ctx.Err() == nil:
		known.Stale = true
		return known, nil
	}
	return KnownModel{}, err
}

func (c *Client) remembered(id string) (KnownModel, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	known, there := c.models[id]
	return known, there && time.Since(known.Asked) < keptFor
}

func (c *Client) remember(id string, known KnownModel) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.models == nil {
		c.models = models{}
	}
	c.models.put(known, id)
}

func (c *Client) forget(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.models, id)
}

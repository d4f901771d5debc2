// Package embedding fetches embeddings for nodes from an OpenAI-compatible endpoint or a local model, and finds the nodes
// nearest to a query. See DESIGN.md.
package embedding

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// Limits of the endpoint's calls.
const (
	// maxBatchSize and maxDimensions keep a command within 2 MiB.
	maxBatchSize  = 256
	maxDimensions = 8192
	// maxReplyBytes allows 32 bytes of JSON for each number.
	maxReplyBytes = maxBatchSize * maxDimensions * 32
	batchTimeout  = 2 * time.Minute
	queryTimeout  = 3 * time.Second
	maxQueries    = 64
)

// Config describes an endpoint, or the local model.
type Config struct {
	// URL is the base of the API, such as https://api.openai.com/v1, with or without /embeddings.
	URL   string
	Key   outbound.Key
	Model string
	// LocalDir is the directory of the local model, which is used if URL is empty. Files that it lacks are
	// downloaded from LocalHub, by default https://huggingface.co.
	LocalDir, LocalHub string
	// LocalModel is "english", which is the default, or "multilingual".
	LocalModel string
	// AssumeIdle makes the local model embed prompts on a busy machine too. It is for tests.
	AssumeIdle bool
	// BatchSize is the most texts in one request.
	BatchSize int
	// MinSimilarity is the lowest cosine at which a node is a hit without any word of the query.
	MinSimilarity float64
	// MinRecallSimilarity, unless it is 0, replaces MinSimilarity for the memories of a recall.
	MinRecallSimilarity float64
	// CalibrateRecall makes a recall adapt to the model, in place of MinRecallSimilarity.
	CalibrateRecall bool
}

// IsOn reports whether there is an endpoint or a local model.
func (c Config) IsOn() bool { return c.URL != "" || c.IsLocal() }

// IsLocal reports whether the local model is used.
func (c Config) IsLocal() bool { return c.URL == "" && c.LocalDir != "" }

// Validate reports what is wrong with the settings of an endpoint.
func (c Config) Validate() error {
	_, err := NewClient(c)
	return err
}

// A Client calls one endpoint, or the local model.
type Client struct {
	Config
	// model identifies Config.Model in stored vectors.
	model uint64
	path  string
	// Queries have a client of their own, so that they neither wait behind batches nor are retried.
	batches, queries *outbound.Client
	calibration      atomic.Pointer[calibration]
	// local is nil if there is an endpoint. Otherwise batches and queries are nil.
	local *localModel
}

// NewClient returns a client. It sends no request.
func NewClient(c Config) (*Client, error) {
	switch {
	case c.Model == "" && !c.IsLocal():
		return nil, errors.New("embedding model is empty")
	case c.LocalSpec() == nil:
		return nil, fmt.Errorf("local embedding model is %q, must be english or multilingual", c.LocalModel)
	case c.BatchSize < 1 || c.BatchSize > maxBatchSize:
		return nil, fmt.Errorf("embedding batch size is %d, must be 1 to %d", c.BatchSize, maxBatchSize)
	case !(c.MinSimilarity >= 0 && c.MinSimilarity <= 1):
		return nil, fmt.Errorf("embedding min similarity is %v, must be 0 to 1", c.MinSimilarity)
	case !(c.MinRecallSimilarity >= 0 && c.MinRecallSimilarity <= 1):
		return nil, fmt.Errorf("embedding min similarity of recall is %v, must be 0 to 1", c.MinRecallSimilarity)
	}
	if c.IsLocal() {
		return &Client{Config: c, model: graph.EmbeddingDigest(localModelPrefix + c.LocalSpec().Name), local: newLocalModel(c)}, nil
	}
	client := &Client{Config: c, model: graph.EmbeddingDigest(c.Model)}
	host := outbound.Config{
		Name: "embedding endpoint", URL: c.URL, Key: c.Key, PrivateNetworks: true,
		Timeout: batchTimeout, Retries: -1, MaxReplyBytes: maxReplyBytes,
		Retryable: func(status int) bool { return status != http.StatusInternalServerError },
	}
	host, client.path = host.ForModel("/embeddings")
	var err error
	if client.batches, err = outbound.New(host); err != nil {
		return nil, fmt.Errorf("embedding URL: %w", err)
	}
	host.Timeout = queryTimeout
	host.MaxCalls = maxQueries
	host.MaxReplyBytes = maxReplyBytes / maxBatchSize * referenceBatch
	client.queries, err = outbound.New(host)
	return client, err
}

// Close closes idle connections.
func (c *Client) Close() {
	if c.local == nil {
		c.batches.Close()
		c.queries.Close()
	}
}

var errBadReply = errors.New("embedding endpoint: invalid reply")

// embed returns the vectors of some texts, in their order.
func (c *Client) embed(ctx context.Context, via *outbound.Client, texts ...string) ([][]byte, error) {
	if c.local != nil {
		return c.local.embed(ctx, texts)
	}
	var reply struct {
		Data []struct {
			Index     *int      `json:"index"`
			Embedding []float64 `json:"embedding"`
		} `json:"data"`
	}
	// The request has no encoding_format: "float" is the default, and Voyage AI refuses that value.
	request := map[string]any{"model": c.Model, "input": texts}
	if err := via.JSON(ctx, outbound.Request{Operation: "embed", Method: http.MethodPost, Path: c.path}, request, &reply); err != nil {
		// A refusal may quote the request, and errors are logged.
		if status, ok := errors.AsType[*outbound.StatusError](err); ok && (len(texts) > 1 || texts[0] != probeText) {
			return nil, fmt.Errorf("embedding endpoint: %w", &outbound.StatusError{Status: status.Status, Text: status.Code, Code: status.Code})
		}
		return nil, err
	}
	if len(reply.Data) != len(texts) {
		return nil, fmt.Errorf("%w: %s for %s", errBadReply, plural.Count(len(reply.Data), "vector"),
			plural.Count(len(texts), "text"))
	}
	vectors := make([][]byte, len(texts))
	for i, d := range reply.Data {
		if d.Index != nil {
			i = *d.Index
		}
		if i < 0 || i >= len(texts) || vectors[i] != nil {
			return nil, fmt.Errorf("%w: index %d is repeated or out of range", errBadReply, i)
		}
		vectors[i] = quantize(d.Embedding)
		if vectors[i] == nil {
			return nil, fmt.Errorf("%w: a vector is zero, or does not have 1 to %d dimensions", errBadReply, maxDimensions)
		}
	}
	return vectors, nil
}

// quantize scales a vector so that its largest component is ±127. The cosine does not depend on the scale, so that is not
// kept. It returns nil for a vector that is zero or too long.
func quantize(v []float64) []byte {
	largest := 0.0
	for _, x := range v {
		largest = max(largest, math.Abs(x))
	}
	if largest == 0 || len(v) > maxDimensions {
		return nil
	}
	values := make([]byte, len(v))
	for i, x := range v {
		values[i] = byte(int8(math.Round(x / largest * 127)))
	}
	return values
}

// mayBeCausedByText reports whether other texts might succeed. Some servers answer 500 to a text that is too long.
func mayBeCausedByText(err error) bool {
	if outbound.Refused(err) || errors.Is(err, errBadReply) {
		return true
	}
	var status *outbound.StatusError
	return errors.As(err, &status) && status.Status == http.StatusInternalServerError
}

const (
	// probeText is a text that every working endpoint accepts.
	probeText = "hello"
	// minRetryBytes is the length down to which a refused text is halved, in case it was too long for the model.
	minRetryBytes = 250
)

// embedBatch is embed for the job. It isolates the texts that the endpoint refuses, whose vectors are nil. An error means
// that the endpoint accepts no text.
func (c *Client) embedBatch(ctx context.Context, texts []string) ([][]byte, error) {
	if c.local != nil { // it refuses no text
		return c.local.embed(ctx, texts)
	}
	vectors, err := c.embed(ctx, c.batches, texts...)
	if !mayBeCausedByText(err) {
		return vectors, err
	}
	// An unknown model is refused with the same statuses as a text.
	if _, err := c.embed(ctx, c.batches, probeText); err != nil {
		return nil, err
	}
	if text := texts[0]; len(texts) == 1 {
		if len(text) > minRetryBytes {
			return c.embedBatch(ctx, []string{strings.ToValidUTF8(text[:len(text)/2], "")})
		}
		// The first failure may have been the end of an outage.
		vectors, err = c.embed(ctx, c.batches, text)
		if mayBeCausedByText(err) {
			return [][]byte{nil}, nil
		}
		return vectors, err
	}
	first, err := c.embedBatch(ctx, texts[:len(texts)/2])
	if err != nil {
		return nil, err
	}
	second, err := c.embedBatch(ctx, texts[len(texts)/2:])
	return append(first, second...), err
}

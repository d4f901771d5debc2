package config

import (
	"errors"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// embeddingKeyVariable is the environment variable that holds the embedding endpoint's API key.
const embeddingKeyVariable = "EMBEDDING_API_KEY"

// Embedding holds the settings of the endpoint that computes vectors for search.
type Embedding struct {
	endpoint            rpc.EmbeddingConfig
	keyFile, keyFromEnv string
}

func (c *Embedding) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.endpoint.URL, "embedding-url", "", "OpenAI-compatible API that receives stored text and queries, so that search also "+
		"ranks by meaning, such as https://api.openai.com/v1; empty searches by words only (EMBEDDING_URL)")
	f.StringVar(&c.endpoint.Model, "embedding-model", "text-embedding-3-small",
		"embedding model; a change embeds all text again (EMBEDDING_MODEL)")
	f.StringVar(&c.keyFile, "embedding-api-key-file", "", "file with the embedding endpoint's API key (or set the key in "+embeddingKeyVariable+")")
	f.IntVar(&c.endpoint.BatchSize, "embedding-batch-size", 32, "most texts in one embedding request, 1 to 256 (EMBEDDING_BATCH_SIZE)")
	c.endpoint.MinSimilarity = 0.4
	c.endpoint.MinRecallSimilarity = 0.3
	c.endpoint.CalibrateRecall = true
	f.Var(similarityFlag{&c.endpoint}, "embedding-min-similarity", "cosine similarity from which a node is a hit without a word "+
		"of the query, 0 to 1; unless it is set, recall adapts to the model (EMBEDDING_MIN_SIMILARITY)")
	_ = cmd.MarkFlagFilename("embedding-api-key-file")
}

// similarityFlag sets both floors, and turns calibration off.
type similarityFlag struct{ endpoint *rpc.EmbeddingConfig }

func (similarityFlag) Type() string { return "float64" }
func (f similarityFlag) String() string {
	return strconv.FormatFloat(f.endpoint.MinSimilarity, 'g', -1, 64)
}

func (f similarityFlag) Set(text string) error {
	floor, err := strconv.ParseFloat(text, 64)
	f.endpoint.MinSimilarity = floor
	f.endpoint.MinRecallSimilarity = floor
	f.endpoint.CalibrateRecall = false
	return err
}

// Endpoint returns the settings with the key. The URL is empty if no endpoint is configured.
func (c *Embedding) Endpoint() (rpc.EmbeddingConfig, error) {
	endpoint := c.endpoint
	if endpoint.URL == "" { // other programs read EMBEDDING_API_KEY too, so it alone is no error
		if c.keyFile != "" {
			return endpoint, errors.New("--embedding-api-key-file is set without an endpoint: set --embedding-url")
		}
		return endpoint, nil
	}
	key, err := readAPIKey("embedding", "embedding-api-key-file", c.keyFile, c.keyFromEnv)
	if err != nil {
		return endpoint, err
	}
	endpoint.Key = key
	return endpoint, endpoint.Validate()
}

func (c *Embedding) validate() error {
	_, err := c.Endpoint()
	return err
}

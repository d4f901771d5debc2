package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// embeddingKeyVariable is the environment variable that holds the embedding endpoint's API key.
const embeddingKeyVariable = "EMBEDDING_API_KEY"

// hubVariable is the environment variable with which Hugging Face's own clients select a mirror.
const hubVariable = "HF_ENDPOINT"

// assumeIdleVariable lets tests and benchmarks have their prompts embedded on a busy machine. It is no setting.
const assumeIdleVariable = "MEMORY_GRAPH_TEST_ASSUME_IDLE"

// Embedding holds the settings of the endpoint or the local model that computes vectors.
type Embedding struct {
	endpoint            rpc.EmbeddingConfig
	keyFile, keyFromEnv string
	local               bool
	localDir            string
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
	f.BoolVar(&c.local, "local-embeddings", false, "rank memories by meaning with a model in this process, "+
		"unless --embedding-url is set; downloads it once, from Hugging Face or "+hubVariable+" (LOCAL_EMBEDDINGS)")
	f.StringVar(&c.endpoint.LocalModel, "local-embeddings-model", "english", "model of --local-embeddings: english (91 MB) or "+
		"multilingual (480 MB, 50 languages); a change embeds all text again (LOCAL_EMBEDDINGS_MODEL)")
	f.StringVar(&c.localDir, "local-embeddings-dir", "", "directory with the local model's files; by default "+
		"one below memory-graph in the user's cache directory (LOCAL_EMBEDDINGS_DIR)")
	setting.SetChoices(cmd, "local-embeddings-model", "english", "multilingual")
	_ = cmd.MarkFlagDirname("local-embeddings-dir")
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
	if err := CheckLocalModel(endpoint.LocalModel); err != nil {
		return endpoint, err
	}
	if endpoint.URL == "" { // other programs read EMBEDDING_API_KEY too, so it alone is no error
		if c.keyFile != "" {
			return endpoint, errors.New("--embedding-api-key-file is set without an endpoint: set --embedding-url")
		}
		return c.withLocalModel(endpoint)
	}
	key, err := readAPIKey("embedding", "embedding-api-key-file", c.keyFile, c.keyFromEnv)
	if err != nil {
		return endpoint, err
	}
	endpoint.Key = key
	return endpoint, endpoint.Validate()
}

// CheckLocalModel validates a value of --local-embeddings-model.
func CheckLocalModel(choice string) error {
	if (rpc.EmbeddingConfig{LocalModel: choice}).LocalSpec() == nil {
		return fmt.Errorf("--local-embeddings-model is %q: use english or multilingual", choice)
	}
	return nil
}

// warnings reports a choice of the model that has no effect, unless --local-embeddings was turned off on purpose.
func (c *Embedding) warnings(from Origins) []string {
	if from["local-embeddings-model"] == "" || from["local-embeddings"] != "" {
		return nil
	}
	return []string{"--local-embeddings-model has no effect without --local-embeddings"}
}

// isLocal reports whether the node runs the local model.
func (c *Embedding) isLocal() bool { return c.local && c.endpoint.URL == "" }

// withLocalModel adds the directory of the local model, if the node runs it.
func (c *Embedding) withLocalModel(settings rpc.EmbeddingConfig) (rpc.EmbeddingConfig, error) {
	if !c.isLocal() {
		return settings, nil
	}
	settings.LocalDir = c.localDir
	if settings.LocalDir == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return settings, fmt.Errorf("--local-embeddings has no cache directory (%w): set --local-embeddings-dir", err)
		}
		settings.LocalDir = filepath.Join(cache, "memory-graph", settings.LocalSpec().Name)
	}
	return settings, settings.Validate()
}

func (c *Embedding) validate() error {
	_, err := c.Endpoint()
	return err
}

package config

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// extractionKeyVariable is the environment variable that holds the extraction endpoint's API key.
const extractionKeyVariable = "EXTRACTION_API_KEY"

// Extraction holds the settings of the model that extracts memories from conversations.
type Extraction struct {
	endpoint            rpc.ExtractionConfig
	keyFile, keyFromEnv string
}

func (c *Extraction) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.endpoint.URL, "extraction-url", "", "OpenAI-compatible API that receives users' messages and extracts memories "+
		"from them, such as https://api.openai.com/v1; empty disables extraction (EXTRACTION_URL)")
	f.StringVar(&c.endpoint.Model, "extraction-model", "", "chat model that extracts memories; required with the URL (EXTRACTION_MODEL)")
	f.StringVar(&c.keyFile, "extraction-api-key-file", "", "file with the extraction endpoint's API key (or set the key in "+extractionKeyVariable+")")
	f.StringSliceVar(&c.endpoint.Rules, "extraction-rules", nil, "sessions that the leader extracts from, each rule as "+
		"[TENANT:]NAMESPACE[?KEY=VALUE&instructions:PROMPT], such as users/{user_id}; without a rule, only on request (EXTRACTION_RULES)")
	f.DurationVar(&c.endpoint.Idle, "extraction-idle", rpc.DefaultExtractionIdle,
		"time without a write after which the leader extracts from a session (EXTRACTION_IDLE)")
	f.DurationVar(&c.endpoint.Timeout, "extraction-timeout", rpc.DefaultExtractionTimeout, "time limit of one model call (EXTRACTION_TIMEOUT)")
	f.Int64Var(&c.endpoint.DailyTokens, "extraction-daily-tokens", rpc.DefaultExtractionDailyTokens,
		"tokens that extraction may use for each tenant in a UTC day (EXTRACTION_DAILY_TOKENS)")
	f.BoolVar(&c.endpoint.Forget, "extraction-forget", true,
		"let users ask in a message that their memories be no longer recalled; this erases nothing (EXTRACTION_FORGET)")
	_ = cmd.MarkFlagFilename("extraction-api-key-file")
}

// Endpoint returns the settings with the key. The URL is empty if no endpoint is configured.
func (c *Extraction) Endpoint() (endpoint rpc.ExtractionConfig, err error) {
	endpoint = c.endpoint
	if endpoint.URL == "" {
		if c.keyFile != "" || len(endpoint.Rules) > 0 {
			err = errors.New("--extraction-rules or --extraction-api-key-file is set without an endpoint: set --extraction-url")
		}
		return endpoint, err
	}
	endpoint.Key, err = readAPIKey("extraction", "extraction-api-key-file", c.keyFile, c.keyFromEnv)
	return endpoint, errors.Join(err, endpoint.Validate())
}

func (c *Extraction) validate() error {
	_, err := c.Endpoint()
	return err
}

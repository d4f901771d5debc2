package config

import (
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

const (
	// evaluationKeyVariable is the environment variable that holds the evaluation endpoint's API key.
	evaluationKeyVariable        = "EVALUATION_API_KEY"
	defaultEvaluationTimeout     = 2 * time.Minute
	defaultEvaluationDailyTokens = 1_000_000
)

// Evaluation holds the settings of the endpoint that score rules and the console call.
type Evaluation struct {
	endpoint            rpc.EvaluationConfig
	models              []string
	keyFile, keyFromEnv string
}

func (c *Evaluation) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.endpoint.URL, "evaluation-url", "", "OpenAI-compatible API that receives recorded text from score rules and "+
		"the console, such as https://api.openai.com/v1; empty disables these calls (EVALUATION_URL)")
	f.StringSliceVar(&c.models, "evaluation-models", nil, "models that score rules and the console may call; required with the URL (EVALUATION_MODELS)")
	f.StringVar(&c.keyFile, "evaluation-api-key-file", "", "file with the evaluation endpoint's API key (or set the key in "+evaluationKeyVariable+")")
	f.DurationVar(&c.endpoint.Timeout, "evaluation-timeout", defaultEvaluationTimeout, "time limit of one model call (EVALUATION_TIMEOUT)")
	f.Int64Var(&c.endpoint.DailyTokens, "evaluation-daily-tokens", defaultEvaluationDailyTokens,
		"tokens that evaluation may use for each tenant in a UTC day (EVALUATION_DAILY_TOKENS)")
	_ = cmd.MarkFlagFilename("evaluation-api-key-file") // the flag exists
}

// Endpoint returns the settings with the key. The URL is empty if no endpoint is configured.
func (c *Evaluation) Endpoint() (endpoint rpc.EvaluationConfig, err error) {
	endpoint = c.endpoint
	if endpoint.URL == "" {
		if c.keyFile != "" {
			err = errors.New("--evaluation-api-key-file is set without an endpoint: set --evaluation-url")
		}
		return endpoint, err
	}
	for _, model := range c.models {
		endpoint.Models = append(endpoint.Models, strings.TrimSpace(model))
	}
	endpoint.Key, err = readAPIKey("evaluation", "evaluation-api-key-file", c.keyFile, c.keyFromEnv)
	return endpoint, errors.Join(err, endpoint.Validate())
}

func (c *Evaluation) validate() error {
	_, err := c.Endpoint()
	return err
}

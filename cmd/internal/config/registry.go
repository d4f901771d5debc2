package config

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry"
)

// RegistryKeyVariable is the environment variable that holds the model registry's API key.
const RegistryKeyVariable = "REGISTRY_API_KEY"

// Registry holds the settings of the model registry, to which the leader reports sessions and token usage.
type Registry struct {
	url, keyFile string
	// keyFromEnv is the value of REGISTRY_API_KEY.
	keyFromEnv string
}

func (c *Registry) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.url, "registry-url", "",
		"model registry that receives sessions and token usage, such as https://registry.example.org; "+
			"empty disables reporting (REGISTRY_URL)")
	f.StringVar(&c.keyFile, "registry-api-key-file", "",
		"file with the registry's API key (or set the key in "+RegistryKeyVariable+")")
	_ = cmd.MarkFlagFilename("registry-api-key-file")
}

// NewClient returns a client of the registry, or nil if none is configured. It sends no request. The client reports
// each attempt to onAttempt.
func (c *Registry) NewClient(onAttempt func(outbound.Attempt)) (*registry.Client, error) {
	key, err := readAPIKey("registry", "registry-api-key-file", c.keyFile, c.keyFromEnv)
	if err != nil {
		return nil, err
	}
	if c.url == "" {
		if !key.IsZero() {
			return nil, errors.New("a registry API key is set without a model registry: set --registry-url")
		}
		return nil, nil
	}
	client, err := registry.NewClient(outbound.Config{URL: c.url, Key: key, OnAttempt: onAttempt})
	if err != nil {
		return nil, fmt.Errorf("--registry-url: %w", err)
	}
	return client, nil
}

func (c *Registry) validate() error {
	_, err := c.NewClient(nil)
	return err
}

package config

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry"
)

// RegistryKeyVariable holds the key for the registry itself.
const RegistryKeyVariable = "REGISTRY_API_KEY"

// Registry says which model registry the leader tells of sessions and tokens.
type Registry struct {
	url, keyFile string
	// keyFromEnv is that of the variable.
	keyFromEnv string
}

func (c *Registry) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.url, "registry-url", "", "model registry that is told of sessions and tokens, as https://registry.example.org; none if empty (REGISTRY_URL)")
	f.StringVar(&c.keyFile, "registry-api-key-file", "", "file with the key for the registry ("+RegistryKeyVariable+" holds the key itself)")
	_ = cmd.MarkFlagFilename("registry-api-key-file")
}

// NewClient makes the client of the registry, nil for none. It calls nobody yet. Calls are told to attempted.
func (c *Registry) NewClient(attempted func(outbound.Attempt)) (*registry.Client, error) {
	text, err := readKey("registry-api-key-file", c.keyFile, c.keyFromEnv)
	if err != nil {
		return nil, err
	}
	key, err := outbound.NewKey(text)
	if err != nil {
		return nil, fmt.Errorf("key for the registry: %w", err)
	}
	if c.url == "" {
		if !key.IsZero() {
			return nil, errors.New("there is a key for a model registry, and no registry: name one with --registry-url")
		}
		return nil, nil
	}
	client, err := registry.NewClient(outbound.Config{URL: c.url, Key: key, OnAttempt: attempted})
	if err != nil {
		return nil, fmt.Errorf("--registry-url: %w", err)
	}
	return client, nil
}

func (c *Registry) validate() error {
	_, err := c.NewClient(nil)
	return err
}

package config

import (
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// ParseSecrets parses one cluster secret per line; the first is the active one. Its errors never contain a secret.
func ParseSecrets(raw string) ([]secret.Secret, error) {
	text, err := textfile.Decode([]byte(raw))
	if err != nil {
		return nil, fmt.Errorf("%w; replace a binary secret on all nodes with one from `memory-graph cluster secret`", err)
	}
	all, err := secret.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%w; create one with `memory-graph cluster secret`", err)
	}
	return all, nil
}

// ReadSecrets reads a file of cluster secrets.
func ReadSecrets(path string) ([]secret.Secret, error) {
	text, err := setting.ReadBounded(path, setting.MaxSecretsBytes)
	if err != nil {
		return nil, fmt.Errorf("cluster secrets: %w", err)
	}
	s, err := ParseSecrets(text)
	if err != nil {
		return nil, fmt.Errorf("cluster secrets: %s: %w", path, err)
	}
	return s, nil
}

// readKey returns the content of file or, if no file is named, fromEnv. flag names the file in errors.
func readKey(flag, file, fromEnv string) (string, error) {
	if file == "" {
		return textfile.TrimBOM(fromEnv), nil
	}
	text, err := setting.ReadText(file, setting.MaxSecretsBytes)
	if err != nil {
		return "", fmt.Errorf("--%s: %w", flag, err)
	}
	return text, nil
}

// readAPIKey is readKey for the API key of an outside service, which errors call what.
func readAPIKey(what, flag, file, fromEnv string) (outbound.Key, error) {
	text, err := readKey(flag, file, fromEnv)
	if err != nil {
		return outbound.Key{}, err
	}
	key, err := outbound.NewKey(text)
	if err != nil {
		return key, fmt.Errorf("%s API key: %w", what, err)
	}
	return key, nil
}

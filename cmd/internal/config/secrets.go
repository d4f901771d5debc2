package config

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// ClusterSecrets are the contents of a file or variable of cluster secrets.
type ClusterSecrets struct {
	// Accepted starts with the configured secrets, of which the first signs. Then, up to [secret.MaxSecrets], comes each
	// of them with a byte order mark added or removed, so that a node whose file has one and a node whose file has none
	// accept each other.
	Accepted []secret.Secret
	// Configured is the number of secrets in the text.
	Configured int
	// RawUTF16 means that the text looks like UTF-16, but its bytes are used unconverted.
	RawUTF16 bool
}

// ParseSecrets parses one cluster secret per line; the first is the active one. Its errors never contain a secret.
//
// A secret is arbitrary bytes, and nodes of earlier releases include a byte order mark in it. To interoperate with them,
// text is decoded only if it is invalid as it is.
func ParseSecrets(text string) (ClusterSecrets, error) {
	raw := []byte(text)
	all, err := secret.Parse(raw)
	if err != nil {
		if raw, err = textfile.Decode(raw); err != nil {
			return ClusterSecrets{}, err
		}
		if all, err = secret.Parse(raw); err != nil {
			return ClusterSecrets{}, fmt.Errorf("%w; create one with `memory-graph cluster secret`", err)
		}
	}
	s := ClusterSecrets{Accepted: all, Configured: len(all), RawUTF16: textfile.IsUTF16(raw)}
	for line := range bytes.Lines(raw) {
		other, hadBOM := bytes.CutPrefix(bytes.TrimSpace(line), []byte(textfile.BOM))
		other = bytes.TrimSpace(other)
		if !hadBOM {
			other = append([]byte(textfile.BOM), other...)
		}
		alias, err := secret.New(other)
		if err == nil && len(s.Accepted) < secret.MaxSecrets && !slices.ContainsFunc(s.Accepted, alias.Equal) {
			s.Accepted = append(s.Accepted, alias)
		}
	}
	return s, nil
}

// ReadSecrets reads a file of cluster secrets.
func ReadSecrets(path string) (ClusterSecrets, error) {
	text, err := setting.ReadBounded(path, setting.MaxSecretsBytes)
	if err != nil {
		return ClusterSecrets{}, fmt.Errorf("cluster secrets: %w", err)
	}
	s, err := ParseSecrets(text)
	if err != nil {
		return s, fmt.Errorf("cluster secrets: %s: %w", path, err)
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

package config

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
)

// newSecretBytes is the number of random bytes in a new secret.
const newSecretBytes = 48

// maxSecretsBytes bounds the size of a file of secrets or keys.
const maxSecretsBytes = 1 << 20

// ParseSecrets parses one cluster secret per line; the first is the active one. Its errors never contain a secret.
func ParseSecrets(text string) ([]secret.Secret, error) {
	all, err := secret.Parse([]byte(text))
	if err != nil {
		return nil, fmt.Errorf("%w; create one with `memory-graph cluster secret`", err)
	}
	return all, nil
}

// ReadSecrets reads a file of cluster secrets.
func ReadSecrets(path string) ([]secret.Secret, error) {
	text, err := readBounded(path, maxSecretsBytes)
	if err != nil {
		return nil, fmt.Errorf("cluster secrets: %w", err)
	}
	all, err := ParseSecrets(text)
	if err != nil {
		return nil, fmt.Errorf("cluster secrets: %s: %w", path, err)
	}
	return all, nil
}

// NewSecret returns a random cluster secret as one line of text.
func NewSecret() (string, error) {
	var b [newSecretBytes]byte
	if _, err := rand.Read(b[:]); err != nil {
		return "", fmt.Errorf("generate a secret: %w", err)
	}
	return base64.RawURLEncoding.EncodeToString(b[:]), nil
}

// readKey returns the content of file or, if no file is named, fromEnv. flag names the file in errors.
func readKey(flag, file, fromEnv string) (string, error) {
	if file == "" {
		return fromEnv, nil
	}
	text, err := readBounded(file, maxSecretsBytes)
	if err != nil {
		return "", fmt.Errorf("--%s: %w", flag, err)
	}
	return text, nil
}

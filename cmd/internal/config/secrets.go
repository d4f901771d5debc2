package config

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
)

// newSecretBytes is what a new secret is made of.
const newSecretBytes = 48

// maxSecretsBytes bounds a file of secrets.
const maxSecretsBytes = 1 << 20

// ParseSecrets reads one secret a line, the first being the one to use. Its errors never tell a secret.
func ParseSecrets(text string) ([]secret.Secret, error) {
	all, err := secret.Parse([]byte(text))
	if err != nil {
		return nil, fmt.Errorf("%w; make one with `memory-graph cluster secret`", err)
	}
	return all, nil
}

// ReadSecrets reads a file of secrets.
func ReadSecrets(path string) ([]secret.Secret, error) {
	text, err := readBounded(path, maxSecretsBytes)
	if err != nil {
		return nil, fmt.Errorf("secrets of the cluster: %w", err)
	}
	all, err := ParseSecrets(text)
	if err != nil {
		return nil, fmt.Errorf("secrets of the cluster: %s: %w", path, err)
	}
	return all, nil
}

// NewSecret makes a secret of a line.
func NewSecret() (string, error) {
	var b [newSecretBytes]byte
	if _, err := rand.Read(b[:]); err != nil {
		return "", fmt.Errorf("make a secret: %w", err)
	}
	return base64.RawURLEncoding.EncodeToString(b[:]), nil
}

// secret is what a file or, without one, a variable holds.
func readKey(flag, file, variable string) (string, error) {
	if file == "" {
		return variable, nil
	}
	text, err := readBounded(file, maxSecretsBytes)
	if err != nil {
		return "", fmt.Errorf("--%s: %w", flag, err)
	}
	return text, nil
}

package config

// This file keeps an API that listens beyond loopback from being open by default.

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
)

// OperatorKeyFile returns the path of the key that a server generates in its data directory.
func OperatorKeyFile(dataDir string) string { return filepath.Join(dataDir, "operator.key") }

// IsLoopbackHost reports whether only this machine can reach a host. Any name but localhost may resolve to more.
func IsLoopbackHost(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// isExposed reports whether the API listens beyond loopback, and no setting says who may call it.
func (c *Config) isExposed() bool {
	isDecided := c.credentials.required.given || c.credentials.hasSource(c.TLS.ClientCAFile != "")
	return !isDecided && c.GRPCHost != "" && !IsLoopbackHost(c.GRPCHost)
}

// GeneratedKeyFile returns the path of the operator key that the server generates, or "" if it generates none.
func (c *Config) GeneratedKeyFile() string {
	if !c.isExposed() || c.InMemory || c.Peers.Enabled() {
		return ""
	}
	return OperatorKeyFile(c.DataDir)
}

// validateExposure refuses an exposed server that cannot generate a key.
func (c *Config) validateExposure() error {
	if !c.isExposed() || c.GeneratedKeyFile() != "" {
		return nil
	}
	reason := "the nodes of a cluster need the same key"
	if c.InMemory {
		reason = "an in-memory server has no directory for a generated key"
	}
	return fmt.Errorf("the API would listen on %s without credentials, and %s: set --api-keys-file or %s to a key from "+
		"`memory-graph key generate`, or set API_KEY_REQUIRED=false to make every caller an operator", c.GRPCHost, reason, APIKeysVariable)
}

// UseGeneratedKey creates the file of GeneratedKeyFile unless it exists, and makes it the file of static keys. path is
// "" if the server generates no key. The caller must hold the lock of the data directory.
func (c *Config) UseGeneratedKey() (path string, created bool, err error) {
	path = c.GeneratedKeyFile()
	if path == "" {
		return "", false, nil
	}
	created, err = setting.EnsureSecretFile(path)
	if err == nil {
		_, err = ReadOperatorKey(c.DataDir)
	}
	if err != nil {
		return "", false, fmt.Errorf("operator key %s: %w", path, err)
	}
	c.credentials.keysFile = path
	return path, created, nil
}

// ReadOperatorKey returns the first key in the file of OperatorKeyFile.
func ReadOperatorKey(dataDir string) (string, error) {
	keys, err := setting.ReadAPIKeys(OperatorKeyFile(dataDir))
	if err != nil {
		return "", err
	}
	if len(keys) == 0 {
		return "", errors.New("the file holds no key: delete it and restart the server to get a new one")
	}
	return keys[0], nil
}

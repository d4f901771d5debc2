package config

// This file keeps an API that listens beyond loopback from being open by default. The key that a server generates for
// that stays in force when other settings change: behind a proxy on loopback, the same callers still reach the server.
// A cluster node cannot use such a key, so it refuses to start open on a directory that has one.

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
)

// OperatorKeyFile returns the path of the key that a server generates in its data directory.
func OperatorKeyFile(dataDir string) string { return filepath.Join(dataDir, identity.OperatorKeyName) }

// HasOperatorKey reports whether a data directory has the file of OperatorKeyFile.
func HasOperatorKey(dataDir string) bool {
	_, err := os.Lstat(OperatorKeyFile(dataDir))
	return err == nil
}

// IsLoopbackHost reports whether only this machine can reach a host. Any name but localhost may resolve to more.
func IsLoopbackHost(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// isAccessDecided reports whether a setting says who may call the API.
func (c *Config) isAccessDecided() bool {
	return c.credentials.required.given || c.credentials.hasSource(c.TLS.ClientCAFile != "")
}

// isExposed reports whether the API listens beyond loopback, and no setting says who may call it.
func (c *Config) isExposed() bool {
	return !c.isAccessDecided() && c.GRPCHost != "" && !IsLoopbackHost(c.GRPCHost)
}

// isOpenedOnPurpose reports whether API_KEY_REQUIRED=false is the only credential setting. Such a server accepts any
// authorization header, which a key would make it check.
func (c *Config) isOpenedOnPurpose() bool {
	return c.credentials.isOptional() && !c.credentials.hasSource(c.TLS.ClientCAFile != "")
}

// GeneratedKeyFile returns the path of the operator key that the server generates or has generated, or "" if it uses none.
func (c *Config) GeneratedKeyFile() string {
	canKeepKey := !c.InMemory && !c.Peers.Enabled()
	if !canKeepKey || c.credentials.hasStaticKeys() || c.isOpenedOnPurpose() {
		return ""
	}
	if !c.isExposed() && !HasOperatorKey(c.DataDir) {
		return ""
	}
	return OperatorKeyFile(c.DataDir)
}

// HasGeneratedKey reports whether the server uses a generated key, both before and after UseGeneratedKey.
func (c *Config) HasGeneratedKey() bool {
	return c.credentials.isKeysFileGenerated || c.GeneratedKeyFile() != ""
}

// requiresGeneratedKey reports whether the server refuses callers without a credential even if no setting says so.
func (c *Config) requiresGeneratedKey() bool {
	return c.isExposed() || c.GeneratedKeyFile() != "" && !c.credentials.isOptional()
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

// validateKeyOfNode refuses a cluster node that would open the data of a server that required its generated key.
func (c *Config) validateKeyOfNode() error {
	wouldBeOpen := c.Peers.Enabled() && !c.isAccessDecided() && !c.isExposed() // validateExposure refuses an exposed one
	if !wouldBeOpen || !HasOperatorKey(c.DataDir) {
		return nil
	}
	return fmt.Errorf("this server required the generated key in %s, but a cluster node does not use it: copy that file "+
		"to every node and name it in --api-keys-file, or set API_KEY_REQUIRED=false to make every caller an operator",
		OperatorKeyFile(c.DataDir))
}

// UseGeneratedKey creates the file of GeneratedKeyFile unless it exists, and makes it the file of static keys. path is
// "" if the server uses no such key. The caller must hold the lock of the data directory.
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
	c.credentials.isKeysFileGenerated = true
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

package config

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
)

// PEM block types of signing keys, as openssl writes them.
const (
	PEMPrivateKey = "PRIVATE KEY"
	PEMPublicKey  = "PUBLIC KEY"
)

// PublicKeySuffix is appended to the name of a private key file to name its public key file.
const PublicKeySuffix = ".pub"

// FormatPublicKey returns a key in base64, which is also how the key's line in its PEM file ends.
func FormatPublicKey(key ed25519.PublicKey) string { return base64.StdEncoding.EncodeToString(key) }

// readPublicKeys reads all Ed25519 public keys in a PEM file.
func readPublicKeys(file string) (keys []ed25519.PublicKey, err error) {
	text, err := setting.ReadText(file, setting.MaxSecretsBytes)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != PEMPublicKey {
			return nil, fmt.Errorf("%s holds a %s: a server needs only the public key, FILE%s",
				file, block.Type, PublicKeySuffix)
		}
		key, err := x509.ParsePKIXPublicKey(block.Bytes)
		public, ok := key.(ed25519.PublicKey)
		if !ok {
			return nil, errors.Join(fmt.Errorf("%s holds a key that is not Ed25519", file), err)
		}
		keys = append(keys, public)
	}
	if keys == nil {
		return nil, fmt.Errorf("%s holds no public key in PEM format; create one with: memory-graph plugin key FILE", file)
	}
	return keys, nil
}

// PluginTrust decides which plugin modules a node accepts.
type PluginTrust struct {
	// Pins are the SHA-256 digests of --plugin-sha256, by plugin name.
	Pins map[string]string
	// signers are the keys of --plugin-keys. With none, no signature is required.
	signers []ed25519.PublicKey
}

// Trust reads the files of --plugin-keys and returns the resulting policy.
func (c *Plugins) Trust() (PluginTrust, error) {
	signers, err := c.signers()
	return PluginTrust{Pins: c.pinned(), signers: signers}, err
}

// Check refuses a module that no trusted key has signed. A pinned plugin needs no signature; package fleet compares its
// digest with the pin.
func (t PluginTrust) Check(m *module.Module) error {
	name, signer := m.Manifest().Name, m.Signer()
	switch {
	case len(t.signers) == 0 || t.Pins[name] != "" ||
		slices.ContainsFunc(t.signers, func(k ed25519.PublicKey) bool { return k.Equal(signer) }):
		return nil
	case signer == nil:
		return fmt.Errorf("plugin %s is not signed, and this node requires signatures (--plugin-keys): "+
			"see memory-graph plugin sign", name)
	}
	return fmt.Errorf("plugin %s is signed by key %s, which is not in this node's --plugin-keys",
		name, FormatPublicKey(signer))
}

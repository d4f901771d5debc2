package module

import (
	"crypto/ed25519"
	"fmt"
	"slices"
)

// signatureSection is the custom section that embeds a module's signature: the public key, followed by the Ed25519
// signature of the file without this section.
const signatureSection = "plugin.sig"

// Sign returns the module signed with key, replacing any earlier signature.
func (m *Module) Sign(key ed25519.PrivateKey) (*Module, error) {
	return m.withSignature(slices.Concat(key.Public().(ed25519.PublicKey), ed25519.Sign(key, m.unsigned())))
}

// Signer returns the key that signed the module, or nil if it is unsigned. The caller decides whether to trust it.
func (m *Module) Signer() ed25519.PublicKey { return m.signer }

// unsigned is the file without its signature, which is its last section.
func (m *Module) unsigned() []byte { return m.packed[:m.signedBytes:m.signedBytes] }

func (m *Module) withSignature(signature []byte) (*Module, error) {
	if len(signature) != ed25519.PublicKeySize+ed25519.SignatureSize {
		return nil, fmt.Errorf("%w: a signature of %d bytes", ErrInvalid, len(signature))
	}
	key, plain := ed25519.PublicKey(signature[:ed25519.PublicKeySize]), m.unsigned()
	if !ed25519.Verify(key, plain, signature[ed25519.PublicKeySize:]) {
		return nil, fmt.Errorf("%w: %s was changed after it was signed", ErrInvalid, m.manifest.Name)
	}
	signed, err := pack(m.manifest, appendSection(plain, 0, appendName(nil, signatureSection, signature)))
	if err != nil {
		return nil, err
	}
	signed.signer, signed.signedBytes = key, len(plain)
	return signed, nil
}

// Package module runs plugins that are loaded at run time: WebAssembly modules with a manifest, each in a sandbox.
//
// A module sees only the calls passed to it. It has no access to files, the network or the environment, and gets a
// clock or randomness only if it requests them and the operator allows it. Its run time is bounded by its context and
// its memory by a limit, and a crash affects only the module. The caller decides when to call a plugin and how to use
// its results.
package module

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
)

// ErrInvalid is wrapped by errors about a malformed module or an invalid manifest.
var ErrInvalid = errors.New("invalid plugin")

// A Module is a plugin as it is stored and sent: code and manifest in one file. The manifest is the WebAssembly custom
// section `plugin.json`, so every WebAssembly tool can read the file, it needs no unpacking, and it has one digest.
type Module struct {
	manifest Manifest
	packed   []byte
	digest   string
	// signer signed the first signedBytes of packed. For an unsigned module it is nil, and signedBytes covers
	// everything.
	signer      ed25519.PublicKey
	signedBytes int
}

// New creates an unsigned module from the contents of plugin.json and plugin.wasm. [Module.Sign] signs both together.
func New(manifest, code []byte) (*Module, error) {
	manifest, err := textfile.Decode(manifest)
	if err != nil {
		return nil, fmt.Errorf("%w: %s %w", ErrInvalid, manifestFile, err)
	}
	m, err := parseManifest(manifest)
	if err != nil {
		return nil, err
	}
	_, code, err = split(code)
	if err != nil {
		return nil, err
	}
	return pack(m, appendSection(code, 0, appendName(nil, manifestSection, manifest)))
}

// pack creates a module from its packed file.
func pack(m Manifest, packed []byte) (*Module, error) {
	if len(packed) > graph.MaxModuleBytes {
		return nil, fmt.Errorf("%w: %s has %d bytes, at most %d", ErrInvalid, m.Name, len(packed), graph.MaxModuleBytes)
	}
	sum := sha256.Sum256(packed)
	return &Module{manifest: m, packed: packed, digest: hex.EncodeToString(sum[:]), signedBytes: len(packed)}, nil
}

// Decode is the reverse of [Module.Packed].
func Decode(packed []byte) (*Module, error) {
	own, code, err := split(packed)
	if err != nil {
		return nil, err
	}
	if own[manifestSection] == nil {
		return nil, fmt.Errorf("%w: a WebAssembly module without a %s: pack the directory that has both", ErrInvalid, manifestSection)
	}
	m, err := New(own[manifestSection], code)
	if signature := own[signatureSection]; err == nil && signature != nil {
		return m.withSignature(signature)
	}
	return m, err
}

// Packed returns the module as one file. Equal code and manifests give equal bytes. The caller must not modify them.
func (m *Module) Packed() []byte { return m.packed }

// Digest is the SHA-256 of [Module.Packed] in hex.
func (m *Module) Digest() string { return m.digest }

// Manifest returns the parsed plugin.json.
func (m *Module) Manifest() Manifest { return m.manifest }

const manifestSection = "plugin.json"

// magic is the header of WebAssembly version 1.
const magic = "\x00asm\x01\x00\x00\x00"

// eachSection visits the sections of code. whole is the section including its header.
func eachSection(code []byte, yield func(id byte, body, whole []byte) error) error {
	rest, ok := bytes.CutPrefix(code, []byte(magic))
	if !ok {
		return fmt.Errorf("%w: not a WebAssembly module", ErrInvalid)
	}
	for len(rest) > 0 {
		body, behind, err := cutBytes(rest[1:])
		if err != nil {
			return err
		}
		if err := yield(rest[0], body, rest[:len(rest)-len(behind)]); err != nil {
			return err
		}
		rest = behind
	}
	return nil
}

// split separates the plugin's custom sections, by name, from the rest of the code.
func split(code []byte) (own map[string][]byte, bare []byte, err error) {
	own, bare = map[string][]byte{}, make([]byte, 0, len(code))
	bare = append(bare, magic...)
	err = eachSection(code, func(id byte, body, whole []byte) error {
		if id == 0 {
			name, content, err := cutBytes(body)
			if err != nil {
				return err
			}
			if string(name) == manifestSection || string(name) == signatureSection {
				own[string(name)] = slices.Clone(content)
				return nil
			}
		}
		bare = append(bare, whole...)
		return nil
	})
	return own, bare, err
}

// cutCount takes an unsigned number of at most 32 bits from the front of b.
func cutCount(b []byte) (n uint32, rest []byte, err error) {
	v, size := binary.Uvarint(b)
	if size <= 0 || size > binary.MaxVarintLen32 || v > 1<<32-1 {
		return 0, nil, fmt.Errorf("%w: invalid number, %d bytes before the end", ErrInvalid, len(b))
	}
	return uint32(v), b[size:], nil
}

// cutBytes takes bytes and their length from the front of b.
func cutBytes(b []byte) (content, rest []byte, err error) {
	n, b, err := cutCount(b)
	if err != nil {
		return nil, nil, err
	}
	if uint64(n) > uint64(len(b)) {
		return nil, nil, fmt.Errorf("%w: %d bytes where %d are left", ErrInvalid, n, len(b))
	}
	return b[:n], b[n:], nil
}

func appendSection(b []byte, id byte, body []byte) []byte {
	return append(binary.AppendUvarint(append(b, id), uint64(len(body))), body...)
}

func appendName(b []byte, name string, content []byte) []byte {
	return append(append(binary.AppendUvarint(b, uint64(len(name))), name...), content...)
}

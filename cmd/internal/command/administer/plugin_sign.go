package administer

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
)

func newPluginKeyCommand(p *cli.Program) *cobra.Command {
	return &cobra.Command{
		Use: "key FILE", Short: "Generate a key for signing plugins", Args: cobra.ExactArgs(1),
		Long: `key writes an Ed25519 private key to FILE, and the public key to FILE.pub. Keep the private key secret, and
pass the public key to each server with --plugin-keys. Both files are PEM, compatible with openssl.`,
		Example: "  memory-graph plugin key plugins.key",
		RunE: func(_ *cobra.Command, args []string) error {
			p.Started = true
			if err := writeKey(args[0]); err != nil {
				return err
			}
			_, err := fmt.Fprintf(p.Stdout, "wrote %s: keep it secret. Give servers the public key %s%s:\n  memory-graph server --plugin-keys %s%s\n",
				args[0], args[0], config.PublicKeySuffix, args[0], config.PublicKeySuffix)
			return err
		},
	}
}

// writeKey writes a new key pair to two files. It fails if either exists.
func writeKey(file string) error {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return err
	}
	open, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		return err
	}
	if err := writeNew(file+config.PublicKeySuffix, 0o644, pem.EncodeToMemory(&pem.Block{Type: config.PEMPublicKey, Bytes: open})); err != nil {
		return err
	}
	if err := writeNew(file, 0o600, pem.EncodeToMemory(&pem.Block{Type: config.PEMPrivateKey, Bytes: secret})); err != nil {
		return errors.Join(err, os.Remove(file+config.PublicKeySuffix)) // its private key was not written
	}
	return nil
}

func writeNew(file string, mode os.FileMode, content []byte) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}

func newPluginSignCommand(p *cli.Program) *cobra.Command {
	var key, file string
	cmd := &cobra.Command{
		Use: "sign PATH", Short: "Build a plugin into a signed file",
		Long: `sign works like build, and adds a signature made with a key from plugin key. Servers with --plugin-keys accept
only signed plugins. The signature is part of the file, so every member receives it.`,
		Example: "  memory-graph plugin sign my_guard --key plugins.key && memory-graph plugin install my_guard.wasm",
	}
	cmd.Flags().StringVar(&key, "key", "", "private key file")
	cmd.Flags().StringVar(&file, "file", "", "output file (default: NAME.wasm)")
	_ = cmd.MarkFlagFilename("file")
	_ = cmd.MarkFlagRequired("key")
	_ = cmd.MarkFlagFilename("key")
	return local(p, cmd, func(_ context.Context, m *module.Module, out *render.Printer, _ string) error {
		private, err := ReadPrivateKey(p, key)
		if err != nil {
			return fmt.Errorf("--key: %w", err)
		}
		if m, err = m.Sign(private); err != nil {
			return err
		}
		return writeModule(m, cmp.Or(file, m.Manifest().Name+".wasm"), out)
	})
}

// writeModule writes the file of a plugin and prints a summary of it.
func writeModule(m *module.Module, file string, out *render.Printer) error {
	told := struct {
		Plugin   string `json:"plugin"`
		File     string `json:"file"`
		Digest   string `json:"digest"`
		SignedBy string `json:"signed_by,omitempty"`
	}{m.Manifest().Name, file, m.Digest(), config.FormatPublicKey(m.Signer())}
	if err := os.WriteFile(file, m.Packed(), 0o644); err != nil {
		return err
	}
	return out.ShowValue(told, func() string {
		return render.Fields("plugin", told.Plugin, "file", told.File, "digest", told.Digest, "signed by", told.SignedBy)
	})
}

// ReadPrivateKey reads a PEM key for signing plugins.
func ReadPrivateKey(p *cli.Program, file string) (ed25519.PrivateKey, error) {
	text, err := p.ReadText(file)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil || block.Type != config.PEMPrivateKey {
		return nil, fmt.Errorf("%s contains no PEM private key; generate one with: memory-graph plugin key FILE", file)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if private, ok := key.(ed25519.PrivateKey); ok {
		return private, nil
	}
	return nil, errors.Join(fmt.Errorf("%s contains no Ed25519 key", file), err)
}

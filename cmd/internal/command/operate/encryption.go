package operate

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

func newEncryptionCommand(p *cli.Program) *cobra.Command {
	return p.Group("encryption", "Generate keys for encryption at rest, and follow a key rotation",
		`  (umask 077; memory-graph encryption keygen > data.key)
  memory-graph dev --encryption-key-file data.key
  memory-graph encryption status`,
		newEncryptionKeygenCommand(p), newEncryptionStatusCommand(p))
}

func newEncryptionKeygenCommand(p *cli.Program) *cobra.Command {
	return &cobra.Command{
		Use: "keygen", Short: "Generate an encryption key", Args: cobra.NoArgs,
		Long: `keygen prints a random 256-bit key for --encryption-key-file, after a comment line with its id. Keep a copy
apart from the data: without the key, neither a data directory nor a backup can be read.

To rotate, put the new key above the old one in the same file; see docs/privacy/encryption.md.`,
		Example: "  (umask 077; memory-graph encryption keygen > data.key)",
		RunE: func(*cobra.Command, []string) error {
			p.Started = true
			key := keyring.Generate()
			keys, err := keyring.Parse(key)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(p.Stdout, "# key %v\n%s\n", keys.Active(), key)
			return err
		},
	}
}

// A keyFlag is --encryption-key-file on a command that is not a server.
type keyFlag struct{ flag *pflag.Flag }

// add adds the flag to cmd. purpose says what the keys are for.
func (k *keyFlag) add(cmd *cobra.Command, purpose string) {
	config.AddEncryptionFlag(cmd, new(string), purpose)
	k.flag = cmd.Flags().Lookup(config.EncryptionKeyFileFlag)
}

// read returns the keys that the flag or the environment names, or nil.
func (k *keyFlag) read(getenv func(string) string) (*keyring.Keyring, error) {
	file := k.flag.Value
	if file.String() == "" {
		if err := file.Set(getenv(config.EncryptionKeyFileVariable)); err != nil { // through the flag, which expands ~
			return nil, cli.Usagef("%s: %w", config.EncryptionKeyFileVariable, err)
		}
	}
	keys, err := config.ReadEncryptionKeys(file.String(), getenv(config.EncryptionKeyVariable))
	if err != nil {
		return nil, cli.UsageError{Err: err}
	}
	return keys, nil
}

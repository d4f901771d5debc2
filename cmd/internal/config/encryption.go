package config

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// The settings of encryption at rest. A file takes precedence over the keys in EncryptionKeyVariable.
const (
	EncryptionKeyFileFlag     = "encryption-key-file"
	EncryptionKeyFileVariable = "ENCRYPTION_KEY_FILE"
	EncryptionKeyVariable     = "ENCRYPTION_KEY"
)

// Encryption holds the settings of encryption at rest.
type Encryption struct {
	// Keys is nil if none are configured. [Load] reads them once, because the file may be a pipe.
	Keys                 *keyring.Keyring
	keyFile, keysFromEnv string
}

// AddEncryptionFlag adds --encryption-key-file to cmd. purpose says what the keys are for.
func AddEncryptionFlag(cmd *cobra.Command, file *string, purpose string) {
	cmd.Flags().StringVar(file, EncryptionKeyFileFlag, "",
		"key file, newest key first, "+purpose+" ("+EncryptionKeyFileVariable+", or set the keys in "+EncryptionKeyVariable+")")
	_ = cmd.MarkFlagFilename(EncryptionKeyFileFlag)
}

// ReadEncryptionKeys parses the keys in file or, if no file is named, in fromEnv. It returns nil if both are empty. An
// empty file is an error, so that a secret that failed to mount does not turn encryption off.
func ReadEncryptionKeys(file, fromEnv string) (*keyring.Keyring, error) {
	if file == "" && fromEnv == "" {
		return nil, nil
	}
	text, err := readKey(EncryptionKeyFileFlag, file, fromEnv)
	if err != nil {
		return nil, err
	}
	keys, err := keyring.Parse(text)
	if err != nil {
		source := EncryptionKeyVariable
		if file != "" {
			source = "--" + EncryptionKeyFileFlag + " " + file
		}
		return nil, fmt.Errorf("%s: %w; `memory-graph encryption keygen` creates a key", source, err)
	}
	return keys, nil
}

func (c *Encryption) load() (err error) {
	c.Keys, err = ReadEncryptionKeys(c.keyFile, c.keysFromEnv)
	return err
}

// warnings returns a warning if the key file is in the data directory, where a copy of the data would include it.
func (c *Encryption) warnings(dataDir string) []string {
	file, fileErr := filepath.Abs(c.keyFile)
	dir, dirErr := filepath.Abs(dataDir)
	hasBothPaths := c.keyFile != "" && fileErr == nil && dirErr == nil
	if !hasBothPaths || !strings.HasPrefix(file, dir+string(filepath.Separator)) {
		return nil
	}
	return []string{"--" + EncryptionKeyFileFlag + " is inside the data directory: anyone who has the disk has the key"}
}

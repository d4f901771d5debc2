package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/awsenv"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/s3"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

// Environment variables that hold a key itself, not the path of a file.
const (
	VaultKeyVariable   = "VAULT_API_KEY"
	ArchiveKeyVariable = "ARCHIVE_KEY"
)

// Defaults of archival.
const (
	DefaultArchiveAfter    = 30 * 24 * time.Hour
	defaultArchiveInterval = 24 * time.Hour
	defaultRetentionDays   = 365
)

// Archive holds the settings of archival: the vault, its keys, and when idle sessions are archived.
type Archive struct {
	URL, secondURL, keyFile, archiveKeyFile string
	// keyFromEnv and archiveKeyFromEnv are the values of VAULT_API_KEY and ARCHIVE_KEY.
	keyFromEnv, archiveKeyFromEnv string
	After, Interval               time.Duration
	Keep                          bool
	RetentionDays                 int
}

func (c *Archive) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.URL, "vault-url", "",
		"archive vault: https://host, s3://bucket/prefix, or an existing file:///dir shared by all nodes; "+
			"empty disables archival (VAULT_URL)")
	f.StringVar(&c.secondURL, "second-vault-url", "",
		"failover vault for new archives while the first keeps failing; uses the same API key")
	f.StringVar(&c.keyFile, "vault-api-key-file", "",
		"file with the vault's API key (or set the key in "+VaultKeyVariable+")")
	f.StringVar(&c.archiveKeyFile, "archive-key-file", "",
		"file with the archive encryption keys, one per line, newest first (or set a key in "+ArchiveKeyVariable+")")
	f.DurationVar(&c.After, "archive-after", DefaultArchiveAfter,
		"archive sessions that have had no write for this long; 0 disables")
	f.DurationVar(&c.Interval, "archive-interval", defaultArchiveInterval, "how often to check for idle and expired sessions")
	f.BoolVar(&c.Keep, "archive-keep", false, "keep sessions in the graph after archiving them")
	f.IntVar(&c.RetentionDays, "archive-retention-days", defaultRetentionDays,
		"how long the vault should retain an archive; 0 leaves it to the vault's policies")
	_ = cmd.MarkFlagFilename("vault-api-key-file")
	_ = cmd.MarkFlagFilename("archive-key-file")
}

// OpenVault opens the vault and parses the encryption keys. It returns a nil vault if none is configured, and sends no
// request. Archives in transit are buffered in the directory spool.
func (c *Archive) OpenVault(spool string, onAttempt func(outbound.Attempt)) (vault.Vault, archive.Keys, error) {
	if c.URL == "" {
		if c.secondURL != "" {
			return nil, nil, errors.New("--second-vault-url is set without a first vault: set --vault-url")
		}
		if cmp.Or(c.keyFile, c.archiveKeyFile, c.keyFromEnv, c.archiveKeyFromEnv) != "" {
			return nil, nil, errors.New("a vault or archive key is set without a vault: set --vault-url")
		}
		return nil, nil, nil
	}
	key, err := readAPIKey("vault", "vault-api-key-file", c.keyFile, c.keyFromEnv)
	if err != nil {
		return nil, nil, err
	}
	text, err := readKey("archive-key-file", c.archiveKeyFile, c.archiveKeyFromEnv)
	if err != nil {
		return nil, nil, err
	}
	if strings.TrimSpace(text) == "" {
		return nil, nil, errors.New("--vault-url requires an encryption key: create one with " +
			"`openssl rand -hex 32 > archive.key`, keep it safe, and pass it to every node with --archive-key-file")
	}
	keys, err := archive.ParseKeyring([]byte(text))
	if err != nil {
		return nil, nil, fmt.Errorf("archive encryption key: %w", err)
	}
	o := vault.Options{Key: key, Spool: spool, HTTP: outbound.Config{OnAttempt: onAttempt}, S3: S3Access()}
	v, err := vault.Open(c.URL, o)
	if err != nil {
		return nil, nil, fmt.Errorf("--vault-url: %w", err)
	}
	if c.secondURL != "" {
		second, err := vault.Open(c.secondURL, o)
		if err != nil {
			return nil, nil, errors.Join(fmt.Errorf("--second-vault-url: %w", err), v.Close())
		}
		v = vault.Failover(v, second)
	}
	return v, loadedKeys{Keys: keys, file: c.archiveKeyFile, text: text}, nil
}

// loadedKeys are archive keys with the file, if any, and the text from which they were read.
type loadedKeys struct {
	archive.Keys
	file, text string
}

// CheckCurrent fails if the file has changed. A pipe or a removed file cannot be compared, and passes.
func (k loadedKeys) CheckCurrent() error {
	if info, err := os.Stat(k.file); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	text, err := readKey("archive-key-file", k.file, "")
	if err == nil && text != k.text {
		return errors.New("--archive-key-file has changed since this node started: restart every node, then rekey again")
	}
	return err
}

// NeverExpires reports whether every vault is a directory. A directory never deletes an archive by itself.
func (c *Archive) NeverExpires() bool {
	return strings.HasPrefix(c.URL, "file:") && (c.secondURL == "" || strings.HasPrefix(c.secondURL, "file:"))
}

// S3Access returns the S3 endpoint, region and credentials from the standard AWS variables and files.
func S3Access() s3.Access { return awsenv.Access() }

func (c *Archive) validate() error {
	var problems problemList
	problems.addIf(c.After < 0 || c.Interval < time.Second,
		"--archive-after is %v, must be at least 0; --archive-interval is %v, must be at least 1s",
		c.After, c.Interval)
	problems.addIf(c.RetentionDays < 0 || c.RetentionDays > vault.MaxRetentionDays,
		"--archive-retention-days is %d, must be 0 to %d", c.RetentionDays, vault.MaxRetentionDays)
	if c.URL != "" || c.keyFromEnv+c.archiveKeyFromEnv+c.keyFile+c.archiveKeyFile != "" {
		v, _, err := c.OpenVault("", nil)
		if err == nil && v != nil {
			err = v.Close()
		}
		problems = append(problems, err)
	}
	return errors.Join(problems...)
}

package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/s3"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

// Variables that hold secrets themselves.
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

// Archive says where sessions go that leave the graph, and when.
type Archive struct {
	URL, secondURL, keyFile, archiveKeyFile string
	// keyFromEnv and archiveKeyText are those of the variables.
	keyFromEnv, archiveKeyFromEnv string
	After, Interval               time.Duration
	Keep                          bool
	RetentionDays                 int
}

func (c *Archive) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.URL, "vault-url", "", "vault for archives: https://host, s3://bucket/prefix or, one folder for all nodes, file:///folder; none if empty (VAULT_URL)")
	f.StringVar(&c.secondURL, "second-vault-url", "", "vault that takes new archives while the first one has failed again and again; it has the same key")
	f.StringVar(&c.keyFile, "vault-api-key-file", "", "file with the key for the vault ("+VaultKeyVariable+" holds the key itself)")
	f.StringVar(&c.archiveKeyFile, "archive-key-file", "", "file with the keys that archives are encrypted with, one a line, the newest first ("+ArchiveKeyVariable+" holds a key itself)")
	f.DurationVar(&c.After, "archive-after", DefaultArchiveAfter, "archive sessions that nobody has written to for so long, 0 for none")
	f.DurationVar(&c.Interval, "archive-interval", defaultArchiveInterval, "how often to look for such sessions")
	f.BoolVar(&c.Keep, "archive-keep", false, "keep sessions in the graph when they are archived")
	f.IntVar(&c.RetentionDays, "archive-retention-days", defaultRetentionDays, "how long the vault is to keep an archive, 0 for as its policies say")
	_ = cmd.MarkFlagFilename("vault-api-key-file")
	_ = cmd.MarkFlagFilename("archive-key-file")
}

// OpenVault opens the vault, nil for none. Nothing is sent yet. Archives on their way lie in the folder spool.
func (c *Archive) OpenVault(spool string, attempted func(outbound.Attempt)) (vault.Vault, archive.Keys, error) {
	if c.URL == "" {
		if c.secondURL != "" {
			return nil, nil, errors.New("--second-vault-url names a second vault, and there is no first: name one with --vault-url")
		}
		if cmp.Or(c.keyFile, c.archiveKeyFile, c.keyFromEnv, c.archiveKeyFromEnv) != "" {
			return nil, nil, errors.New("there is a key for archives, and no vault: name one with --vault-url")
		}
		return nil, nil, nil
	}
	text, err := readKey("vault-api-key-file", c.keyFile, c.keyFromEnv)
	if err != nil {
		return nil, nil, err
	}
	key, err := outbound.NewKey(text)
	if err != nil {
		return nil, nil, fmt.Errorf("key for the vault: %w", err)
	}
	if text, err = readKey("archive-key-file", c.archiveKeyFile, c.archiveKeyFromEnv); err != nil {
		return nil, nil, err
	}
	if strings.TrimSpace(text) == "" {
		return nil, nil, errors.New("--vault-url needs a key that archives are encrypted with: `openssl rand -hex 32 > archive.key`, keep it safe, and name it with --archive-key-file on every node")
	}
	keys, err := archive.ParseKeyring([]byte(text))
	if err != nil {
		return nil, nil, fmt.Errorf("key for archives: %w", err)
	}
	o := vault.Options{Key: key, Spool: spool, HTTP: outbound.Config{OnAttempt: attempted}, S3: S3Access()}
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
	return v, keys, nil
}

// NeverExpires says that archives lie in folders, which delete nothing by themselves.
func (c *Archive) NeverExpires() bool {
	return strings.HasPrefix(c.URL, "file:") && (c.secondURL == "" || strings.HasPrefix(c.secondURL, "file:"))
}

// S3Access is what the usual variables say of S3.
func S3Access() s3.Access {
	return s3.Access{
		Endpoint: os.Getenv("AWS_ENDPOINT_URL"), Region: os.Getenv("AWS_REGION"),
		Credentials: func() (id, secret, token string) {
			return os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"), os.Getenv("AWS_SESSION_TOKEN")
		},
	}
}

func (c *Archive) validate() error {
	var problems []error
	if c.After < 0 || c.Interval < time.Second {
		problems = append(problems, fmt.Errorf("--archive-after is %v, at least 0; --archive-interval is %v, at least 1s", c.After, c.Interval))
	}
	if c.RetentionDays < 0 || c.RetentionDays > vault.MaxRetentionDays {
		problems = append(problems, fmt.Errorf("--archive-retention-days is %d, 0 to %d", c.RetentionDays, vault.MaxRetentionDays))
	}
	if c.URL != "" || c.keyFromEnv+c.archiveKeyFromEnv+c.keyFile+c.archiveKeyFile != "" {
		v, _, err := c.OpenVault("", nil)
		if err == nil && v != nil {
			err = v.Close()
		}
		problems = append(problems, err)
	}
	return errors.Join(problems...)
}

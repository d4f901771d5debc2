package config

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// APIKeysVariable is the environment variable that holds static API keys, separated by commas.
const APIKeysVariable = "API_KEYS"

// Credentials holds the settings of authentication.
type Credentials struct {
	keysFile string
	// isKeysFileGenerated is true if no setting named keysFile.
	isKeysFileGenerated bool
	// keysFromEnv is the value of API_KEYS.
	keysFromEnv string
	required    autoBool
	oidc        rpc.Credentials
	// ownKey is a random operator key that never leaves the process, or empty.
	ownKey string
}

func (c *Credentials) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.keysFile, "api-keys-file", "", "file with static operator keys, one per line; reloaded when it changes "+
		"(API_KEYS_FILE, or set the keys in "+APIKeysVariable+")")
	f.VarPF(&c.required, "api-key-required", "", "refuse callers without a credential: true, false, or auto for true if "+
		"static keys, an OIDC issuer or a client CA is configured, the API listens beyond loopback, or a single server "+
		"has a generated key (API_KEY_REQUIRED)").NoOptDefVal = "true"
	f.StringVar(&c.oidc.OIDCIssuer, "oidc-issuer", "", "accept the tokens of this OpenID Connect issuer (OIDC_ISSUER)")
	f.StringVar(&c.oidc.OIDCAudience, "oidc-audience", "", "audience that a token must name; required with an issuer (OIDC_AUDIENCE)")
	f.StringVar(&c.oidc.OIDCTenantClaim, "oidc-tenant-claim", "", "claim in which every token must name its tenant; "+
		"if empty, the claim tenant is used where present (OIDC_TENANT_CLAIM)")
	f.StringVar(&c.oidc.OIDCRoleClaim, "oidc-role-claim", "", "claims with the roles or groups, separated by commas; "+
		"if empty, the claim role, and with a role map also groups and roles (OIDC_ROLE_CLAIM)")
	f.StringArrayVar(&c.oidc.OIDCRoleMap, "oidc-role-map", nil, "comma-separated rules NAME=ROLE[:TENANT], where NAME "+
		"is a group, an app role, email:ADDRESS or domain:DOMAIN; other names then grant nothing (OIDC_ROLE_MAP)")
	f.StringVar(&c.oidc.OIDCDefaultRole, "oidc-default-role", "",
		"ROLE[:TENANT] of a valid token that gets no other role (OIDC_DEFAULT_ROLE)")
	_ = cmd.MarkFlagFilename("api-keys-file")
}

func (c *Credentials) hasStaticKeys() bool { return c.keysFile != "" || c.keysFromEnv != "" }

// isOptional reports whether API_KEY_REQUIRED is false.
func (c *Credentials) isOptional() bool { return c.required.given && !c.required.value }

// hasSource reports whether a source of credentials is configured. clientCA says whether client certificates are verified.
func (c *Credentials) hasSource(clientCA bool) bool {
	return c.hasStaticKeys() || c.oidc.OIDCIssuer != "" || clientCA
}

// staticKeys returns the keys of API_KEYS and of the file, and the process's own.
func (c *Credentials) staticKeys() ([]string, error) {
	keys := setting.SplitKeys(textfile.TrimBOM(c.keysFromEnv) + "\n" + c.ownKey)
	if c.keysFile == "" {
		return keys, nil
	}
	fromFile, err := setting.ReadAPIKeys(c.keysFile)
	if err != nil {
		return nil, fmt.Errorf("--api-keys-file: %w", err)
	}
	return append(keys, fromFile...), nil
}

// validate refuses a source without keys, which is more likely a mistake than a wish to lock everyone out. Package rpc
// checks the rest.
func (c *Credentials) validate() error {
	if keys, err := c.staticKeys(); err == nil && len(keys) == 0 && c.hasStaticKeys() {
		return errors.New(APIKeysVariable + " or --api-keys-file is set, but holds no key; generate one with `memory-graph key generate`")
	}
	return nil
}

// api returns the settings for package rpc. clientCA says whether client certificates are verified.
func (c *Credentials) api(clientCA bool) rpc.Credentials {
	api := c.oidc
	if c.hasStaticKeys() || c.ownKey != "" {
		api.StaticKeys = c.staticKeys
	}
	api.Required = c.hasSource(clientCA)
	if c.required.given {
		api.Required = c.required.value
	}
	return api
}

// RequiresCredentials reports whether the server refuses callers without a credential.
func (c *Config) RequiresCredentials() bool { return c.API(nil).Credentials.Required }

// GenerateOwnKey lets a server that requires credentials load the sample through its own API. Call it before the
// server starts.
func (c *Config) GenerateOwnKey() (err error) {
	if c.Sample && c.RequiresCredentials() {
		c.credentials.ownKey, err = setting.NewSecret()
	}
	return err
}

// StaticKey returns the first static key, or "" if there is none or the keys cannot be read.
func (c *Config) StaticKey() string {
	if c.GeneratedKeyFile() != "" {
		key, _ := ReadOperatorKey(c.DataDir) // there is none before the first start
		return key
	}
	if keys, _ := c.credentials.staticKeys(); len(keys) > 0 { // Validate reports the error
		return keys[0]
	}
	return ""
}

// OwnKey returns the key of GenerateOwnKey, or "".
func (c *Config) OwnKey() string { return c.credentials.ownKey }

// An autoBool is a flag that is true, false or auto.
type autoBool struct{ given, value bool }

func (b *autoBool) Set(text string) (err error) {
	b.given = text != "auto"
	if b.given {
		if b.value, err = strconv.ParseBool(text); err != nil {
			return errors.New("want true, false or auto")
		}
	}
	return nil
}

func (b *autoBool) String() string {
	if !b.given {
		return "auto"
	}
	return strconv.FormatBool(b.value)
}

func (*autoBool) Type() string { return "mode" }

package config

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

func (c *Config) addHTTPFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&c.http.AllowedHosts, "http-allowed-hosts", nil, "host names that a server without credentials "+
		"answers to over HTTP, beside IP addresses and localhost: NAME, *.DOMAIN or * (HTTP_ALLOWED_HOSTS)")
	f.StringSliceVar(&c.http.CORSOrigins, "http-cors-origins", nil,
		"web origins that may call the HTTP API from a browser: SCHEME://HOST[:PORT] or * (HTTP_CORS_ORIGINS)")
	f.StringVar(&c.http.BasePath, "base-path", "",
		"path prefix under which a proxy publishes the console and the HTTP API, such as /graph (HTTP_BASE_PATH)")
	f.StringVar(&c.http.RedocURL, "redoc-url", "",
		"URL of the script that /redoc loads; if empty, a public CDN (REDOC_URL)")
	f.BoolVar(&c.spanContent, "span-content", true, "keep the attributes, input and output of AI spans; calls and documents are always stored (SPAN_CONTENT)")
	f.BoolVar(&c.console.enabled, "console", true, "serve the web console at /ui/ (ENABLE_CONSOLE)")
	f.StringVar(&c.console.clientID, "oidc-client-id", "", "client id with which the console signs users in at the OIDC issuer (OIDC_CLIENT_ID)")
	f.StringVar(&c.console.secretFile, "oidc-client-secret-file", "",
		"file with the secret of that client; not needed for a public client (OIDC_CLIENT_SECRET_FILE)")
	f.StringSliceVar(&c.console.scopes, "oidc-scopes", nil, "scopes that the console requests in addition to openid (OIDC_SCOPES)")
	_ = cmd.MarkFlagFilename("oidc-client-secret-file")
}

// httpConfig returns the HTTP settings without the spaces and empty entries of their lists.
func (c *Config) httpConfig() rpc.HTTPConfig {
	clean := func(list []string) []string { return strings.Fields(strings.Join(list, " ")) }
	cfg := c.http
	cfg.AllowedHosts = clean(cfg.AllowedHosts)
	cfg.CORSOrigins = clean(cfg.CORSOrigins)
	cfg.BasePath = c.BasePath()
	return cfg
}

// BasePath returns --base-path with a leading slash and no final one, or "".
func (c *Config) BasePath() string {
	return strings.TrimSuffix("/"+strings.Trim(c.http.BasePath, "/"), "/")
}

type consoleFlags struct {
	enabled              bool
	clientID, secretFile string
	scopes               []string
}

const maxClientSecretBytes = 4096

// ServesConsole reports whether the web console is on.
func (c *Config) ServesConsole() bool { return c.console.enabled }

func (f consoleFlags) config() rpc.ConsoleConfig {
	cfg := rpc.ConsoleConfig{Off: !f.enabled, OIDCClientID: f.clientID, OIDCScopes: strings.Fields(strings.Join(f.scopes, " "))}
	if f.secretFile != "" {
		cfg.OIDCClientSecret = func() (string, error) {
			text, err := setting.ReadText(f.secretFile, maxClientSecretBytes)
			if err != nil {
				return "", fmt.Errorf("--oidc-client-secret-file: %w", err)
			}
			return strings.TrimSpace(text), nil
		}
	}
	return cfg
}

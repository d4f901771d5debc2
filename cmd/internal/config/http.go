package config

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

func (c *Config) addHTTPFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&c.http.AllowedHosts, "http-allowed-hosts", nil, "host names that a server without credentials "+
		"answers to over HTTP, beside IP addresses and localhost: NAME, *.DOMAIN or * (HTTP_ALLOWED_HOSTS)")
	f.StringSliceVar(&c.http.CORSOrigins, "http-cors-origins", nil,
		"web origins that may call the HTTP API from a browser: SCHEME://HOST[:PORT] or * (HTTP_CORS_ORIGINS)")
	f.StringVar(&c.http.RedocURL, "redoc-url", "",
		"URL of the script that /redoc loads; if empty, a public CDN (REDOC_URL)")
}

// httpConfig returns the HTTP settings without the spaces and empty entries of their lists.
func (c *Config) httpConfig() rpc.HTTPConfig {
	clean := func(list []string) []string { return strings.Fields(strings.Join(list, " ")) }
	cfg := c.http
	cfg.AllowedHosts, cfg.CORSOrigins = clean(cfg.AllowedHosts), clean(cfg.CORSOrigins)
	return cfg
}

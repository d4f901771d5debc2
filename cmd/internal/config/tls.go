package config

import "github.com/spf13/cobra"

// addTLSFlags adds the flags of the API port's TLS.
func (c *Config) addTLSFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.TLS.CertFile, "tls-cert", "",
		"PEM certificate of the API port, with its intermediates; the port then accepts only TLS 1.3 (TLS_CERT_PATH)")
	f.StringVar(&c.TLS.KeyFile, "tls-key", "", "PEM private key of --tls-cert (TLS_KEY_PATH)")
	f.StringVar(&c.TLS.ClientCAFile, "tls-ca", "", "PEM file with the CAs that sign client certificates (TLS_CA_CERT_PATH)")
	f.BoolVar(&c.TLS.Metrics, "metrics-tls", false, "serve the metrics port over TLS too, with --tls-cert (METRICS_TLS)")
	for _, name := range []string{"tls-cert", "tls-key", "tls-ca"} {
		_ = cmd.MarkFlagFilename(name)
	}
}

// UsesTLS reports whether the API port uses TLS.
func (c *Config) UsesTLS() bool { return c.TLS.CertFile != "" }

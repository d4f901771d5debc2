package cli

import (
	"crypto/tls"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// TLSVariable is the environment variable for --tls.
const TLSVariable = "MEMORY_GRAPH_TLS"

// clientTLS holds the TLS settings of a command that connects to a server.
type clientTLS struct {
	enabled    bool
	files      client.TLSFiles
	serverName string
	// Probe is the flag --probe of health.
	Probe bool
	// Config is set by load. It is nil for plaintext.
	Config *tls.Config
}

// A tlsSetting is a string flag that implies --tls.
type tlsSetting struct {
	flag, variable, help string
	value                *string
	isFile               bool
}

func (t *clientTLS) settings() []tlsSetting {
	return []tlsSetting{
		{"tls-ca", "MEMORY_GRAPH_TLS_CA", "PEM file with the CAs to trust instead of the system's", &t.files.CA, true},
		{"tls-cert", "MEMORY_GRAPH_TLS_CERT", "PEM client certificate", &t.files.Cert, true},
		{"tls-key", "MEMORY_GRAPH_TLS_KEY", "PEM private key of --tls-cert", &t.files.Key, true},
		{"tls-server-name", "MEMORY_GRAPH_TLS_SERVER_NAME", "name to verify instead of the host in --address", &t.serverName, false},
	}
}

func (t *clientTLS) addFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&t.enabled, "tls", false, "connect with TLS; every --tls-* flag implies it (environment "+TLSVariable+")")
	for _, s := range t.settings() {
		cmd.Flags().StringVar(s.value, s.flag, "", s.help+" (environment "+s.variable+")")
		if s.isFile {
			_ = cmd.MarkFlagFilename(s.flag)
		}
	}
}

// load completes the flags from the environment, reads the files and sets t.Config. --tls=false ignores the
// environment.
func (t *clientTLS) load(cmd *cobra.Command, getenv func(string) string) (err error) {
	flags := cmd.Flags()
	off := flags.Changed("tls") && !t.enabled
	if v := getenv(TLSVariable); v != "" && !flags.Changed("tls") {
		if t.enabled, err = strconv.ParseBool(v); err != nil {
			return Usagef("%s is %q, must be true or false", TLSVariable, v)
		}
	}
	for _, s := range t.settings() {
		switch v := getenv(s.variable); {
		case flags.Changed(s.flag) && off:
			return Usagef("--%s cannot be used with --tls=false", s.flag)
		case flags.Changed(s.flag) && *s.value == "": // an unset shell variable must not turn TLS off
			return Usagef("--%s is empty", s.flag)
		case !flags.Changed(s.flag) && v != "" && !off:
			if err := flags.Set(s.flag, v); err != nil { // through the flag, which expands ~
				return Usagef("%s: %v", s.variable, err)
			}
		}
		t.enabled = t.enabled || *s.value != ""
	}
	if !t.enabled {
		return nil
	}
	if (t.files.Cert == "") != (t.files.Key == "") {
		return Usagef("--tls-cert and --tls-key must be set together")
	}
	if t.Config, err = t.files.Load(); err != nil {
		return UsageError{err}
	}
	t.Config.ServerName = t.serverName
	return nil
}

// Args returns the flags that give a child process the same settings, whatever its environment.
func (t *clientTLS) Args() []string {
	args := []string{"--tls=" + strconv.FormatBool(t.enabled)}
	for _, s := range t.settings() {
		if *s.value != "" {
			args = append(args, "--"+s.flag+"="+*s.value)
		}
	}
	return args
}

// UnverifiedTLS is for connections to a server on this machine, whose certificate need not name a local address and
// whose CA is unknown here.
func UnverifiedTLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true} // #nosec G402 -- local connections only
}

// tlsAdvice returns the next step for a connection error that TLS caused, or "". gRPC passes such errors on as text.
func tlsAdvice(message string) string {
	for _, known := range [][2]string{
		{"the server requires TLS", "connect with --tls-ca FILE, or with --tls if a system CA signed the server's certificate"},
		{"does not look like a TLS handshake",
			"the server does not use TLS; connect with --tls=false and no other --tls flag, or start it with --tls-cert and --tls-key"},
		{"remote error: tls: protocol version", "the server does not support TLS 1.3"},
		{"remote error: tls:", "the server refused the client certificate; it must be unexpired and signed by a CA in the server's --tls-ca"},
		{"signed by unknown authority", "the server's certificate is signed by an unknown CA; give that CA's certificate with --tls-ca FILE"},
		{"certificate has expired or is not yet valid", "renew the server's certificate, or correct this machine's clock"},
		{"x509: certificate is valid for", WrongNameAdvice},
		{"x509: certificate is not valid for any names", WrongNameAdvice},
		{"doesn't contain any IP SANs", WrongNameAdvice},
		{"relies on legacy Common Name", "the server's certificate needs a subject alternative name; create one with: memory-graph tls server HOST"},
	} {
		if strings.Contains(message, known[0]) {
			return known[1]
		}
	}
	return ""
}

// WrongNameAdvice follows the error for a certificate of another host.
const WrongNameAdvice = "the server's certificate is for another name; use that name in --address or --tls-server-name"

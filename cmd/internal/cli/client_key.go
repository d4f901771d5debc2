package cli

import (
	"fmt"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// Variables with a client's credential. There is no flag for the key itself, because other users can read arguments.
// #nosec G101 -- names of settings, not their values
const (
	APIKeyVariable     = "MEMORY_GRAPH_API_KEY"
	APIKeyFileVariable = "MEMORY_GRAPH_API_KEY_FILE"
	APIKeyFileFlag     = "api-key-file"
)

// maxCredentialBytes leaves room for the other headers within the server's 16 KiB.
const maxCredentialBytes = 12 << 10

// ClientKey holds the API key or OIDC token of a command that connects to a server.
type ClientKey struct {
	File string
	// Key is set by load. It is empty if there is none.
	Key string
}

// AddFlags adds --api-key-file.
func (k *ClientKey) AddFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&k.File, APIKeyFileFlag, "",
		"file with an API key or OIDC token (environment "+APIKeyFileVariable+", or set the key in "+APIKeyVariable+")")
	_ = cmd.MarkFlagFilename(APIKeyFileFlag)
}

// Load takes the key from the flag, else from the variable with the key, else from the variable with a file.
func (k *ClientKey) Load(cmd *cobra.Command, getenv func(string) string) (err error) {
	flags := cmd.Flags()
	if file := getenv(APIKeyFileVariable); file != "" && !flags.Changed(APIKeyFileFlag) && getenv(APIKeyVariable) == "" {
		if err := flags.Set(APIKeyFileFlag, file); err != nil { // through the flag, which expands ~
			return Usagef("%s: %v", APIKeyFileVariable, err)
		}
	}
	if flags.Changed(APIKeyFileFlag) {
		k.Key, err = k.ReadFile()
	} else {
		k.Key, err = checkCredential(APIKeyVariable, textfile.TrimBOM(getenv(APIKeyVariable)))
	}
	if err != nil {
		return UsageError{err}
	}
	return nil
}

// ReadFile returns the first key in the file, which may be the server's file of static keys.
func (k *ClientKey) ReadFile() (string, error) {
	keys, err := setting.ReadAPIKeys(k.File)
	if err != nil {
		return "", fmt.Errorf("--%s: %w", APIKeyFileFlag, err)
	}
	if len(keys) == 0 {
		return "", fmt.Errorf("--%s: %s holds no key", APIKeyFileFlag, k.File)
	}
	return checkCredential(k.File, keys[0])
}

// checkCredential trims a key and refuses one that a header cannot carry. Its error does not show the key.
func checkCredential(source, key string) (string, error) {
	key = strings.TrimSpace(key)
	isInvalid := func(r rune) bool { return r <= ' ' || r > '~' }
	if len(key) > maxCredentialBytes || strings.HasPrefix(key, "{") || strings.ContainsFunc(key, isInvalid) {
		return "", fmt.Errorf("%s must hold only the key: at most %d printable ASCII characters, without spaces", source, maxCredentialBytes)
	}
	return key, nil
}

// Apply makes a client send the key.
func (k *ClientKey) Apply(cfg *client.Config) {
	if key := k.Key; key != "" {
		cfg.APIKey = func() (string, error) { return key, nil }
		cfg.PlaintextAPIKey = true
	}
}

// Args returns the flags that give a child process the same key file.
func (k *ClientKey) Args() []string {
	if k.File == "" {
		return nil
	}
	return []string{"--" + APIKeyFileFlag + "=" + k.File}
}

// WarnIfKeyExposed warns when the key is about to leave this machine in plaintext.
func (p *Program) WarnIfKeyExposed(addresses string) {
	list, _ := client.ParseAddresses(addresses) // dial reports the error
	for _, address := range list {
		host, _, _ := net.SplitHostPort(address)
		local := strings.HasPrefix(address, "unix:") || host == "localhost" || net.ParseIP(host).IsLoopback()
		isPlaintext := p.TLS.Config == nil && !strings.HasPrefix(address, "https://")
		if !local && p.APIKey.Key != "" && isPlaintext {
			fmt.Fprintln(p.Stderr, "warning: sending the API key without TLS; use --tls or --tls-ca")
			return
		}
	}
}

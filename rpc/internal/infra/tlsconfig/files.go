// Package tlsconfig builds the TLS 1.3 configurations of the API port and of its clients from PEM files.
//
// Files may be replaced while a program runs. A replacement that is invalid, such as a new certificate whose key has not
// arrived yet, never displaces what is in use. The package opens no connection and gives certificates no meaning: what a
// verified client certificate may do is decided by its callers.
package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
)

const (
	maxFileBytes = 1 << 20
	pemBegin     = "-----BEGIN "
)

// Files names PEM files. An empty name means none.
type Files struct {
	// Cert is the certificate of this side, followed by its intermediates, and Key its private key.
	Cert, Key string
	// CA holds the authorities that sign the certificates of the other side.
	CA string
}

// readPEM reads a PEM file. what names the file's purpose in errors.
func readPEM(what, path string) ([]byte, error) {
	if strings.Contains(path, pemBegin) { // it may be a private key, so no error may quote it
		return nil, fmt.Errorf("%s: want the path of a file, got PEM text", what)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	if len(text) > maxFileBytes {
		return nil, fmt.Errorf("%s %s: has more than %d bytes", what, path, maxFileBytes)
	}
	text, err = textfile.Decode(text)
	if err != nil || !bytes.Contains(text, []byte(pemBegin)) {
		return nil, fmt.Errorf("%s %s: not a PEM file; convert DER or PKCS #12 with openssl, or save it as UTF-8", what, path)
	}
	// Package pem needs LF, and one marker per line. Concatenating files that lack a final newline puts two on a line.
	repair := strings.NewReplacer("\r\n", "\n", "\r", "\n", "-----"+pemBegin, "-----\n"+pemBegin)
	return []byte(repair.Replace(string(text))), nil
}

// isStream reports whether path is a pipe or a device, which cannot be read a second time.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}

// loadKeyPair reads f.Cert and f.Key, and checks that the certificate is valid now for the given usage.
func (f Files) loadKeyPair(usage x509.ExtKeyUsage) (*tls.Certificate, error) {
	if f.Cert == "" || f.Key == "" {
		return nil, errors.New("a TLS certificate and its key must be set together")
	}
	cert, certErr := readPEM("TLS certificate", f.Cert)
	key := cert
	var keyErr error
	if f.Key != f.Cert {
		key, keyErr = readPEM("TLS key", f.Key)
	}
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}
	if bytes.Contains(key, []byte(pemBegin+"ENCRYPTED")) || bytes.Contains(key, []byte("Proc-Type: 4,ENCRYPTED")) {
		return nil, fmt.Errorf("TLS key %s: is protected by a passphrase; decrypt it with: openssl pkey", f.Key)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("TLS certificate %s with key %s: %w", f.Cert, f.Key, err)
	}
	if pair.Leaf == nil { // GODEBUG=x509keypairleaf=0
		pair.Leaf, err = x509.ParseCertificate(pair.Certificate[0])
		if err != nil {
			return nil, fmt.Errorf("TLS certificate %s: %w", f.Cert, err)
		}
	}
	if err := checkLeaf(pair.Leaf, usage, time.Now()); err != nil {
		return nil, fmt.Errorf("TLS certificate %s: %w", f.Cert, err)
	}
	return &pair, nil
}

// checkLeaf refuses a certificate that the other side would refuse whatever CA it trusts.
func checkLeaf(leaf *x509.Certificate, usage x509.ExtKeyUsage, now time.Time) error {
	allowed := leaf.ExtKeyUsage
	switch {
	case now.After(leaf.NotAfter):
		return fmt.Errorf("expired at %s", leaf.NotAfter.UTC().Format(time.RFC3339))
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("is not valid before %s", leaf.NotBefore.UTC().Format(time.RFC3339))
	case len(allowed) == 0 || slices.Contains(allowed, usage) || slices.Contains(allowed, x509.ExtKeyUsageAny):
		return nil
	case usage == x509.ExtKeyUsageServerAuth:
		return errors.New("is not a server certificate: its extended key usage lacks serverAuth")
	default:
		return errors.New("is not a client certificate: its extended key usage lacks clientAuth")
	}
}

// loadCA reads f.CA. It returns nil if there is none.
func (f Files) loadCA() (*x509.CertPool, error) {
	if f.CA == "" {
		return nil, nil
	}
	text, err := readPEM("TLS CA", f.CA)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("TLS CA %s: contains no valid certificate", f.CA)
	}
	return pool, nil
}

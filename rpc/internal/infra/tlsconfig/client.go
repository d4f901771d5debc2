package tlsconfig

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"sync/atomic"
)

// NewClient reads the files and returns the configuration of a client. Without a CA file it trusts the system's CAs.
// The client certificate, if there is one, is read again for each handshake; the CA file is read once.
func NewClient(files Files) (*tls.Config, error) {
	roots, caErr := files.loadCA()
	config := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots}
	if files.Cert == "" && files.Key == "" {
		if caErr != nil {
			return nil, caErr
		}
		return config, nil
	}
	pair, pairErr := files.loadKeyPair(x509.ExtKeyUsageClientAuth)
	if err := errors.Join(caErr, pairErr); err != nil {
		return nil, err
	}
	var current atomic.Pointer[tls.Certificate]
	current.Store(pair)
	// With Config.Certificates, crypto/tls would silently omit a certificate whose CA the server does not list. Sending it
	// anyway makes the server say why it is refused.
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if !isStream(files.Cert) && !isStream(files.Key) {
			if pair, err := files.loadKeyPair(x509.ExtKeyUsageClientAuth); err == nil {
				current.Store(pair)
			}
		}
		return current.Load(), nil
	}
	return config, nil
}

package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Server holds the current certificate of a server and the CAs of its clients. It is safe for concurrent use.
type Server struct {
	files Files
	// reloading keeps a slow Reload from replacing the result of a later one.
	reloading sync.Mutex
	current   atomic.Pointer[material]
}

// material is the content of the files at one time.
type material struct {
	pair *tls.Certificate
	// clientCAs is nil if the server does not ask for client certificates.
	clientCAs *x509.CertPool
}

// NewServer reads the files. It reports every problem at once.
func NewServer(files Files) (*Server, error) {
	s := &Server{files: files}
	if _, err := s.Reload(); err != nil {
		return nil, err
	}
	return s, nil
}

// Reload reads the files again and reports whether their content changed. It affects later handshakes only. After an
// error the previous content stays in use.
func (s *Server) Reload() (changed bool, err error) {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	for _, path := range []string{s.files.Cert, s.files.Key, s.files.CA} {
		if isStream(path) {
			return false, fmt.Errorf("TLS file %s: must be a regular file, because the server reloads it", path)
		}
	}
	pair, pairErr := s.files.loadKeyPair(x509.ExtKeyUsageServerAuth)
	clientCAs, caErr := s.files.loadCA()
	if err := errors.Join(pairErr, caErr); err != nil {
		return false, err
	}
	old := s.current.Load()
	if old != nil && slices.EqualFunc(old.pair.Certificate, pair.Certificate, bytes.Equal) && old.clientCAs.Equal(clientCAs) {
		return false, nil
	}
	s.current.Store(&material{pair, clientCAs})
	return true, nil
}

// Expires returns the expiry time of the certificate in use.
func (s *Server) Expires() time.Time { return s.current.Load().pair.Leaf.NotAfter }

// Config returns a configuration that follows reloads and offers the given ALPN protocols, in order of preference. If
// there is a CA file, a client may present a certificate, and the handshake fails unless it verifies.
func (s *Server) Config(protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			m := s.current.Load()
			config := &tls.Config{
				MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*m.pair}, NextProtos: protocols,
				// Every connection then presents its certificate, and it is verified against the current CAs.
				SessionTicketsDisabled: true,
			}
			if m.clientCAs != nil {
				config.ClientAuth = tls.VerifyClientCertIfGiven
				config.ClientCAs = m.clientCAs
			}
			return config, nil
		},
	}
}

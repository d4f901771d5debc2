package cluster

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// secureName is the name in the certificate. Nodes change their addresses, so clients verify this name instead.
const secureName = "memory-graph.test"

// Security holds the generated secrets of servers that run with TLS, an API key and encryption at rest.
type Security struct {
	// CertFile is a self-signed certificate that is valid for a server and for a client, and KeyFile its key.
	CertFile, KeyFile string
	// APIKey has the role operator.
	APIKey string
	// EncryptionKey is the content of the key file.
	EncryptionKey string

	encryptionKeyFile string
	roots             *x509.CertPool
}

// NewSecurity generates the secrets and writes their files into dir, which must exist.
func NewSecurity(dir string) (*Security, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate a TLS key: %w", err)
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: secureName}, DNSNames: []string{secureName},
		// Clock faults move a node's clock far in either direction.
		NotBefore: time.Now().AddDate(-50, 0, 0), NotAfter: time.Now().AddDate(50, 0, 0),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, fmt.Errorf("create a certificate: %w", err)
	}
	s := &Security{
		CertFile: filepath.Join(dir, "tls.pem"), KeyFile: filepath.Join(dir, "tls.key"), APIKey: randomKey(),
		EncryptionKey: randomKey(), encryptionKeyFile: filepath.Join(dir, "encryption.key"), roots: x509.NewCertPool(),
	}
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})
	s.roots.AppendCertsFromPEM(cert)
	return s, errors.Join(
		os.WriteFile(s.CertFile, cert, 0o600),
		os.WriteFile(s.KeyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600),
		os.WriteFile(s.encryptionKeyFile, []byte(s.EncryptionKey+"\n"), 0o600),
	)
}

func randomKey() string {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	return hex.EncodeToString(key)
}

// ClientTLS returns a configuration that trusts only these servers.
func (s *Security) ClientTLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: s.roots, ServerName: secureName}
}

// env returns the variables of both servers and client commands. A nil Security has none.
func (s *Security) env() []string {
	if s == nil {
		return nil
	}
	return []string{
		"TLS_CERT_PATH=" + s.CertFile, "TLS_KEY_PATH=" + s.KeyFile, "API_KEYS=" + s.APIKey,
		"ENCRYPTION_KEY_FILE=" + s.encryptionKeyFile,
		"MEMORY_GRAPH_TLS_CA=" + s.CertFile, "MEMORY_GRAPH_TLS_SERVER_NAME=" + secureName, "MEMORY_GRAPH_API_KEY=" + s.APIKey,
	}
}

// dialOptions returns the options of a gRPC client. A nil Security has none.
func (s *Security) dialOptions() []grpc.DialOption {
	if s == nil {
		return nil
	}
	return []grpc.DialOption{
		grpc.WithTransportCredentials(credentials.NewTLS(s.ClientTLS())), grpc.WithPerRPCCredentials(bearer(s.APIKey)),
	}
}

// bearer sends an API key with every call.
type bearer string

func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(b)}, nil
}

func (bearer) RequireTransportSecurity() bool { return true }

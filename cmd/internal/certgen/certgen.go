// Package certgen creates a private CA, and server and client certificates that it signs, for `memory-graph tls`.
//
// A directory holds the CA as ca.pem and ca.key, and each certificate as NAME.pem and NAME.key. Keys are ECDSA P-256,
// readable by their owner only. The package never replaces a CA, and replaces a certificate only on request. It knows
// nothing of flags, or of what a server allows the holder of a certificate to do.
package certgen

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
)

const (
	caName = "ca"
	// backdate tolerates a verifier whose clock is behind.
	backdate = time.Hour
)

// Files describes a certificate that was written.
type Files struct {
	Cert    string    `json:"cert"`
	Key     string    `json:"key"`
	Subject string    `json:"subject"`
	Hosts   []string  `json:"hosts,omitempty"`
	Expires time.Time `json:"expires"`
}

// A CA signs certificates into its directory.
type CA struct {
	dir  string
	pair tls.Certificate
}

// CreateCA creates dir if necessary, and a CA in it. It fails with fs.ErrExist if there is one.
func CreateCA(dir string, validFor time.Duration) (Files, error) {
	if err := checkAbsent(dir, caName); err != nil {
		return Files{}, fmt.Errorf("%w; a CA is never replaced, so choose another --dir", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Files{}, err
	}
	// The random suffix keeps two CAs distinguishable in one trust file, as during a rotation.
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "memory-graph CA " + rand.Text()[:8]}, NotAfter: time.Now().Add(validFor),
		IsCA: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	return write(dir, caName, template, nil)
}

// OpenCA reads the CA in dir. It fails with fs.ErrNotExist if one of its files is missing.
func OpenCA(dir string) (*CA, error) {
	certPath, keyPath := paths(dir, caName)
	cert, certErr := readText(certPath)
	key, keyErr := readText(keyPath)
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	switch {
	case err != nil:
		return nil, fmt.Errorf("CA %s: %w", certPath, err)
	case !pair.Leaf.IsCA:
		return nil, fmt.Errorf("%s is not a CA certificate", certPath)
	case time.Now().After(pair.Leaf.NotAfter):
		return nil, fmt.Errorf("CA %s expired at %s", certPath, pair.Leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	return &CA{dir, pair}, nil
}

// Issue signs a certificate, which expires no later than the CA. Unless replace is set, it fails with fs.ErrExist if
// one of its files exists.
func (ca *CA) Issue(r Request, validFor time.Duration, replace bool) (Files, error) {
	if !replace {
		if err := r.CheckAbsent(ca.dir); err != nil {
			return Files{}, err
		}
	}
	template := r.template
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.NotAfter = time.Now().Add(validFor)
	if template.NotAfter.After(ca.pair.Leaf.NotAfter) {
		template.NotAfter = ca.pair.Leaf.NotAfter
	}
	return write(ca.dir, r.name, &template, &ca.pair)
}

// write generates a key, has issuer sign its certificate, and writes both. A nil issuer means self-signed.
func write(dir, name string, template *x509.Certificate, issuer *tls.Certificate) (Files, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Files{}, err
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	template.NotBefore = time.Now().Add(-backdate)
	template.BasicConstraintsValid = true
	certDER, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	if err != nil {
		return Files{}, fmt.Errorf("sign the certificate %s: %w", name, err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Files{}, err
	}
	f := Files{Subject: template.Subject.String(), Expires: template.NotAfter.UTC().Truncate(time.Second)}
	f.Hosts = append(f.Hosts, template.DNSNames...)
	for _, ip := range template.IPAddresses {
		f.Hosts = append(f.Hosts, ip.String())
	}
	f.Cert, f.Key = paths(dir, name)
	// Both files are complete before either is renamed, so that a full disk cannot leave a mismatched pair.
	keyTemp, err := writeTemp(dir, &pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}, 0o600)
	if err != nil {
		return Files{}, err
	}
	defer os.Remove(keyTemp)
	certTemp, err := writeTemp(dir, &pem.Block{Type: "CERTIFICATE", Bytes: certDER}, 0o644)
	if err != nil {
		return Files{}, err
	}
	defer os.Remove(certTemp)
	if err := os.Rename(keyTemp, f.Key); err != nil {
		return Files{}, err
	}
	return f, os.Rename(certTemp, f.Cert)
}

func writeTemp(dir string, block *pem.Block, mode fs.FileMode) (path string, err error) {
	file, err := os.CreateTemp(dir, ".new-")
	if err != nil {
		return "", err
	}
	if err := errors.Join(pem.Encode(file, block), file.Chmod(mode), file.Sync(), file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return file.Name(), nil
}

func paths(dir, name string) (cert, key string) {
	return filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key")
}

func checkAbsent(dir, name string) error {
	cert, key := paths(dir, name)
	for _, path := range []string{cert, key} {
		if _, err := os.Lstat(path); err == nil {
			return fmt.Errorf("%s: %w", path, fs.ErrExist)
		}
	}
	return nil
}

func readText(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if text, err = textfile.Decode(text); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

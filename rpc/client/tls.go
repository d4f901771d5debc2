package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tlsconfig"
)

// TLSFiles names the PEM files of a client. All are optional.
type TLSFiles struct {
	// CA holds the authorities that sign the servers' certificates. Without it the system's are trusted.
	CA string
	// Cert and Key are a client certificate and its private key. They are read again for each new connection, so they can
	// be renewed while the client runs.
	Cert, Key string
}

// Load reads the files and returns a TLS 1.3 configuration for [Config.TLS].
func (f TLSFiles) Load() (*tls.Config, error) {
	return tlsconfig.NewClient(tlsconfig.Files{Cert: f.Cert, Key: f.Key, CA: f.CA})
}

// impliedTLS returns the configuration that https URLs ask for, or nil if there is none among the places.
func impliedTLS(places []place) (*tls.Config, error) {
	for _, p := range places {
		if p.https != places[0].https {
			return nil, errors.New("client: either all addresses or none must be https URLs")
		}
	}
	if !places[0].https {
		return nil, nil
	}
	return TLSFiles{}.Load()
}

// transportOptions returns the dial options that depend on the endpoint. gRPC verifies the server's certificate against
// the authority.
func (c Config) transportOptions(e endpoint) []grpc.DialOption {
	if c.TLS == nil {
		return []grpc.DialOption{grpc.WithTransportCredentials(plaintext{insecure.NewCredentials()}), grpc.WithAuthority(e.host)}
	}
	config := c.TLS.Clone()
	config.ServerName = cmp.Or(config.ServerName, e.host)
	return []grpc.DialOption{grpc.WithTransportCredentials(credentials.NewTLS(config)), grpc.WithAuthority(config.ServerName)}
}

// plaintext is gRPC's insecure credentials, with a clear error if the server requires TLS.
type plaintext struct {
	credentials.TransportCredentials
}

func (p plaintext) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := p.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, err
	}
	return &plaintextConn{Conn: conn}, info, nil
}

func (p plaintext) Clone() credentials.TransportCredentials { return p }

// tlsAlertRecord is the first byte of a TLS alert. An HTTP/2 server starts with a small SETTINGS frame, whose first byte
// is 0.
const tlsAlertRecord = 0x15

var errTLSRequired = errors.New("the server requires TLS, but the client sent plaintext")

type plaintextConn struct {
	net.Conn
	answered bool
}

func (c *plaintextConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if !c.answered && n > 0 {
		c.answered = true
		if b[0] == tlsAlertRecord {
			return 0, errTLSRequired
		}
	}
	return n, err
}

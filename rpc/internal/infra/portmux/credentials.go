package portmux

import (
	"context"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"
)

// Credentials are the transport credentials of a gRPC server behind a Mux with TLS. They perform no handshake: they give
// handlers the result of the Mux's as [credentials.TLSInfo], and refuse any other connection. A wrapper between the Mux
// and gRPC must have a method NetConn that returns the connection it wraps.
type Credentials struct{}

var _ credentials.TransportCredentials = Credentials{}

// ServerHandshake returns c unchanged, with its TLS state.
func (Credentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	for inner := c; ; {
		switch conn := inner.(type) {
		case *tlsConn:
			level := credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}
			return c, credentials.TLSInfo{State: conn.ConnectionState(), CommonAuthInfo: level}, nil
		case interface{ NetConn() net.Conn }:
			inner = conn.NetConn()
		default:
			return nil, nil, errPlaintext
		}
	}
}

// ClientHandshake always fails.
func (Credentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("portmux: these credentials are for servers")
}

// Info names the protocol.
func (Credentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone returns c, which has no state.
func (c Credentials) Clone() credentials.TransportCredentials { return c }

// OverrideServerName does nothing on a server.
func (Credentials) OverrideServerName(string) error { return nil }

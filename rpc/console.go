package rpc

import (
	"context"
	"errors"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/console"
)

// ConsoleConfig configures the web console at /ui/. The zero value serves it, with sign-in by key.
type ConsoleConfig struct {
	// Off disables the console.
	Off bool
	// OIDCClientID adds sign-in with the issuer of [Credentials], where the console is registered under this id.
	OIDCClientID string
	// OIDCClientSecret returns the client's secret at each sign-in; nil for a public client.
	OIDCClientSecret func() (string, error)
	// OIDCScopes are requested in addition to openid.
	OIDCScopes []string
	// SignInSecrets returns the secrets that authenticate the cookie of a user with a large OIDC token. The first one
	// signs, and every node must have it. If it is nil, cookies hold the whole token, which can exceed a proxy's
	// header limit.
	SignInSecrets func() [][]byte
}

// Commands is the code of the memory-graph command line that the server runs too. Other programs leave it zero.
type Commands = console.Commands

func (c Config) validateConsole() error {
	switch o := c.Console; {
	case o.OIDCClientID == "" && (o.OIDCClientSecret != nil || len(o.OIDCScopes) > 0):
		return errors.New("an OIDC client secret or scope is set without an OIDC client id")
	case o.OIDCClientID != "" && c.Credentials.OIDCIssuer == "":
		return errors.New("an OIDC client id is set without an OIDC issuer")
	case o.OIDCClientSecret != nil:
		_, err := o.OIDCClientSecret()
		return err
	}
	return nil
}

// mountConsole serves the console through the gateway, and makes it the home page.
func (s *Server) mountConsole() (err error) {
	c := s.cfg.Console
	credentials := s.cfg.Credentials
	if c.Off {
		return nil
	}
	oidc := console.OIDCConfig{
		Issuer: credentials.OIDCIssuer, Audience: credentials.OIDCAudience,
		ClientID: c.OIDCClientID, ClientSecret: c.OIDCClientSecret, Scopes: c.OIDCScopes,
	}
	if c.SignInSecrets != nil && oidc.Issuer != "" {
		oidc.Ticket = s.authenticator.Ticket
	}
	if oidc.ClientID != "" {
		oidc.Client, err = auth.NewIssuerClient(credentials.oidc())
		if err != nil {
			return err
		}
	}
	handler, err := console.New(console.Config{
		AuthorizeWork: s.authorizeConsoleWork, NodeID: s.cfg.NodeID,
		Conn: s.gateway.Conn(), CookieKey: s.cookieKey, TLS: s.cfg.TLS.CertFile != "", OIDC: oidc, Logger: s.logger,
		BasePath: s.cfg.HTTP.basePath(), Evaluation: s.evaluation, Commands: s.cfg.Commands,
	})
	if err != nil {
		return err
	}
	s.gateway.MountHome(console.Path, handler)
	return nil
}

// ticketKeys returns the keys of the tickets that replace large tokens in cookies, or nil if this node accepts none.
// The cookie key alone would not do: it is in every backup.
func (s *Server) ticketKeys() (keys [][]byte) {
	key := s.cookieKey()
	if key == nil || s.cfg.Console.Off || s.cfg.Console.SignInSecrets == nil {
		return nil
	}
	for _, secret := range s.cfg.Console.SignInSecrets() {
		keys = append(keys, subject.Digester{Key: [32]byte(key)}.Sum("console ticket "+string(secret)))
	}
	return keys
}

// cookieKey derives the key of the console's cookies from the cluster's secret, so that every node has the same one.
func (s *Server) cookieKey() []byte {
	key := s.machine.Store().System().Key
	if key == [len(key)]byte{} {
		return nil
	}
	return subject.Digester{Key: key}.Sum("console cookie")
}

// authorizeConsoleWork implements [console.Config.AuthorizeWork]. Work records its model calls as asides, so it needs what
// RecordAside needs, and a refusal is audited as one of that method.
func (s *Server) authorizeConsoleWork(request context.Context) (console.Launcher, error) {
	const method = graphgrpc.CallService_RecordAside_FullMethodName
	md, _ := metadata.FromOutgoingContext(request)
	incoming := metadata.NewIncomingContext(metadata.NewOutgoingContext(request, nil), md)
	c := newCall(method)
	_, _, err := s.serveUnary(incoming, method, &pb.RecordAsideRequest{ValidateOnly: true}, func(ctx context.Context, _ any) (any, error) {
		caller := txn.CallOf(ctx)
		c.Identity = caller.Identity
		c.Tenant, c.TenantName = caller.Tenant, caller.TenantName
		return &pb.RecordAsideResponse{}, nil
	})
	if err != nil {
		return nil, err
	}
	// The work inherits only the visitor's identity. The request's read index, above all, would make its reads stale.
	ctx := s.stop
	if visitor, ok := peer.FromContext(request); ok {
		ctx = peer.NewContext(ctx, visitor)
	}
	return func(auditMethod string, nodeIDs []string, work func(context.Context) error) error {
		c.Method = auditMethod
		audited := s.newAuditedCall(incoming, c, auditAct)
		if err := audited.observe(&pb.BatchGetNodesRequest{NodeIds: nodeIDs}); err != nil {
			audited.finish(err)
			st, _ := toStatus(err)
			return st
		}
		audited.ctx = ctx
		run := stage{"work", func(ctx context.Context, _ *call, _ chain) error { return work(metadata.NewOutgoingContext(ctx, md)) }}
		s.streams.Go(func() { audited.finish(s.recoverPanics(ctx, c, chain{run})) })
		return nil
	}, nil
}

package rpc

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/keys"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// Credentials configures authentication. The zero value is an open server, where a caller without a credential is an
// operator. Keys that KeyService created, and verified client certificates that name a role, are always accepted.
type Credentials struct {
	// Required refuses callers without a credential, except for health checks.
	Required bool
	// StaticKeys returns keys with the role operator; nil for none. The server calls it at startup, and again every
	// second while keys are in use.
	StaticKeys func() ([]string, error)
	// OIDCIssuer and OIDCAudience accept the tokens that an OpenID Connect provider issues for this service.
	OIDCIssuer, OIDCAudience string
	// OIDCTenantClaim names the claim with the tenant, which every token must then have. If it is empty, the claim
	// `tenant` is used, and a token without it belongs to the default tenant.
	OIDCTenantClaim string
	// OIDCRoleClaim names the claims, separated by commas, with the user's roles or groups. If it is empty, the claim
	// `role` is used, and with an OIDCRoleMap also `groups` and `roles`.
	OIDCRoleClaim string
	// OIDCRoleMap has up to 1,000 rules NAME=ROLE[:TENANT], where NAME is a value of a role claim, email:ADDRESS or
	// domain:DOMAIN. The highest role wins. Only if it is empty does the name of a role grant that role.
	OIDCRoleMap []string
	// OIDCDefaultRole is the ROLE[:TENANT] of a token that gets no other role. If it is empty, that token has none.
	OIDCDefaultRole string
}

func (c Credentials) oidc() auth.OIDCConfig {
	return auth.OIDCConfig{
		Issuer: c.OIDCIssuer, Audience: c.OIDCAudience, TenantClaim: c.OIDCTenantClaim, RoleClaim: c.OIDCRoleClaim,
		RoleMap: strings.Join(c.OIDCRoleMap, "\n"), DefaultRole: c.OIDCDefaultRole,
	}
}

func (c Credentials) validate() error {
	return errors.Join(c.validateStaticKeys(), c.oidc().Validate())
}

func (c Credentials) validateStaticKeys() error {
	if c.StaticKeys == nil {
		return nil
	}
	keys, err := c.StaticKeys()
	if err != nil {
		return err
	}
	return auth.CheckStaticKeys(keys)
}

func (s *Server) newAuthenticator() (*auth.Authenticator, error) {
	c := s.cfg.Credentials
	barrier := func(ctx context.Context) error { return s.engine.Barrier(ctx) } // the engine is created later
	cache := &keys.Cache{Store: s.machine.Store(), Barrier: barrier}
	return auth.New(auth.Config{
		Required: c.Required, StaticKeys: c.StaticKeys, OIDC: c.oidc(), Keys: cache, Now: s.cfg.Clock, Logger: s.logger,
		TicketKeys: s.ticketKeys,
	})
}

// identify authenticates the caller and checks that it has the role that the method needs.
func (s *Server) identify(ctx context.Context, c *call, next chain) error {
	role := requiredRole(c.fullMethod)
	if role == auth.None {
		return next.run(ctx, c)
	}
	credential, err := s.authenticate(ctx, c)
	if err != nil {
		return err
	}
	if credential.NoRoleCause != "" {
		denied := &auth.RoleError{Action: c.Method, Required: role, Actual: c.Identity.Role}
		return deniedStatus(denied.Error()+": "+credential.NoRoleCause, role)
	}
	if err := c.Identity.Require(role, c.Method); err != nil {
		return err
	}
	c.checkCredential = credential.Check
	if c.stream == nil || credential.Check == nil {
		return next.run(ctx, c)
	}
	ctx, stop := cancelOnExpiry(ctx, credential.Check)
	defer stop()
	return txn.WithCancelCause(ctx, next.run(ctx, c))
}

// checkRevocation checks a key of the cluster again. A node that was away first catches up, because the key may have been
// revoked meanwhile.
func (s *Server) checkRevocation(ctx context.Context, c *call, next chain) error {
	hasKey := c.checkCredential != nil && auth.IsKeyID(c.Identity.CredentialID)
	if !hasKey || !c.needsLeader() {
		return next.run(ctx, c)
	}
	if !s.log.CaughtUp() {
		if err := s.engine.Barrier(ctx); err != nil {
			return err
		}
	}
	if err := c.checkCredential(); err != nil { // also without a barrier: the node may have caught up since "identity"
		c.Identity.Role = auth.None // as after a refusal there, for the audit log and senders
		return err
	}
	return next.run(ctx, c)
}

func requiredRole(fullMethod string) auth.Role {
	if role, known := methodRoles[fullMethod]; known {
		return role
	}
	return auth.Operator
}

// authenticate sets the identity of a call, as far as it is known also after an error.
func (s *Server) authenticate(ctx context.Context, c *call) (credential auth.Credential, err error) {
	defer s.panicToError(c, &err) // refuseUnauthenticated calls it outside the chain
	if identity, isJob := jobIdentity(ctx); isJob {
		c.Identity = identity
		return auth.Credential{Identity: identity}, nil
	}
	header := metadata.ValueFromIncomingContext(ctx, "authorization")
	credential, err = s.authenticator.Authenticate(ctx, header, clientCertificate(ctx))
	c.Identity = credential.Identity
	return credential, err
}

// refuseUnauthenticated refuses a unary gRPC call without a valid credential before its request is read. The stage
// "identity" checks the other calls again, because a credential may expire while the request arrives. It also checks
// their role, because the audit record of that refusal names what was asked for.
func (s *Server) refuseUnauthenticated(ctx context.Context, fullMethod string) error {
	if requiredRole(fullMethod) == auth.None {
		return nil
	}
	c := newCall(fullMethod)
	if _, err := s.authenticate(txn.WithCall(ctx, &c.Call), c); err != nil {
		return s.refuseAt(ctx, "identity", c, err)
	}
	return nil
}

// clientCertificate returns the caller's certificate if TLS has verified one.
func clientCertificate(ctx context.Context) *x509.Certificate {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.VerifiedChains) > 0 {
		return info.State.VerifiedChains[0][0]
	}
	return nil
}

// credentialCheckInterval is how often the credential of an idle stream is checked. It is also checked for every message.
const credentialCheckInterval = 250 * time.Millisecond

// cancelOnExpiry returns a context that is cancelled with the first error of check. stop must be called.
func cancelOnExpiry(parent context.Context, check func() error) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		ticker := time.NewTicker(credentialCheckInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				if err := panics.Catch(check); err != nil {
					cancel(err)
				}
			}
		}
	})
	return ctx, func() { cancel(nil); watcher.Wait() }
}

// isAnonymous reports whether a caller was let in without a credential, because the server has none.
func isAnonymous(c *call) bool { return c.Identity.CredentialID == "" && c.Identity.Role != auth.None }

// checkRoleTable returns an error that names the methods without a row in methodRoles.
func checkRoleTable(services map[string]grpc.ServiceInfo) error {
	var missing []string
	for service, info := range services {
		for _, m := range info.Methods {
			name := "/" + service + "/" + m.Name
			if _, ok := methodRoles[name]; !ok {
				missing = append(missing, name)
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing)
	return fmt.Errorf("proto/methods.txt has no row for %s", strings.Join(missing, ", "))
}

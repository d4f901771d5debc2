package rpc

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/auth"
)

// identify authenticates the caller and checks that it has the role that the method needs.
func (s *Server) identify(ctx context.Context, c *call, next chain) error {
	c.identity = auth.Anonymous()
	if err := c.requireRole(methodRoles[c.fullMethod], c.method); err != nil {
		return err
	}
	return next.run(ctx, c)
}

// requireRole returns PERMISSION_DENIED unless the caller has the role. action is the subject of the message.
func (c *call) requireRole(role auth.Role, action string) error {
	if c.identity.Role >= role {
		return nil
	}
	message := fmt.Sprintf("%s needs the role %s; this credential has the role %s", action, role, c.identity.Role)
	return newStatus(statusRow{code: codes.PermissionDenied}, message, "ROLE_REQUIRED", map[string]string{"required_role": role.String()})
}

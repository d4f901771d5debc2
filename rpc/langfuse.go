package rpc

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse"
)

// mountLangfuse serves Langfuse's public API through the gateway.
func (s *Server) mountLangfuse() {
	api := langfuse.New(langfuse.Config{
		Conn: s.gateway.Conn(), Secret: s.cookieKey, Clock: s.cfg.Clock, TLS: s.cfg.TLS.CertFile != "", Version: s.cfg.Version,
		Deny: func(message string) error { return deniedStatus(message, auth.Reader) }, BasePath: s.cfg.HTTP.basePath(),
		ShareRead: func(ctx context.Context, indexed bool) (context.Context, func()) {
			if indexed {
				return txn.ShareRead(ctx, usage.Name)
			}
			return txn.ShareRead(ctx, "")
		},
	})
	s.gateway.MountAPI(langfuse.Path, api.Serve)
	if !s.cfg.Console.Off {
		s.gateway.Mount("/project", langfuse.Pages())
	}
}

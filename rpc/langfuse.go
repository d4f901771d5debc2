package rpc

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse"
)

// mountLangfuse serves Langfuse's public API through the gateway.
func (s *Server) mountLangfuse() {
	api := langfuse.New(langfuse.Config{
		Conn: s.gateway.Conn(), Secret: s.cookieKey, Clock: s.cfg.Clock, TLS: s.cfg.TLS.CertFile != "", Version: s.cfg.Version,
		Deny: func(message string) error { return deniedStatus(message, auth.Reader) }, BasePath: s.cfg.HTTP.basePath(),
	})
	s.gateway.MountAPI(langfuse.Path, api.Serve)
	if !s.cfg.Console.Off {
		s.gateway.Mount("/project", langfuse.Pages())
	}
}

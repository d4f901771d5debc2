package program

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
)

// site is what an operator may set of a small HTTP server that is no node: the registry.
type site struct {
	addr, dataDir, keyFile, faults, logLevel string
	// keyVariable stands in for the file of keys.
	keyVariable string
}

// A keeper is such a server on its folder.
type keeper interface {
	http.Handler
	Serve(ctx context.Context, l net.Listener, h http.Handler) error
	Close() error
}

func (s *site) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.addr, "addr", s.addr, "host:port to listen on, port 0 for a free one")
	f.StringVar(&s.dataDir, "data-dir", s.dataDir, "folder that holds everything")
	f.StringVar(&s.keyFile, "api-key-file", "", "file with the keys that callers may have, one a line ("+s.keyVariable+" holds a key itself)")
	f.StringVar(&s.logLevel, "log-level", "info", strings.Join(logLevels(), ", "))
	f.StringVar(&s.faults, "faults", "", "misbehave, to test clients: latency=20ms,fail=0.1,lost=0.1,torn=0.1,twice=0.1,seed=7")
	_ = cmd.MarkFlagDirname("data-dir")
	_ = cmd.MarkFlagFilename("api-key-file")
}

// keys are those of the file, else of the variable. Without any only this machine may call.
func (s *site) keys(getenv func(string) string) (inbound.Keys, error) {
	text, from := getenv(s.keyVariable), s.keyVariable
	if s.keyFile != "" {
		from = "--api-key-file"
		var err error
		if text, err = readBounded(s.keyFile, maxSecretsBytes); err != nil {
			return inbound.Keys{}, fmt.Errorf("--api-key-file: %w", err)
		}
	}
	if text == "" && s.keyFile == "" {
		host, _, err := net.SplitHostPort(s.addr)
		if ip := net.ParseIP(host); err == nil && host != "localhost" && (ip == nil || !ip.IsLoopback()) {
			return inbound.Keys{}, fmt.Errorf("others than this machine may connect to --addr %s, and there is no key: name a file of keys with --api-key-file, or set %s", s.addr, s.keyVariable)
		}
		return inbound.Keys{}, nil
	}
	keys, err := inbound.ParseKeys(text)
	if err != nil {
		return keys, fmt.Errorf("%s: %w", from, err)
	}
	return keys, nil
}

// serveSite runs such a server until it is asked to stop.
func (p *program) serveSite(ctx context.Context, s *site, open func(folder string, keys inbound.Keys, logger hclog.Logger) (keeper, error)) (err error) {
	level, wrongLevel := parseLevel(s.logLevel)
	faults, wrongFaults := inbound.ParseFaults(s.faults)
	keys, wrongKeys := s.keys(p.getenv)
	if err := errors.Join(wrongLevel, wrongFaults, wrongKeys); err != nil {
		return err
	}
	p.started = true
	restrictFiles()
	logger := hclog.New(&hclog.LoggerOptions{Name: "memory-graph", Level: level, Output: p.stderr})
	l, err := net.Listen("tcp", s.addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%w; choose another port with --addr, 0 for a free one", err)
	}
	if err != nil {
		return err
	}
	server, err := open(s.dataDir, keys, logger)
	if err != nil {
		return errors.Join(err, l.Close())
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	if faults != (inbound.Faults{}) {
		logger.Warn("this server misbehaves because --faults asks for it", "faults", s.faults)
	}
	if keys.IsZero() {
		logger.Warn("no key is asked for: everybody on this machine may call")
	}
	_, _ = fmt.Fprintf(p.stdout, "ready http=%s data=%s\n", l.Addr(), quoted(s.dataDir))
	return server.Serve(ctx, l, faults.Wrap(server))
}

package config

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
)

// HTTPServer is what an operator may set of a small HTTP server that is no node: the registry.
type HTTPServer struct {
	Addr, DataDir, keyFile, FaultSpec, logLevel string
	// KeyVariable stands in for the file of keys.
	KeyVariable string

	// Load sets the remaining fields.
	Keys   inbound.Keys
	Faults inbound.Faults
	level  hclog.Level
}

func (s *HTTPServer) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.Addr, "addr", s.Addr, "host:port to listen on, port 0 for a free one")
	f.StringVar(&s.DataDir, "data-dir", s.DataDir, "folder that holds everything")
	f.StringVar(&s.keyFile, "api-key-file", "", "file with the keys that callers may have, one a line ("+s.KeyVariable+" holds a key itself)")
	f.StringVar(&s.logLevel, "log-level", "info", strings.Join(logLevels(), ", "))
	f.StringVar(&s.FaultSpec, "faults", "", "misbehave, to test clients: latency=20ms,fail=0.1,lost=0.1,torn=0.1,twice=0.1,seed=7")
	_ = cmd.MarkFlagDirname("data-dir")
	_ = cmd.MarkFlagFilename("api-key-file")
}

// readKeys are those of the file, else of the variable. Without any only this machine may call.
func (s *HTTPServer) readKeys(getenv func(string) string) (inbound.Keys, error) {
	text, from := getenv(s.KeyVariable), s.KeyVariable
	if s.keyFile != "" {
		from = "--api-key-file"
		var err error
		if text, err = readBounded(s.keyFile, maxSecretsBytes); err != nil {
			return inbound.Keys{}, fmt.Errorf("--api-key-file: %w", err)
		}
	}
	if text == "" && s.keyFile == "" {
		host, _, err := net.SplitHostPort(s.Addr)
		if ip := net.ParseIP(host); err == nil && host != "localhost" && (ip == nil || !ip.IsLoopback()) {
			return inbound.Keys{}, fmt.Errorf("others than this machine may connect to --addr %s, and there is no key: name a file of keys with --api-key-file, or set %s", s.Addr, s.KeyVariable)
		}
		return inbound.Keys{}, nil
	}
	keys, err := inbound.ParseKeys(text)
	if err != nil {
		return keys, fmt.Errorf("%s: %w", from, err)
	}
	return keys, nil
}

// Load parses the settings and reads the API keys. It reports every problem at once.
func (s *HTTPServer) Load(getenv func(string) string) error {
	var levelErr, faultsErr, keysErr error
	s.level, levelErr = parseLevel(s.logLevel)
	s.Faults, faultsErr = inbound.ParseFaults(s.FaultSpec)
	s.Keys, keysErr = s.readKeys(getenv)
	return errors.Join(levelErr, faultsErr, keysErr)
}

// NewLogger returns the server's logger, which writes to w. Load must have succeeded.
func (s *HTTPServer) NewLogger(w io.Writer) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Name: "memory-graph", Level: s.level, Output: w})
}

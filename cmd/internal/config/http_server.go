package config

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
)

// HTTPServer holds the settings of a standalone HTTP service: registry-server or vault-server.
type HTTPServer struct {
	Addr, DataDir, keyFile, FaultSpec, logLevel string
	// KeyVariable is the environment variable that holds an API key when --api-key-file is not given.
	KeyVariable string

	// Load sets the remaining fields.
	Keys   inbound.Keys
	Faults inbound.Faults
	level  hclog.Level
}

// AddFlags adds the flags to cmd. Addr and DataDir hold their defaults.
func (s *HTTPServer) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.Addr, "addr", s.Addr, "host:port to listen on; port 0 picks a free port")
	f.StringVar(&s.DataDir, "data-dir", s.DataDir, "data directory")
	f.StringVar(&s.keyFile, "api-key-file", "",
		"file with the accepted API keys, one per line (or set a key in "+s.KeyVariable+")")
	f.StringVar(&s.logLevel, "log-level", "info", strings.Join(logLevels(), ", "))
	f.StringVar(&s.FaultSpec, "faults", "",
		"inject faults, to test clients: latency=20ms,fail=0.1,lost=0.1,torn=0.1,twice=0.1,seed=7")
	_ = cmd.MarkFlagDirname("data-dir")
	_ = cmd.MarkFlagFilename("api-key-file")
}

// readKeys reads the API keys from the file, else from the variable. Without a key the server must listen on loopback.
func (s *HTTPServer) readKeys(getenv func(string) string) (inbound.Keys, error) {
	text, from := textfile.TrimBOM(getenv(s.KeyVariable)), s.KeyVariable
	if s.keyFile != "" {
		from = "--api-key-file"
		var err error
		if text, err = setting.ReadText(s.keyFile, setting.MaxSecretsBytes); err != nil {
			return inbound.Keys{}, fmt.Errorf("--api-key-file: %w", err)
		}
	}
	if text == "" && s.keyFile == "" {
		host, _, err := net.SplitHostPort(s.Addr)
		isLocal := host == "localhost" || net.ParseIP(host).IsLoopback()
		if err == nil && !isLocal {
			return inbound.Keys{}, fmt.Errorf("--addr %s is reachable from other hosts, but no API key is set: "+
				"use --api-key-file or set %s", s.Addr, s.KeyVariable)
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

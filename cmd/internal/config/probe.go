package config

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// ContainerServerFlags returns the flags of the server that is this container's main process. It reports false outside
// the image, and if that process is no server.
func ContainerServerFlags(self string, getenv func(string) string) (flags []string, found bool) {
	if getenv(DefaultHostVariable) == "" {
		return nil, false
	}
	commandLine, err := os.ReadFile("/proc/1/cmdline")
	if err != nil {
		return nil, false
	}
	// With `docker run --init`, the server's command line is the end of the init's.
	args := strings.Split(strings.TrimSuffix(string(commandLine), "\x00"), "\x00")
	for i := 1; i < len(args); i++ {
		if filepath.Base(args[i-1]) == filepath.Base(self) && (args[i] == "server" || args[i] == "dev") {
			return args[i+1:], true
		}
	}
	return nil, false
}

// LocalAddress returns the address at which this machine reaches a server with these flags and this environment.
func LocalAddress(flags []string, getenv func(string) string) (string, error) {
	var c Config
	cmd := &cobra.Command{FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	cmd.Flags().StringVar(&c.GRPCHost, "grpc-host", DefaultHost, "")
	cmd.Flags().IntVar(&c.GRPCPort, "grpc-port", DefaultGRPCPort, "")
	AddFileFlags(cmd)
	if err := cmd.ParseFlags(flags); err != nil {
		return "", fmt.Errorf("the server's flags: %w", err)
	}
	// Every other setting is unknown to cmd. The server reports invalid ones; they must not fail a probe.
	_, _ = resolveFlags(cmd, getenv)
	if c.GRPCPort == 0 {
		return "", errors.New("the server's settings name no fixed port: set GRPC_PORT, or pass --address")
	}
	if IsUnspecified(c.GRPCHost) {
		c.GRPCHost = DefaultHost // "::" includes IPv4
	}
	return net.JoinHostPort(c.GRPCHost, strconv.Itoa(c.GRPCPort)), nil
}

// ContainerServerKey returns the key that this container's server has generated, if address is that server's. It
// returns "" otherwise, and outside the image, so that the key is sent to no other server.
func ContainerServerKey(self, address string, getenv func(string) string) string {
	if getenv(DefaultHostVariable) == "" {
		return ""
	}
	flags, _ := ContainerServerFlags(self, getenv) // without them, the environment still describes the server
	var c Config
	cmd := &cobra.Command{FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	c.AddFlags(cmd)
	c.Peers.AddFlags(cmd)
	cmd.Flags().BoolVar(&c.InMemory, "in-memory", false, "")
	AddFileFlags(cmd)
	if cmd.ParseFlags(flags) != nil {
		return ""
	}
	_, _ = Load(cmd, &c, getenv) // the server reports invalid settings
	host, port, _ := net.SplitHostPort(address)
	isServersHost := host == c.GRPCHost || IsUnspecified(c.GRPCHost) && IsLoopbackHost(host)
	if c.GeneratedKeyFile() == "" || !isServersHost || port != strconv.Itoa(c.GRPCPort) {
		return ""
	}
	return c.StaticKey()
}

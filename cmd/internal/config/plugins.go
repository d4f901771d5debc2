package config

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
)

// Plugins holds one node's plugin settings. Which plugins are enabled is replicated state: see `memory-graph plugin`.
type Plugins struct {
	Dirs []string
	// Pins are NAME=SHA256, grants are NAME=GRANT, and KeyFiles are paths of public keys.
	Pins, grants, KeyFiles []string
	Timeout                time.Duration
	Memory                 Size
}

// The syntax of --plugin-sha256 and --plugin-allow.
var (
	pinPattern   = regexp.MustCompile(`^[a-z0-9_-]{1,64}=[0-9a-f]{64}$`)
	grantPattern = regexp.MustCompile(`^[a-z0-9_-]{1,64}=(clock|random)$`)
)

const mebibyte = 1 << 20

// defaultPlugins returns the default plugin settings.
func defaultPlugins() Plugins {
	return Plugins{Timeout: plugin.DefaultTimeout, Memory: module.DefaultMemoryMiB * mebibyte}
}

// addFlags adds the flags to cmd, with the current values as defaults.
func (c *Plugins) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&c.Dirs, "plugin-dirs", nil,
		"comma-separated directories of plugins; each plugin is a file, "+
			"or a directory with plugin.json and plugin.wasm (PLUGIN_DIRS)")
	f.StringSliceVar(&c.Pins, "plugin-sha256", nil,
		"comma-separated NAME=SHA256: accept only this module for the named plugin (PLUGIN_SHA256)")
	f.StringSliceVar(&c.KeyFiles, "plugin-keys", nil,
		"comma-separated public key files: accept only plugins that one of the keys has signed, "+
			"or that --plugin-sha256 pins (PLUGIN_KEYS)")
	f.StringSliceVar(&c.grants, "plugin-allow", nil,
		"comma-separated NAME=clock or NAME=random: grant a capability that a plugin requests; a module that requests more does not start (PLUGIN_ALLOW)")
	f.DurationVar(&c.Timeout, "plugin-timeout", c.Timeout, "timeout of one plugin call (PLUGIN_TIMEOUT_MS)")
	f.Var(&c.Memory, "plugin-memory", "memory limit of one module instance, such as 32MiB (PLUGIN_MEMORY)")
	_ = cmd.MarkFlagDirname("plugin-dirs")
	_ = cmd.MarkFlagFilename("plugin-keys")
}

// Validate reports every problem at once.
func (c *Plugins) Validate() error {
	var problems problemList
	for _, dir := range c.Dirs {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			problems = append(problems, fmt.Errorf("--plugin-dirs: %s is not a readable directory", dir))
		}
	}
	for _, pin := range c.Pins {
		problems.addIf(!pinPattern.MatchString(pin),
			"--plugin-sha256 %q: want NAME=SHA256, 64 hex digits; see: memory-graph plugin validate FILE", pin)
	}
	if _, err := c.signers(); err != nil {
		problems = append(problems, err)
	}
	for _, grant := range c.grants {
		problems.addIf(!grantPattern.MatchString(grant),
			"--plugin-allow %q: want NAME=clock or NAME=random", grant)
	}
	problems.addIf(c.Timeout < time.Millisecond,
		"--plugin-timeout is %v, must be at least 1ms", c.Timeout)
	problems.addIf(c.Memory < mebibyte || c.Memory > module.MaxMemoryMiB*mebibyte,
		"--plugin-memory is %v, must be 1MiB to %dMiB", &c.Memory, module.MaxMemoryMiB)
	return errors.Join(problems...)
}

// Allows reports whether the operator grants a capability to the named plugin.
func (c *Plugins) Allows(name string, g module.Grant) bool {
	return slices.Contains(c.grants, name+"="+string(g))
}

// signers reads the trusted keys. It returns none if signatures are not required.
func (c *Plugins) signers() (all []ed25519.PublicKey, err error) {
	for _, file := range c.KeyFiles {
		keys, readErr := readPublicKeys(file)
		if readErr != nil {
			err = errors.Join(err, fmt.Errorf("--plugin-keys: %w", readErr))
		}
		all = append(all, keys...)
	}
	return all, err
}

// pinned returns the required digests by plugin name.
func (c *Plugins) pinned() map[string]string {
	pins := map[string]string{}
	for _, pin := range c.Pins {
		name, digest, _ := strings.Cut(pin, "=")
		pins[name] = digest
	}
	return pins
}

// MemoryMiB returns the memory limit of one module instance, in whole MiB.
func (c *Plugins) MemoryMiB() int { return int(c.Memory / mebibyte) }

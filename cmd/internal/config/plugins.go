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

// Plugins is what the operator of a node may set of plugins. Which of them run is the cluster's, see `memory-graph plugin`.
type Plugins struct {
	Dirs []string
	// Pins are name=sha256, grants are name=grant, keys are files with public keys.
	Pins, grants, KeyFiles []string
	Timeout                time.Duration
	Memory                 Size
}

// Names and digests as flags have them.
var (
	pinPattern   = regexp.MustCompile(`^[a-z0-9_-]{1,64}=[0-9a-f]{64}$`)
	grantPattern = regexp.MustCompile(`^[a-z0-9_-]{1,64}=(clock|random)$`)
)

const mebibyte = 1 << 20

// defaultPlugins are the settings about which nobody has said anything.
func defaultPlugins() Plugins {
	return Plugins{Timeout: plugin.DefaultTimeout, Memory: module.DefaultMemoryMiB * mebibyte}
}

// addFlags offers them, with the values that they have as defaults.
func (c *Plugins) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&c.Dirs, "plugin-dirs", nil, "folders with plugins, separated by commas: each a file, or a folder with plugin.json and plugin.wasm (PLUGIN_DIRS)")
	f.StringSliceVar(&c.Pins, "plugin-sha256", nil, "NAME=SHA256, separated by commas: the one module that this node takes for a plugin of that name (PLUGIN_SHA256)")
	f.StringSliceVar(&c.KeyFiles, "plugin-keys", nil, "files with public keys, separated by commas: this node takes only plugins that one of them has signed, or --plugin-sha256 names (PLUGIN_KEYS)")
	f.StringSliceVar(&c.grants, "plugin-allow", nil, "NAME=clock or NAME=random, separated by commas: what a plugin gets that asks for it (PLUGIN_ALLOW)")
	f.DurationVar(&c.Timeout, "plugin-timeout", c.Timeout, "how long a plugin may take for one call (PLUGIN_TIMEOUT_MS)")
	f.Var(&c.Memory, "plugin-memory", "memory that one instance of a module may have, as 32MiB (PLUGIN_MEMORY)")
	_ = cmd.MarkFlagDirname("plugin-dirs")
}

// Validate reports every problem at once.
func (c *Plugins) Validate() error {
	var problems []error
	for _, dir := range c.Dirs {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			problems = append(problems, fmt.Errorf("--plugin-dirs: %s is no folder that can be read", dir))
		}
	}
	for _, pin := range c.Pins {
		if !pinPattern.MatchString(pin) {
			problems = append(problems, fmt.Errorf("--plugin-sha256 %q: want NAME=SHA256, 64 hex digits; see: memory-graph plugin validate FILE", pin))
		}
	}
	if _, err := c.signers(); err != nil {
		problems = append(problems, err)
	}
	for _, grant := range c.grants {
		if !grantPattern.MatchString(grant) {
			problems = append(problems, fmt.Errorf("--plugin-allow %q: want NAME=clock or NAME=random", grant))
		}
	}
	if c.Timeout < time.Millisecond {
		problems = append(problems, fmt.Errorf("--plugin-timeout is %v, at least 1ms", c.Timeout))
	}
	if c.Memory < mebibyte || c.Memory > module.MaxMemoryMiB*mebibyte {
		problems = append(problems, fmt.Errorf("--plugin-memory is %v, 1MiB to %dMiB", &c.Memory, module.MaxMemoryMiB))
	}
	return errors.Join(problems...)
}

// Allows says whether the operator grants something to a plugin.
func (c *Plugins) Allows(name string, g module.Grant) bool {
	return slices.Contains(c.grants, name+"="+string(g))
}

// signers are the keys one of which must have signed a plugin; none when nobody has to.
func (c *Plugins) signers() (all []ed25519.PublicKey, err error) {
	for _, file := range c.KeyFiles {
		keys, wrong := readPublicKeys(file)
		if wrong != nil {
			err = errors.Join(err, fmt.Errorf("--plugin-keys: %w", wrong))
		}
		all = append(all, keys...)
	}
	return all, err
}

// pinned are the digests that plugins must have, by name.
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

package config

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Flags that control how settings are loaded or shown, and are not settings themselves.
const (
	flagConfig      = "config"
	flagPrintConfig = "print-config"
	flagHelp        = "help"
)

// FileVariable names the configuration file when --config is not given.
const FileVariable = "MEMORY_GRAPH_CONFIG"

// IsSetting reports whether a flag is a setting, and so a valid key of the configuration file.
func IsSetting(flag string) bool {
	return flag != flagConfig && flag != flagPrintConfig && flag != flagHelp
}

// Origins maps the name of a flag to the source of its value. A flag that has its static default is absent.
type Origins map[string]string

// AddFileFlags adds --config and --print-config to cmd. It returns where the value of --print-config is stored.
func AddFileFlags(cmd *cobra.Command) (printConfig *bool) {
	f := cmd.Flags()
	f.String(flagConfig, "", "YAML configuration file ("+FileVariable+")")
	_ = cmd.MarkFlagFilename(flagConfig, "yaml", "yml")
	return f.Bool(flagPrintConfig, false, "print the effective settings and the source of each, then exit")
}

// Load completes c, whose flags cmd has parsed: it fills the remaining settings from the environment and the
// configuration file, reads the secrets, and derives the defaults that depend on other settings. It reports every
// problem at once. The origins are valid even with an error, so that --print-config can show what was understood.
func Load(cmd *cobra.Command, c *Config, getenv func(string) string) (Origins, error) {
	otel := &otelEnv{getenv: getenv}
	from, err := resolveFlags(cmd, otel.lookup)
	c.Tracing.resolve(otel, from)
	c.Observatory.resolve(otel)
	c.Warnings = otel.warnings
	if !c.InMemory {
		c.Warnings = append(c.Warnings, keepImageData(&c.DataDir, getenv, from)...)
	}
	c.deriveMemory(from, os.DirFS("/"), getenv)
	c.quietRaft = c.Dev && !c.logJSON && from["log-level"] == ""
	c.readKeys(getenv)
	c.Embedding.endpoint.LocalHub = getenv(hubVariable)
	c.Warnings = append(c.Warnings, c.Embedding.warnings(from)...)
	c.Embedding.endpoint.AssumeIdle = getenv(assumeIdleVariable) != ""
	err = errors.Join(err, c.Encryption.load())
	c.Warnings = append(c.Warnings, c.Encryption.warnings(c.DataDir)...)
	if mayHavePeers(cmd) {
		c.Peers.readSecrets(getenv)
		c.Peers.derive(from)
	}
	return from, err
}

// resolveFlags sets each flag that was not given on the command line from the environment, else from the file, else
// from the image's defaults, and returns the source of each value. It reports every problem at once.
func resolveFlags(cmd *cobra.Command, getenv func(string) string) (Origins, error) {
	from := Origins{}
	cmd.Flags().Visit(func(f *pflag.Flag) { from[f.Name] = "flag --" + f.Name })
	environment := fromEnvironment(cmd, getenv, from)
	file := fromFile(cmd, getenv, from)
	return from, errors.Join(environment, file, fromImage(cmd, getenv, from))
}

// fromFile sets each flag that is still unset from the configuration file, if there is one.
func fromFile(cmd *cobra.Command, getenv func(string) string, from Origins) error {
	file := cmd.Flags().Lookup(flagConfig).Value
	if file.String() == "" {
		if err := file.Set(getenv(FileVariable)); err != nil { // through the flag, which expands ~
			return fmt.Errorf("%s: %w", FileVariable, err)
		}
	}
	path := file.String()
	if path == "" {
		return nil
	}
	entries, err := readConfigFile(path)
	problems := []error{err}
	for _, e := range entries {
		flag := cmd.Flags().Lookup(e.key)
		switch {
		case flag == nil || !IsSetting(e.key):
			problems = append(problems, fmt.Errorf("%s: %s: unknown key%s", e.position, e.key, unknownKeyHint(cmd, e.key)))
			continue
		case from[e.key] != "":
			continue
		}
		if err := setAll(flag, e.values); err != nil {
			problems = append(problems, fmt.Errorf("%s: %s: %w", e.position, e.key, err))
		}
		from[e.key] = e.position
	}
	return errors.Join(problems...)
}

// setAll sets a flag. Only a list flag accepts zero or several values.
func setAll(flag *pflag.Flag, values []string) error {
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		return list.Replace(values)
	}
	if len(values) != 1 {
		return errors.New("want one value, not a list")
	}
	return flag.Value.Set(values[0])
}

// unknownKeyHint returns a suggestion to append to the error for an unknown key.
func unknownKeyHint(cmd *cobra.Command, key string) string {
	plain := func(s string) string { return strings.NewReplacer("_", "", "-", "").Replace(strings.ToLower(s)) }
	hint := ""
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if IsSetting(f.Name) && plain(f.Name) == plain(key) {
			hint = "; did you mean " + f.Name + "?"
		}
	})
	if hint == "" && strings.Contains(plain(key), "secret") {
		return "; secrets go in a separate file: see cluster-secret-file"
	}
	if hint == "" {
		return "; the keys are the names of the flags in: " + cmd.CommandPath() + " --help"
	}
	return hint
}

// mayHavePeers reports whether cmd has the flags for peers: `server` does, `dev` does not.
func mayHavePeers(cmd *cobra.Command) bool { return cmd.Flags().Lookup("peer-addr") != nil }

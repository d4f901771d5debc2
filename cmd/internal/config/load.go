package config

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Flags that are about the settings and no settings themselves.
const (
	flagConfig      = "config"
	flagPrintConfig = "print-config"
	flagHelp        = "help"
)

// FileVariable stands in for --config.
const FileVariable = "MEMORY_GRAPH_CONFIG"

// IsSetting says whether a flag is a setting of the server.
func IsSetting(flag string) bool {
	return flag != flagConfig && flag != flagPrintConfig && flag != flagHelp
}

// Origins say where the value of a flag comes from; defaults are not in it.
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
	from, err := resolveFlags(cmd, getenv)
	c.readKeys(getenv)
	if mayHavePeers(cmd) {
		c.Peers.readSecrets(getenv)
		c.Peers.derive(from)
	}
	return from, err
}

// resolveFlags fills the flags that were not given on the command line from the environment, else from the file, and says where each
// value comes from. It reports every problem at once.
func resolveFlags(cmd *cobra.Command, getenv func(string) string) (Origins, error) {
	from := Origins{}
	cmd.Flags().Visit(func(f *pflag.Flag) { from[f.Name] = "flag --" + f.Name })
	environment := fromEnvironment(cmd, getenv, from)
	return from, errors.Join(environment, fromFile(cmd, getenv, from))
}

// fromFile fills flags that nobody has filled from the file that --config names, if one is named.
func fromFile(cmd *cobra.Command, getenv func(string) string, from Origins) error {
	path, err := cmd.Flags().GetString(flagConfig)
	if err != nil {
		return err
	}
	if path == "" {
		path = getenv(FileVariable)
	}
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

// setAll gives a flag its values; only a list takes more than one, or none.
func setAll(flag *pflag.Flag, values []string) error {
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		return list.Replace(values)
	}
	if len(values) != 1 {
		return errors.New("want one value, not a list")
	}
	return flag.Value.Set(values[0])
}

// unknownKeyHint is what an unknown key may have been meant to be.
func unknownKeyHint(cmd *cobra.Command, key string) string {
	plain := func(s string) string { return strings.NewReplacer("_", "", "-", "").Replace(strings.ToLower(s)) }
	meant := ""
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if IsSetting(f.Name) && plain(f.Name) == plain(key) {
			meant = "; did you mean " + f.Name + "?"
		}
	})
	if meant == "" && strings.Contains(plain(key), "secret") {
		return "; a secret has a file of its own: cluster-secret-file"
	}
	if meant == "" {
		return "; the keys are the names of the flags in: " + cmd.CommandPath() + " --help"
	}
	return meant
}

// mayHavePeers says whether a command starts nodes that have peers.
func mayHavePeers(cmd *cobra.Command) bool { return cmd.Flags().Lookup("peer-addr") != nil }

package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
)

// Print writes the effective settings as a file that --config accepts, with the origin of each as a comment. Secrets
// are redacted.
func (c *Config) Print(w io.Writer, cmd *cobra.Command, from Origins) error {
	return c.print(w, cmd, from, func(_, value string) string { return redactPassword(value) })
}

// Shareable returns the output of Print for readers outside the deployment. It also redacts the parts of URLs that may hold
// a token, and the settings that may name users.
func (c *Config) Shareable(cmd *cobra.Command, from Origins) (string, error) {
	var b strings.Builder
	err := c.print(&b, cmd, from, redactForSharing)
	return b.String(), err
}

func redactForSharing(setting, value string) string {
	const redacted = "[redacted]"
	isURL := strings.Contains(value, "://")
	switch u, err := url.Parse(value); {
	case setting == "extraction-rules", setting == "oidc-role-map", strings.Contains(value, "@"), isURL && err != nil:
		return redacted
	case !isURL, strings.TrimSuffix(value, "/") == u.Scheme+"://"+u.Host:
		return value
	default:
		return u.Scheme + "://" + u.Host + "/" + redacted
	}
}

func (c *Config) print(w io.Writer, cmd *cobra.Command, from Origins, redact func(setting, value string) string) error {
	var b strings.Builder
	var problem error
	line := func(text, origin string) { fmt.Fprintf(&b, "%-46s # %s\n", text, render.Sanitize(origin)) }
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !IsSetting(f.Name) {
			return
		}
		text, err := settingLine(f, redact)
		problem = errors.Join(problem, err)
		line(text, cmp.Or(from[f.Name], "default"))
	})
	if c.Peers.secretsFromEnv {
		line("# "+ClusterSecretVariable+": [redacted]", "environment "+ClusterSecretVariable)
	}
	keys := c.keyVariables()
	for _, variable := range slices.Sorted(maps.Keys(keys)) {
		if *keys[variable] != "" {
			line("# "+variable+": [redacted]", "environment "+variable)
		}
	}
	if problem != nil {
		return problem
	}
	_, err := fmt.Fprint(w, b.String())
	return err
}

// settingLine formats a flag and its value as one line of YAML.
func settingLine(f *pflag.Flag, redact func(setting, value string) string) (string, error) {
	name := &yaml.Node{Kind: yaml.ScalarNode, Value: f.Name}
	var value *yaml.Node
	if list, ok := f.Value.(pflag.SliceValue); ok {
		value = &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
		for _, v := range list.GetSlice() {
			value.Content = append(value.Content, render.YAMLString(redact(f.Name, v)))
		}
	} else if t := f.Value.Type(); t == "bool" || strings.Contains(t, "int") {
		value = &yaml.Node{Kind: yaml.ScalarNode, Value: f.Value.String()}
	} else {
		value = render.YAMLString(redact(f.Name, f.Value.String()))
	}
	text, err := yaml.Marshal(&yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{name, value}})
	if err != nil {
		return "", fmt.Errorf("setting %s: %w", f.Name, err)
	}
	return strings.TrimSuffix(string(render.EscapeUnsafeYAML(text)), "\n"), nil
}

// redactPassword hides the password in a setting that is a URL.
func redactPassword(s string) string {
	userinfo, _, found := strings.Cut(s, "@")
	if !found || !strings.Contains(userinfo, ":") {
		return s
	}
	if !strings.Contains(s, "://") { // user:password@host:port
		if u, err := url.Parse("//" + s); err == nil && u.User != nil {
			return strings.TrimPrefix(u.Redacted(), "//")
		}
		return s
	}
	u, err := url.Parse(s)
	if err != nil {
		return "[redacted]"
	}
	return u.Redacted()
}

package config

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// settingGroups are the sections of the help and of docs/reference/configuration.md. A flag belongs to the longest prefix of
// its name, and is listed in the order of the prefixes. One without a prefix comes last in the first group.
var settingGroups = [...]struct{ title, prefixes string }{
	{"General", "config print-config data-dir in-memory sample grpc- metrics- pprof log- base-path http- otlp- trace-"},
	{"Cluster", "node-id peer-addr peer-listen gossip- join bootstrap- read-replica dead-voter- raft- cluster- peer-"},
	{"TLS", "tls-cert tls-key tls- metrics-tls"},
	{"Credentials", "api-keys- api-key- oidc-issuer oidc-"},
	{"Storage", "disk- max-log- snapshot- trailing- scrub- audit- event- encryption-"},
	{"Backups and archives", "backup-to backup- vault-url vault- second-vault- archive-"},
	{"Embeddings", "local-embeddings embedding-url embedding-model embedding-"},
	{"Extraction", "extraction-url extraction-model extraction-"},
	{"Evaluation", "evaluation-url evaluation-models evaluation-"},
	{"Alerts", "alert-url-file alerts alert-"},
	{"Plugins and integrations", "plugin-dirs plugin- registry-url registry- observatory-url observatory-"},
	{"Limits", "max-connections max- request-timeout stall- memory request- partial-request-"},
}

// A FlagGroup holds the settings of one topic.
type FlagGroup struct {
	Title string
	Flags *pflag.FlagSet
}

// HasSettings reports whether cmd takes the settings of a server.
func HasSettings(cmd *cobra.Command) bool { return cmd.Flags().Lookup("snapshot-threshold") != nil }

// GroupFlags divides the flags of such a command by topic.
func GroupFlags(flags *pflag.FlagSet) []FlagGroup {
	byPrefix := map[string][]*pflag.Flag{}
	flags.VisitAll(func(f *pflag.Flag) {
		prefix := longestPrefix(f.Name)
		byPrefix[prefix] = append(byPrefix[prefix], f)
	})
	var groups []FlagGroup
	for _, group := range settingGroups {
		set := &pflag.FlagSet{SortFlags: false}
		for prefix := range strings.FieldsSeq(group.prefixes) {
			for _, f := range byPrefix[prefix] {
				set.AddFlag(f)
			}
		}
		groups = append(groups, FlagGroup{Title: group.title, Flags: set})
	}
	for _, f := range byPrefix[""] {
		groups[0].Flags.AddFlag(f)
	}
	return groups
}

func longestPrefix(name string) (longest string) {
	for _, group := range settingGroups {
		for prefix := range strings.FieldsSeq(group.prefixes) {
			if strings.HasPrefix(name, prefix) && len(prefix) > len(longest) {
				longest = prefix
			}
		}
	}
	return longest
}

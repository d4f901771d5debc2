package config

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

func (c *Config) addUsageFlags(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&c.usageKeys, "usage-metadata", nil,
		"session metadata keys that get usage rollups besides user_id, at most 8; a change rebuilds them (USAGE_METADATA)")
}

// usageMetadataKeys returns the keys without surrounding spaces and empty entries.
func (c *Config) usageMetadataKeys() []string {
	keys := slices.Clone(c.usageKeys)
	for i, key := range keys {
		keys[i] = strings.TrimSpace(key)
	}
	return slices.DeleteFunc(keys, func(key string) bool { return key == "" })
}

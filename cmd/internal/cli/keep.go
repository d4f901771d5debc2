package cli

import "github.com/spf13/pflag"

// Keep gives a field its stored value unless its flag is on the command line. A command that changes a record calls it for each
// flag, so that it changes only what it names.
func Keep[T any](f *pflag.FlagSet, flag string, field *T, stored T) {
	if !f.Changed(flag) {
		*field = stored
	}
}

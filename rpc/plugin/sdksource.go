package plugin

import "embed"

// SDK is the source of packages sdk and guest, for plugin authors who do not have this repository.
//
//go:embed sdk/*.go sdk/guest/*.go
var SDK embed.FS

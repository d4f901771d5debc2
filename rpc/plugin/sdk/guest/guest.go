// Package guest turns an [sdk.Plugin] into a WebAssembly module. A complete plugin program is:
//
//	package main
//
//	import "…/rpc/plugin/sdk/guest"
//
//	var _ = guest.Run(myplugin.New())
//
//	func main() {}
//
// Build it with `GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -o plugin.wasm`.
//
// The package implements docs/reference/plugin-abi.md for Go and adds no guarantees of its own. On other platforms it does
// nothing, so that the program can be built and vetted as usual.
package guest

import "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"

// ABIVersion is the version of the calling convention that a module reports to its host.
const ABIVersion = 1

// Served is the empty result of [Run]. It lets a package-level variable declaration call Run.
type Served struct{}

// Run registers p as the module's plugin. Call it once, during package initialization: the host never runs main.
func Run(p sdk.Plugin) Served {
	serve(p)
	return Served{}
}

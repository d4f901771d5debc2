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

// ABIVersion is what a module answers when its host asks which convention of calls it speaks.
const ABIVersion = 1

// Served is what Run returns: nothing, but something that a variable can be given before main.
type Served struct{}

// Run makes p the plugin of this module. It is called once, when the variables of the program get their values: a module has no main.
func Run(p sdk.Plugin) Served {
	serve(p)
	return Served{}
}

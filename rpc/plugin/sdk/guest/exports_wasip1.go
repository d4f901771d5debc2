package guest

import (
	"unsafe"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// served is the plugin of this module, set before the host calls anything.
var served module

func serve(p sdk.Plugin) { served.plugin = p }

// packed returns b's address in the upper 32 bits and its length in the lower 32. The address is valid until the next
// call, because served retains the buffer and Go does not move heap memory.
func packed(b []byte) uint64 {
	if len(b) == 0 {
		return 0
	}
	return uint64(uintptr(unsafe.Pointer(unsafe.SliceData(b))))<<32 | uint64(len(b))
}

//go:wasmexport mg_abi_version
func abiVersion() uint32 { return ABIVersion }

//go:wasmexport mg_alloc
func alloc(size uint32) uint32 { return uint32(packed(served.alloc(max(size, 1))) >> 32) }

//go:wasmexport mg_metadata
func metadata() uint64 {
	served.reply = served.metadata()
	return packed(served.reply)
}

//go:wasmexport mg_init
func initialize(_, size uint32) uint64 { return packed(served.init(served.alloc(size))) }

//go:wasmexport mg_hook
func hook(_, size uint32) uint64 { return packed(served.hook(served.alloc(size))) }

//go:wasmexport mg_shutdown
func shutdown() uint64 { return packed(served.shutdown()) }

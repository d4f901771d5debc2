// Package examples holds the plugins bundled with the server, which also serve as examples for plugin authors.
//
// Each is written against package sdk, so the same source compiles into the server or into a WebAssembly module. None
// depends on the server or the sandbox.
package examples

import (
	contentvalidator "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/content_validator"
	metadataenricher "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/metadata_enricher"
	piiredactor "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/pii_redactor"
	secretguard "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/secret_guard"
	usagetagger "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/usage_tagger"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// All returns the constructors of the bundled plugins, in the order in which the plugins run.
func All() []func() sdk.Plugin {
	return []func() sdk.Plugin{contentvalidator.New, secretguard.New, piiredactor.New, metadataenricher.New, usagetagger.New}
}

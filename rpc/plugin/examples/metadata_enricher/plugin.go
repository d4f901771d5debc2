// Package metadataenricher adds to a record's metadata a hash of its text, its language, its token count and the node
// that received it.
//
// It never rejects a record: entries that would exceed the record's limits are skipped. The language and token count
// are cheap estimates, and are omitted when they cannot be determined.
package metadataenricher

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// The metadata keys that the plugin can write.
const (
	contentHash     = "content_sha256"
	language        = "language"
	estimatedTokens = "estimated_tokens"
	ingestionNode   = "ingestion_node"
)

const schema = `{
  "type": "object",
  "additionalProperties": false,
  "properties": {
    "write": {
      "type": "array", "items": {"enum": ["content_sha256", "language", "estimated_tokens", "ingestion_node"]},
      "default": ["content_sha256", "language", "estimated_tokens", "ingestion_node"]
    },
    "prefix": {"type": "string", "maxLength": 64, "default": "", "description": "before the names of the entries: mg_"}
  }
}`

type settings struct {
	Write  []string `json:"write"`
	Prefix string   `json:"prefix"`
}

type enricher struct {
	settings
	guesser *guesser
}

// New returns an instance of the plugin.
func New() sdk.Plugin { return &enricher{} }

func (*enricher) Metadata() sdk.Metadata {
	return sdk.Metadata{
		Name: "metadata_enricher", Version: "1.0.0", APIVersion: sdk.APIVersion, Author: "LLM Memory Graph",
		Description:  "Adds a hash of the content, its language, an estimate of its tokens and the receiving node to metadata.",
		Capabilities: []string{"enrichment", "metadata"},
		Hooks:        []sdk.Hook{sdk.BeforeCreateNode, sdk.BeforeUpdateNode, sdk.BeforeCreateTemplate},
		Priority:     80, OnError: sdk.OnErrorAllow, ConfigSchema: json.RawMessage(schema),
	}
}

func (p *enricher) Init(_ context.Context, config json.RawMessage) error {
	all := []string{contentHash, language, estimatedTokens, ingestionNode}
	p.settings = settings{Write: slices.Clone(all)}
	if err := record.Settings(config, &p.settings); err != nil {
		return err
	}
	for _, w := range p.Write {
		if !slices.Contains(all, w) {
			return errors.New("configuration: write knows content_sha256, language, estimated_tokens and ingestion_node")
		}
	}
	p.guesser = newGuesser()
	return nil
}

// Hook adds the configured metadata. It keeps a language that the caller supplied and, in an update, the original
// ingestion node.
func (p *enricher) Hook(_ context.Context, call *sdk.Call) error {
	text := content(call)
	for _, w := range p.Write {
		key := p.Prefix + w
		known := call.Value(record.Notes(call.Type)+key) != ""
		switch {
		case w == ingestionNode:
			if !known || call.Hook != sdk.BeforeUpdateNode {
				record.Note(call, key, call.Node)
			}
		case text == "":
		case w == contentHash:
			sum := sha256.Sum256([]byte(text))
			record.Note(call, key, hex.EncodeToString(sum[:]))
		case w == estimatedTokens:
			record.Note(call, key, strconv.Itoa(tokens(text)))
		case w == language && !known:
			if l := p.guesser.guess(text); l != "" {
				record.Note(call, key, l)
			}
		}
	}
	return nil
}

func (*enricher) Shutdown(context.Context) error { return nil }

// content returns a record's main text. For a tool invocation that is its parameters, so equal calls get equal hashes.
func content(call *sdk.Call) string {
	switch call.Type {
	case sdk.TypePrompt, sdk.TypeResponse:
		return call.Value("content")
	case sdk.TypeTemplate:
		return call.Value("template_text")
	case sdk.TypeToolInvocation:
		return call.Value("parameters")
	}
	return ""
}

// Package plugin is the server's plugin host. It decides which plugins run on a node, in which order and with which
// timeouts. It passes incoming records to them, and translates their results and failures into the response to the
// caller.
//
// A plugin cannot crash the server, hold a call past its timeout or modify fields that it is not allowed to change.
// Other packages execute modules and store the set of enabled plugins.
package plugin

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// A Source is a plugin that can be started.
type Source interface {
	Metadata() sdk.Metadata
	// Digest identifies a plugin's code across nodes: a module's SHA-256 in hex, or `built-in <version>` if it is
	// compiled in.
	Digest() string
	// Open starts the plugin. The caller calls Init and, at the end, Shutdown, which frees all resources.
	Open(ctx context.Context) (sdk.Plugin, error)
}

// Punctual marks a plugin from [Source.Open] whose Hook always returns when its context ends, and never exits its
// goroutine. The host calls it inline, because a goroutine per hook, with its stack growth, costs as much as running a
// module.
type Punctual interface{ Punctual() }

// A Setting is the cluster-wide configuration of a plugin.
type Setting struct {
	Name string
	// Digest pins the plugin's version. If it is empty, each node uses the version that it has.
	Digest  string
	Enabled bool
	// Priority orders plugins, lowest first, before their names do.
	Priority int
	OnError  sdk.OnError
	// Hooks lists the plugin's hooks, so that a node without the plugin can reject those operations. Empty means all.
	Hooks []sdk.Hook
	// Config is a JSON object; empty for `{}`.
	Config json.RawMessage
}

// Kinds of failures of a hook, besides its own errors and [sdk.ErrMalformed].
var (
	ErrTimeout = errors.New("timed out")
	ErrTrap    = errors.New("crashed")
	ErrMemory  = errors.New("ran out of memory")
)

// BuiltIn returns the source of a compiled-in plugin. open is its constructor.
func BuiltIn(open func() sdk.Plugin) Source { return builtIn(open) }

type builtIn func() sdk.Plugin

func (b builtIn) Metadata() sdk.Metadata                   { return b().Metadata() }
func (b builtIn) Digest() string                           { return "built-in " + b().Metadata().Version }
func (b builtIn) Open(context.Context) (sdk.Plugin, error) { return b(), nil }

// Package sdk defines the Memory Graph plugin interface. The same plugin source can be compiled into the server or run
// as WebAssembly.
//
// The package is deliberately small and imports only the standard library, so a short plugin stays a small program. It
// depends on neither the server nor the sandbox. Package guest turns a plugin into a module.
package sdk

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
)

// APIVersion is the version of this interface. A plugin that names another major version is refused.
const APIVersion = "1.0.0"

// A Plugin validates, modifies or observes operations on the graph. A compiled-in plugin must allow concurrent calls of
// Hook. A module runs as several instances, each with its own memory, that handle one call at a time.
type Plugin interface {
	// Metadata describes the plugin and lists its hooks. It must always return the same value.
	Metadata() Metadata
	// Init is called once, before the first hook, with the operator's configuration: a JSON object that satisfies
	// Metadata.ConfigSchema, or `{}` if there is none. An error prevents the plugin from being enabled.
	Init(ctx context.Context, config json.RawMessage) error
	// Hook is called for each hook in Metadata.Hooks. A before-hook may modify the call or reject it with [Refuse]; an
	// after-hook may only read it. Any other error is a plugin failure (see Metadata.OnError). Errors are logged, so
	// they must not quote the record. Hook must return when ctx is done.
	Hook(ctx context.Context, call *Call) error
	// Shutdown is called once, after the last hook has returned.
	Shutdown(ctx context.Context) error
}

// Metadata describes a plugin. A module's `plugin.json` holds it as JSON.
type Metadata struct {
	// Name has 1 to 64 characters from a–z, 0–9, - and _.
	Name string `json:"name"`
	// Version is the plugin's version, as major.minor.patch.
	Version     string `json:"version"`
	Author      string `json:"author,omitempty"`
	Description string `json:"description,omitempty"`
	// APIVersion is the [APIVersion] that the plugin was written against.
	APIVersion string `json:"api_version"`
	// Capabilities are informational labels, such as `validation` or `enrichment`.
	Capabilities []string `json:"capabilities,omitempty"`
	// Hooks lists the hooks that the plugin is called for.
	Hooks []Hook `json:"hooks"`
	// Form is the encoding in which the plugin receives records; the zero value means [FormFields].
	Form Form `json:"form,omitempty"`
	// Priority orders plugins, lowest first, with ties broken by name. It must fit in an int32. An operator can
	// override it.
	Priority int `json:"priority,omitempty"`
	// OnError is the policy for a hook that fails, times out or crashes; the zero value means [OnErrorRefuse].
	OnError OnError `json:"on_error,omitempty"`
	// ConfigSchema is a JSON Schema for the configuration, without $ref. If it is empty, any object is accepted.
	ConfigSchema json.RawMessage `json:"config_schema,omitempty"`
}

// Form is the encoding in which a plugin receives records.
type Form string

// Values of Form. FormFields is the cheapest; the others carry the complete API message.
const (
	FormFields   Form = "fields"
	FormJSON     Form = "json"
	FormProtobuf Form = "protobuf"
)

// OnError determines whether an operation proceeds when a before-hook fails.
type OnError string

// Values of OnError.
const (
	OnErrorRefuse OnError = "refuse"
	OnErrorAllow  OnError = "allow"
)

// A Hook is a point in an operation at which plugins run, such as `before_create_node`.
type Hook string

// Each operation has two hooks: one before it is proposed, and one after it is committed or, for a query, answered.
const (
	BeforeCreateSession  Hook = "before_create_session"
	AfterCreateSession   Hook = "after_create_session"
	BeforeCloseSession   Hook = "before_close_session"
	AfterCloseSession    Hook = "after_close_session"
	BeforeDeleteSession  Hook = "before_delete_session"
	AfterDeleteSession   Hook = "after_delete_session"
	BeforeCreateNode     Hook = "before_create_node"
	AfterCreateNode      Hook = "after_create_node"
	BeforeUpdateNode     Hook = "before_update_node"
	AfterUpdateNode      Hook = "after_update_node"
	BeforeDeleteNode     Hook = "before_delete_node"
	AfterDeleteNode      Hook = "after_delete_node"
	BeforeCreateEdge     Hook = "before_create_edge"
	AfterCreateEdge      Hook = "after_create_edge"
	BeforeDeleteEdge     Hook = "before_delete_edge"
	AfterDeleteEdge      Hook = "after_delete_edge"
	BeforeCreateTemplate Hook = "before_create_template"
	AfterCreateTemplate  Hook = "after_create_template"
	BeforeQuery          Hook = "before_query"
	AfterQuery           Hook = "after_query"
)

// Hooks returns all hooks.
func Hooks() []Hook {
	return []Hook{
		BeforeCreateSession, AfterCreateSession, BeforeCloseSession, AfterCloseSession, BeforeDeleteSession, AfterDeleteSession,
		BeforeCreateNode, AfterCreateNode, BeforeUpdateNode, AfterUpdateNode, BeforeDeleteNode, AfterDeleteNode,
		BeforeCreateEdge, AfterCreateEdge, BeforeDeleteEdge, AfterDeleteEdge, BeforeCreateTemplate, AfterCreateTemplate,
		BeforeQuery, AfterQuery,
	}
}

// Writes returns the before-hooks of all operations that store text. A plugin that filters content needs all of them.
func Writes() []Hook {
	return []Hook{BeforeCreateSession, BeforeCreateNode, BeforeUpdateNode, BeforeCreateEdge, BeforeCreateTemplate}
}

// Known reports whether h is one of [Hooks].
func (h Hook) Known() bool { return slices.Contains(Hooks(), h) }

// Before reports whether h runs before its operation.
func (h Hook) Before() bool { return strings.HasPrefix(string(h), "before_") }

// Operation returns h without its before_ or after_ prefix, such as `create_node`.
func (h Hook) Operation() string {
	_, operation, _ := strings.Cut(string(h), "_")
	return operation
}

// Package compat holds the black-box tests that keep the program compatible with its releases: their commands, flags,
// settings, HTTP routes, MCP tools, metrics and SDK names, the files that they stored, and a rolling upgrade.
//
// The tests use only the built binary, the SDKs and the files in testdata, so they need no git history, except for the
// upgrades and regenerating testdata. See docs/reference/compatibility.md.
package compat

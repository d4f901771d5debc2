// Package compat holds the black-box tests that keep the program compatible with its last release: its commands, flags,
// settings, HTTP routes and metrics, the files that it stored, and a rolling upgrade from it.
//
// The tests use only the built binary and the files in testdata, so they need no git history, except for the rolling
// upgrade and for regenerating testdata. See docs/COMPATIBILITY.md.
package compat

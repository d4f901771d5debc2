// Package jepsen holds the black-box tests of the server's guarantees. It runs the jepsen/internal/conformance suite against
// real server processes; jepsen/hostile sends them malformed input, and jepsen/crash kills them under load. The tests
// use the API and the binary. The server imports nothing from this tree.
package jepsen

// Package privacy plays seeded applications against a real server, and checks the promises of forgetting, erasure and
// export after each step.
//
// It knows who said what, because each statement has a word of its own. It uses only the public API and the commands,
// and imports none of the server's rules. DESIGN.md describes the steps and the checks.
package privacy

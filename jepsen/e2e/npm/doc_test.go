// Package npm runs the published npm client, as npm installs it, against a real server.
//
// Its test installs `@llm-dev-ops/llm-memory-graph-client` 0.1.0, lets the program repair it, and runs programs in
// JavaScript that make every call the way the client documents it. This verifies what the manual says about the client.
// The test needs node, npm and access to an npm registry, and is skipped if one is missing.
package npm

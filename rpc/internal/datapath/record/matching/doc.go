// Package matching finds the messages of an input that a session has already.
//
// The entries of a session form a [Tree], in which a path is a conversation. The package plans no write.
package matching

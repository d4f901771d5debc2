// Package screening passes the texts that recording is about to store to the plugins, and marks what they change.
//
// A refusal drops only the refused part, and is added to the notes of its call.
package screening

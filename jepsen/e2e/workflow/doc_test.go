// Package workflow tests user workflows end to end, using the command line and three real server processes.
//
// It has only tests: an LLM application with its registry and vault, the erasure of a data subject, and disaster
// recovery from only a backup and the archives.
package workflow

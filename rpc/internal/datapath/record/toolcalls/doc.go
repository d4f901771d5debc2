// Package toolcalls plans the tool invocations and hand-offs of a response, and completes invocations with their results
// and executions, in any order of arrival.
package toolcalls

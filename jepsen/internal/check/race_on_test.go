//go:build race

package check

// everyNth selects which of the many histories are checked. The race detector makes that ten times as slow, and finds
// nothing in pure functions. The value is coprime with the periods in which the sizes and kinds of the histories repeat.
const everyNth = 11

//go:build !race

package check

// everyNth selects which of the many histories are checked: all of them.
const everyNth = 1

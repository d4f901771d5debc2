// Package callcost_test holds the cost of recording a call to the budget in testdata, and that of a list's first page
// to what is on it. See CONTRIBUTING.md.
//
// Allocations are counted for the whole process, so the package must have no parallel test. The race detector changes
// them, so the test is not built under it.
package callcost_test

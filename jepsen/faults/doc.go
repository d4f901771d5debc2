// Package faults injects faults into clusters of real processes under load, and verifies the guarantees afterwards.
//
// Each fault is a function that starts from a healthy cluster, injects the fault, confirms that it took effect, heals
// it and reports how long writes were unavailable. The load of jepsen/internal/workload runs throughout, and the data on every
// node is verified at the end. A fault that did not take effect fails the run. The package treats the server as a black
// box.
package faults

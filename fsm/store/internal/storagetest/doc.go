// Package storagetest is a conformance suite for implementations of the graph's storage interfaces.
//
// [Run] tests each guarantee separately. [Play] applies random changes and compares every read with a naive map-based
// model. Neither depends on the row layout: an implementation only lists its rows, so that leaked ones are detected.
package storagetest

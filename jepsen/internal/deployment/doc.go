// Package deployment tests the files of deploy/ with the programs that read them, and runs their containers and the
// systemd unit as plain processes. It needs no container engine, and has only tests; `make test-deploy` runs them.
package deployment

// Package deployment tests the files of deploy/ with the programs that read them, and runs their containers and the
// systemd unit as processes. It needs no container engine, and has only tests. `make test-e2e` runs those of the image,
// and `make test-deploy` all.
package deployment

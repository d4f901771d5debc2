// Package deploy holds the files that install and run the server: the image, compose files, the Helm chart, release
// packaging, alerts and dashboards.
//
// Its tests keep those files in step with the program, and need no other tools. jepsen/e2e/deployment runs them.
package deploy

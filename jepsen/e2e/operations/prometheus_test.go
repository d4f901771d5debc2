//go:build linux

package operations

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// prometheus is the URL of a running Prometheus.
type prometheus string

// startPrometheus scrapes the nodes every second. It loads the real rules, with each `for` shortened to two seconds;
// deploy/prometheus/alerts.test.yaml tests the real durations.
func startPrometheus(t *testing.T, c *cluster.Cluster) prometheus {
	dir := t.TempDir()
	var targets []string
	for _, node := range c.Nodes {
		targets = append(targets, fmt.Sprintf("%q", node.MetricsAddress()))
	}
	for name, text := range map[string]string{
		"alerts.yaml": regexp.MustCompile(`(?m)^( +for:) \w+$`).ReplaceAllString(readFile(t, rulesFile), "$1 2s"),
		"prometheus.yml": `{global: {scrape_interval: 1s, evaluation_interval: 1s}, rule_files: [alerts.yaml], scrape_configs: [{
			job_name: graph, params: {exemplars: ["true"]}, static_configs: [{targets: [` + strings.Join(targets, ",") + `]}]}]}`,
	} {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, "\t", " ")), 0o600))
	}
	address := freeAddress(t)
	start(t, dir, "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data",
		"--enable-feature=exemplar-storage", "--web.listen-address="+address)
	return prometheus("http://" + address)
}

func freeAddress(t *testing.T) string {
	l := must(net.Listen("tcp4", "127.0.0.1:0"))(t)
	defer l.Close()
	return l.Addr().String()
}

// start runs a program until the test ends.
func start(t *testing.T, dir, program string, args ...string) {
	startWith(t, (*exec.Cmd).Start, dir, program, args...)
}

// A launcher starts a command, possibly in another network namespace.
type launcher func(*exec.Cmd) error

func startWith(t *testing.T, launch launcher, dir, program string, args ...string) {
	var out strings.Builder
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &out, &out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(t, launch(cmd))
	t.Cleanup(func() {
		if err := cmd.Wait(); t.Failed() {
			t.Logf("%s: %v\n%s", program, err, &out)
		}
	})
}

// get calls the HTTP API with a query, and decodes the data of its reply.
func (p prometheus) get(path, query string, data any) error {
	reply, err := http.Get(string(p) + "/api/v1/" + path + "?query=" + url.QueryEscape(query))
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	body := struct {
		Error string
		Data  any
	}{Data: data}
	if err := json.NewDecoder(reply.Body).Decode(&body); err != nil || body.Error != "" {
		return fmt.Errorf("%s: status %d: %s (%v)", query, reply.StatusCode, body.Error, err)
	}
	return nil
}

// hasData fails unless the query returns a number.
func (p prometheus) hasData(query string) error {
	var data struct{ Result []struct{ Value [2]any } }
	if err := p.get("query", query, &data); err != nil {
		return err
	}
	for _, series := range data.Result {
		if series.Value[1] != "NaN" {
			return nil
		}
	}
	return fmt.Errorf("no data: %s", query)
}

func (p prometheus) await(t *testing.T, query string) {
	t.Helper()
	eventually(t, func() error { return p.hasData(query) })
}

package deployment

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// composeService is a service as `docker-compose config` prints it.
type composeService struct {
	Image       string
	Command     []string
	Environment map[string]*string
	Volumes     []struct{ Type, Source, Target string }
	Healthcheck struct{ Test []string }
	Grace       string `json:"stop_grace_period"`
}

// composeProject returns the containers of a compose file, on empty volumes.
func composeProject(t *testing.T, file string) map[string]*container {
	text := must(tool(t, "docker-compose", "-f", filepath.Join(repository, "deploy/docker", file), "config", "--format", "json"))(t)
	n, volumes, containers := newNetwork(), t.TempDir(), map[string]*container{}
	for name, s := range decodeJSON[struct{ Services map[string]composeService }](t, text).Services {
		c := n.container(t, name)
		c.command = append([]string{"/memory-graph"}, s.Command...)
		c.env = map[string]string{}
		for variable, value := range s.Environment {
			if value != nil { // Compose leaves a variable without a value unset
				c.env[variable] = *value
			}
		}
		if strings.HasPrefix(s.Image, "prom/prometheus:") {
			c.command[0] = "prometheus"
		}
		for _, v := range s.Volumes {
			if v.Type == "volume" {
				v.Source = filepath.Join(volumes, v.Source)
				check(t, os.MkdirAll(v.Source, 0o700))
			}
			must(os.Stat(v.Source))(t) // Docker would mount an empty directory in place of a missing file
			c.mounts[v.Target] = v.Source
		}
		if slices.Equal(s.Command, []string{"server"}) {
			for _, variable := range readImage(t).env {
				name, value, _ := strings.Cut(variable, "=")
				c.env[name] = value
			}
		}
		if s.Grace != "" {
			c.grace = must(time.ParseDuration(s.Grace))(t)
		}
		c.ready = func(t *testing.T) error {
			if test := s.Healthcheck.Test; test[1] == "wget" {
				_, err := get(t, nil, c.addresses(t, test[len(test)-1]))
				return err
			}
			_, err := c.run(t, s.Healthcheck.Test[1:]...)
			return err
		}
		containers[name] = c
	}
	return containers
}

func TestComposeOfOneNode(t *testing.T) {
	needTools(t)
	node := composeProject(t, "compose.yaml")["memory-graph"]
	startAll(t, node)
	node.recordCall(t)
	node.stop(t)
}

func TestComposeOfTheCluster(t *testing.T) {
	needTools(t)
	all := composeProject(t, "compose-cluster.yaml")
	n1, registry, vault := all["n1"], all["registry"], all["vault"]
	must(all["init"].run(t, all["init"].command...))(t)
	s := service{nodes: []*container{n1, all["n2"], all["n3"]}, key: readFile(t, n1.path(t, "/secrets/nodes/operator.key"))}
	for _, c := range []*container{n1, registry, vault} {
		if c.ready(t) == nil {
			t.Errorf("the health check of %s passes before it runs", c.name)
		}
	}
	writeFile(t, n1.path(t, "/plugins/guard.wasm"), packedPlugin(t))
	for _, node := range s.nodes {
		file := node.env["MEMORY_GRAPH_CONFIG"]
		text := node.config(t, readFile(t, node.mounts[file]))
		node.mounts[file] = filepath.Join(t.TempDir(), "config.yaml")
		writeFile(t, node.mounts[file], text)
	}
	startAll(t, append(s.nodes, registry, vault)...)
	n1.refusesCallsWithoutAKey(t)
	n1.awaitOutput(t, "plugin list", pluginName)

	session := n1.recordCall(t)
	n1.awaitOutput(t, "registry usage -o json "+session, "4711")
	n1.awaitOutput(t, "backup list /backups", "verified")
	must(n1.cli(t, "backup verify /backups"))(t)
	n1.awaitOutput(t, "cluster health", "")
	n1.doctorSeesTheNode(t)
	s.conform(t, map[string]string{
		"without_a_registry_nobody_is_asked": "the stack has a registry",
		"without_a_vault_nothing_leaves":     "the stack has a vault",
	})
	must(n1.cli(t, "archive now "+session))(t)

	// A second `up` runs init again, and the archive needs the same keys.
	must(all["init"].run(t, all["init"].command...))(t)
	s.restartUnderLoad(t)
	must(n1.cli(t, "archive restore "+session))(t)
	n1.awaitOutput(t, "context call-1", "Is it raining?")

	prometheusScrapes(t, all["prometheus"], s)
	password := strings.Trim(strings.TrimLeft(all["grafana"].env["GF_SECURITY_ADMIN_PASSWORD"], "$_file"), "{}")
	if got := readFile(t, all["grafana"].path(t, password)); len(got) < 32 || got == s.key {
		t.Error("Grafana has no password of its own")
	}
}

// prometheusScrapes runs the Prometheus of the stack, and checks its targets and rules.
func prometheusScrapes(t *testing.T, c *container, s service) {
	dir := t.TempDir()
	for _, name := range []string{"/etc/prometheus/prometheus.yaml", "/etc/prometheus/alerts.yaml"} {
		text := readFile(t, c.mounts[name])
		if filepath.Base(name) == "prometheus.yaml" {
			for _, node := range s.nodes {
				text = strings.ReplaceAll(text, `"`+node.name+":", `"`+node.ip+":")
			}
		}
		c.mounts[name] = filepath.Join(dir, filepath.Base(name))
		writeFile(t, c.mounts[name], text)
	}
	startAll(t, c)
	eventually(t, "three nodes are scraped", func() error {
		if got := query(t, c, `count(memory_graph_cluster_leader_known == 1)`); !slices.Equal(got, []string{"map[] 3"}) {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
	if rules := must(get(t, nil, "http://"+c.ip+":9090/api/v1/rules"))(t); !strings.Contains(rules, "MemoryGraphHasNoLeader") {
		t.Errorf("the alerts are not loaded: %s", rules)
	}
}

// query returns the labels and the value of each sample.
func query(t *testing.T, prometheus *container, expression string) (samples []string) {
	type sample struct {
		Metric map[string]string
		Value  [2]any
	}
	text := must(get(t, nil, "http://"+prometheus.ip+":9090/api/v1/query?query="+url.QueryEscape(expression)))(t)
	for _, s := range decodeJSON[struct{ Data struct{ Result []sample } }](t, text).Data.Result {
		samples = append(samples, fmt.Sprint(s.Metric, " ", s.Value[1]))
	}
	return samples
}

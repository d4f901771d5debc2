package deployment

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// startVoters starts the three voters. The first must be alive but not ready while it is alone.
func startVoters(t *testing.T, k *kubelet) []*container {
	first, second, third := k.pod(t, "memory-graph", 0), k.pod(t, "memory-graph", 1), k.pod(t, "memory-graph", 2)
	first.start(t)
	first.await(t, first.started)
	check(t, first.alive(t))
	if first.ready(t) == nil {
		t.Error("a voter is ready without a quorum")
	}
	startAll(t, second.container, third.container)
	first.await(t, first.ready)
	return []*container{first.container, second.container, third.container}
}

func TestPodsOfTheManifest(t *testing.T) {
	needTools(t)
	k := newKubelet(t, readFile(t, manifest))
	s := service{key: k.createSecret(t, "cluster.secret", "operator.key")["operator.key"]}
	s.nodes = startVoters(t, k)
	s.nodes[0].refusesCallsWithoutAKey(t)
	s.conform(t, nil)
	s.restartUnderLoad(t)
}

// startProduction starts the voters of the production profile, with a certificate for the names that it asks
// cert-manager for.
func startProduction(t *testing.T) (*kubelet, service) {
	k, pki := newKubelet(t, must(render(t, chart, "--values", profiles+"/production.yaml"))(t)), t.TempDir()
	certificate := spec[struct {
		SecretName string
		DNSNames   []string
	}](t, find(t, k.objects, "Certificate", "memory-graph"))
	must(tool(t, binary(t), "tls", "--dir", pki, "--host", strings.Join(certificate.DNSNames, ",")))(t)
	k.files[certificate.SecretName] = map[string]string{
		"tls.crt": readFile(t, pki, "server.pem"), "tls.key": readFile(t, pki, "server.key"), "ca.crt": readFile(t, pki, "ca.pem"),
	}
	k.files["memory-graph-plugins"] = map[string]string{"guard.wasm": packedPlugin(t)}
	k.claims["memory-graph-backups"] = t.TempDir()
	s := service{
		key: k.createSecret(t, "cluster.secret", "operator.key", "data.key")["operator.key"],
		tls: must(client.TLSFiles{CA: pki + "/ca.pem"}.Load())(t),
	}
	s.tls.ServerName = "memory-graph-peers." + namespace + ".svc"
	s.nodes = startVoters(t, k)
	useTLS(s.nodes[0])
	return k, s
}

// useTLS makes the client commands in a pod verify the pod's own DNS name.
func useTLS(c *container) {
	c.env["MEMORY_GRAPH_TLS_CA"], c.env["MEMORY_GRAPH_TLS_SERVER_NAME"] = "/tls/ca.crt", c.name
}

func TestPodsOfTheProductionProfile(t *testing.T) {
	needTools(t)
	_, s := startProduction(t)
	first := s.nodes[0]
	first.refusesCallsWithoutAKey(t)
	first.awaitOutput(t, "plugin list", pluginName)
	first.awaitOutput(t, "backup list /backups", "verified")
	first.awaitOutput(t, "cluster health", "")
	first.doctorSeesTheNode(t)
	const encrypted = "the case expects a node without encryption at rest"
	s.conform(t, map[string]string{
		"members_without_a_key_report_plaintext":     encrypted,
		"what_cannot_be_followed_says_why":           encrypted,
		"a_backup_is_followed_by_what_came_after_it": encrypted,
	})
	s.restartUnderLoad(t)
	if _, err := first.cli(t, "backup verify /backups"); err == nil {
		t.Error("the backups can be read without the key")
	}
	must(first.cli(t, "backup verify /backups --encryption-key-file /secrets/data.key"))(t)
}

func TestReadReplicasScale(t *testing.T) {
	needTools(t)
	k, s := startProduction(t)
	voter := s.nodes[0]
	voter.recordCall(t)
	replica := func(ordinal int) *container {
		c := k.pod(t, "memory-graph-read", ordinal).container
		startAll(t, c)
		useTLS(c)
		if out := must(c.cli(t, "context call-1 --consistency local"))(t); !strings.Contains(out, "Is it raining?") {
			t.Errorf("%s is ready without the data: %s", c.name, out)
		}
		return c
	}
	first, second := replica(0), replica(1)
	awaitMembers(t, voter, 2)
	adapterRuleMeasures(t, k, first)

	// Scaled down and up again at once: the same name and address, with a new volume.
	second.stop(t)
	second = replica(1)
	awaitMembers(t, voter, 2)

	second.stop(t)
	awaitMembers(t, voter, 1)
	voter.awaitOutput(t, "cluster health", "")

	s.nodes = append(s.nodes, first)
	s.restartUnderLoad(t)
	awaitMembers(t, voter, 1)
}

// awaitMembers waits until the cluster has that many read replicas. None may have a vote meanwhile.
func awaitMembers(t *testing.T, c *container, replicas int) {
	t.Helper()
	type member struct{ ID, Role string }
	wrongRole := func(m member) bool {
		return (m.Role == "voter") == strings.HasPrefix(m.ID, "memory-graph-read-")
	}
	eventually(t, "members", func() error {
		out, err := c.cli(t, "cluster status -o json")
		if err != nil {
			return err
		}
		members := decodeJSON[struct{ Members []member }](t, out).Members
		if slices.ContainsFunc(members, wrongRole) {
			t.Fatalf("exactly the pods of the first StatefulSet must vote: %s", out)
		}
		if len(members) != 3+replicas {
			return fmt.Errorf("got %+v, want %d replicas", members, replicas)
		}
		return nil
	})
}

// adapterRuleMeasures evaluates the rule for prometheus-adapter in a Prometheus that scrapes a replica as the
// ServiceMonitor says.
func adapterRuleMeasures(t *testing.T, k *kubelet, replica *container) {
	type rule struct {
		SeriesQuery, MetricsQuery string
		Name                      struct{ As string }
	}
	values := parseObjects(t, readFile(t, repository, "deploy/helm/prometheus-adapter-values.yaml"))[0]
	r := decodeJSON[struct{ Rules struct{ Custom []rule } }](t, values.JSON).Rules.Custom[0]
	if autoscaler := find(t, k.objects, "HorizontalPodAutoscaler", "memory-graph-read"); !strings.Contains(autoscaler.JSON, `"`+r.Name.As+`"`) {
		t.Errorf("the autoscaler does not use %s", r.Name.As)
	}
	scrape := spec[struct {
		Endpoints []struct {
			Scheme    string
			TLSConfig struct{ ServerName string }
		}
	}](t, find(t, k.objects, "ServiceMonitor", "memory-graph")).Endpoints[0]

	p, dir := k.container(t, "prometheus"), t.TempDir()
	p.mounts["/data"] = dir
	writeFile(t, dir+"/config.yaml", fmt.Sprintf(`scrape_configs: [{job_name: a, scrape_interval: 5s, scheme: %s,
  tls_config: {ca_file: %q, server_name: %s}, static_configs: [{targets: ["%s:9090"], labels: {namespace: ns, pod: read-0}}]}]`,
		scrape.Scheme, replica.path(t, "/tls/ca.crt"), scrape.TLSConfig.ServerName, replica.ip))
	p.command = []string{"prometheus", "--config.file=/data/config.yaml", "--storage.tsdb.path=/data/db", "--web.listen-address=0.0.0.0:9090"}
	p.ready = func(t *testing.T) error {
		_, err := get(t, nil, "http://"+p.ip+":9090/-/ready")
		return err
	}
	startAll(t, p)

	series, _, _ := strings.Cut(r.SeriesQuery, "{")
	expression := strings.NewReplacer("<<.Series>>", series, "<<.GroupBy>>", "pod", "<<.LabelMatchers>>", `namespace="ns",pod=~"read-0|read-1"`).
		Replace(r.MetricsQuery)
	eventually(t, "the replica's request rate", func() error {
		must(replica.cli(t, "context call-1"))(t)
		if got := query(t, p, expression+" > 0"); len(got) != 1 || !strings.HasPrefix(got[0], "map[pod:read-0]") {
			return fmt.Errorf("%s is %q", expression, got)
		}
		return nil
	})
	if len(query(t, p, r.SeriesQuery)) == 0 {
		t.Errorf("%s discovers nothing", r.SeriesQuery)
	}
}

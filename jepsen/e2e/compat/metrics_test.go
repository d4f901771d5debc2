package compat

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// unguardedMetrics are those that vary with the Go release or the operating system, and one that the gossip library
// first reports after 30 seconds.
var unguardedMetrics = regexp.MustCompile(`^(go_|process_|memory_graph_memberlist_queue_broadcasts$)`)

// observeMetrics lists the name, type and label names of every metric. Many appear only after their first measurement,
// so it runs a cluster with every feature enabled and exercises it.
func observeMetrics(t *testing.T, p program) (observed []string) {
	failing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(failing.Close)
	certificate := writePeerCertificate(t)
	c := p.newCluster(t, t.TempDir(), "--disk-reserve", "1MiB",
		"--registry-url", startSite(t, p, "registry-server"),
		"--registry-api-key-file", writeFile(t, filepath.Join(t.TempDir(), "key"), siteKey),
		"--observatory-url", failing.URL, "--peer-cert", certificate, "--peer-key", certificate, "--peer-ca", certificate)
	must(t, c.Found(bounded(t)))
	scrape := func(url string) {
		_, _, text := request(t, "GET", url+"/metrics", siteKey)
		observed = append(observed, parseMetrics(t, text)...)
	}
	for command := range sites {
		site := startSite(t, p, command)
		request(t, "GET", site+"/health", "")
		scrape(site)
	}
	scrape(startSecureNode(t, p))
	application := startUsedNode(t, p)
	client := p.at(c.Addresses()...)
	exercise(t, client, c)

	// Jobs and Raft's periodic gauges report asynchronously. A new baseline is what appears within the timeout.
	timeout, complete := 20*time.Second, func() bool { return false }
	if !*writeBaselines {
		want := baseline(t, "metrics")
		timeout, complete = time.Minute, func() bool { return len(missing(want, observed)) == 0 }
	}
	eventually(t, timeout, func() bool {
		client.retry(t, "session", "create") // jobs need events that follow their start
		scrape(application)
		for _, node := range c.Nodes {
			scrape("http://" + node.MetricsAddress())
		}
		observed = slices.Compact(slices.Sorted(slices.Values(observed)))
		return complete()
	})
	return observed
}

// startSecureNode starts a node with TLS, and returns the URL of its metrics port.
func startSecureNode(t *testing.T, p program) string {
	dir := t.TempDir()
	p.run(t, "tls", "--dir", dir)
	node := p.startNode(t, t.TempDir(), "--in-memory", "--tls-cert", dir+"/server.pem", "--tls-key", dir+"/server.key")
	return "http://" + node.MetricsAddress()
}

// startUsedNode starts a node with a priced call, its scores, an extraction, a score rule, a refused call, a key that
// expires, and alerts. It returns the URL of its metrics port.
func startUsedNode(t *testing.T, p program) string {
	node := p.startNode(t, t.TempDir(), slices.Concat(extractionArgs(t), evaluationArgs(t), []string{"--in-memory", "--alerts"})...)
	a := api{address: node.Address()}
	p.at(a.address).run(t, "price", "set", "m-1", "2", "8")
	recordCall(t, a, "ada", 2)
	a.post(t, "/v1/calls", `{"model": "unpriced", "input": "Is it raining?", "output": "No."}`)
	a.post(t, "/v1/scores", `{"call_id": "call-ada-2", "name": "helpful", "value": 1}`)
	a.post(t, "/v1/scores", `{"call_id": "call-ada-2", "name": "tone", "value": "kind"}`)
	a.post(t, "/v1/memories/extract", `{"session_key": "chat-ada", "namespace": ["facts"]}`)
	p.at(a.address).run(t, "price", "set", "m-rule", "2", "8")
	startScoreRule(t, a)
	created := values(t, p.at(a.address).run(t, "key", "create", "--role", "reader", "--expires", "24h", "-o", "json"))[0]
	reader := api{a.address, field(created, "key").(string)}
	reader.get(t, "/v1/sessions")
	reader.exchange(t, "POST", "/v1/calls", `{"input": "May I write?", "output": "No."}`)
	return "http://" + node.MetricsAddress()
}

// trappingModule is the smallest WASM plugin whose hook fails.
const trappingModule = "\x00asm\x01\x00\x00\x00" +
	"\x01\x10\x03\x60\x00\x01\x7f\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7e" + // the three signatures
	"\x03\x04\x03\x00\x01\x02" + "\x05\x03\x01\x00\x01" + // three functions, one page of memory
	"\x07\x30\x04\x06memory\x02\x00\x0emg_abi_version\x00\x00\x08mg_alloc\x00\x01\x07mg_hook\x00\x02" +
	"\x0a\x0f\x03\x04\x00\x41\x01\x0b\x04\x00\x41\x08\x0b\x03\x00\x00\x0b" // return 1; return 8; unreachable

// writePlugin writes the directory of a plugin with one hook, and returns its path.
func writePlugin(t *testing.T, name, hook, module string) string {
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "plugin.wasm"), module)
	writeFile(t, filepath.Join(dir, "plugin.json"),
		fmt.Sprintf(`{"name": %q, "version": "1.0.0", "api_version": "1.0.0", "hooks": [%q]}`, name, hook))
	return dir
}

// exercise causes a tenant, a plugin call and error, snapshots, membership changes and a leader transfer.
func exercise(t *testing.T, client program, c *cluster.Cluster) {
	client.retry(t, "tenant", "create", "acme", "--max-bytes", "1GiB")
	client.retry(t, "export", "--tenant", "acme")
	client.retry(t, "plugin", "install", writePlugin(t, "trap", "before_create_session", trappingModule))
	client.retry(t, "plugin", "enable", "trap", "--on-error", "allow")
	leader, err := c.AwaitLeader(bounded(t))
	must(t, err)
	status, err := c.Status(t.Context(), leader)
	must(t, err)
	var follower string
	for _, member := range status.GetMembers() {
		if member.GetId() != status.GetLeader() {
			follower = member.GetId()
		}
	}
	client.retry(t, "cluster", "demote", follower)
	client.retry(t, "cluster", "promote", follower)
	for _, node := range c.Nodes {
		client.retry(t, "cluster", "snapshot", "--address", node.Address())
	}
	client.retry(t, "cluster", "transfer-leader")
	client.retry(t, "registry", "status")
}

func parseMetrics(t *testing.T, text string) (observed []string) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(text))
	must(t, err)
	for name, family := range families {
		if unguardedMetrics.MatchString(name) {
			continue
		}
		for _, series := range family.GetMetric() {
			var labels []string
			for _, label := range series.GetLabel() {
				labels = append(labels, label.GetName())
			}
			slices.Sort(labels)
			kind := strings.ToLower(family.GetType().String())
			observed = append(observed, fmt.Sprintf("%s %s {%s}", name, kind, strings.Join(labels, ",")))
		}
	}
	return observed
}

// writePeerCertificate writes a self-signed node certificate and its key into one PEM file, and returns its path.
func writePeerCertificate(t *testing.T) string {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		URIs:     []*url.URL{{Scheme: "spiffe", Host: "memory-graph", Path: "/node/any"}},
		KeyUsage: x509.KeyUsageDigitalSignature,
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	text := slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	return writeFile(t, filepath.Join(t.TempDir(), "peer.pem"), string(text))
}

func TestMetricGuardReportsChanges(t *testing.T) {
	const text = "# TYPE calls_total counter\ncalls_total{method=\"a\",status=\"ok\"} 1\n"
	for _, c := range []struct {
		name, old, new string
		reported       bool
	}{
		{"other label value", `"ok"`, `"failed"`, false},
		{"added metric", "} 1\n", "} 1\nother 2\n", false},
		{"removed metric", text, "", true},
		{"renamed metric", "calls", "requests", true},
		{"changed type", "counter", "gauge", true},
		{"renamed label", "status", "code", true},
		{"removed label", `,status="ok"`, "", true},
	} {
		got := missing(parseMetrics(t, text), parseMetrics(t, strings.ReplaceAll(text, c.old, c.new)))
		if (len(got) > 0) != c.reported {
			t.Errorf("%s: got %q, want a report: %v", c.name, got, c.reported)
		}
	}
}

package deployment

import (
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

const (
	chart     = repository + "/deploy/helm/memory-graph"
	profiles  = repository + "/deploy/helm/profiles"
	manifest  = repository + "/deploy/kubernetes/memory-graph.yaml"
	namespace = "llm-memory-graph"
)

// An object is a Kubernetes object. JSON is all of it.
type object struct {
	APIVersion, Kind string
	Metadata         struct{ Name string }
	Data             map[string]string
	Spec             json.RawMessage
	JSON             string `json:"-"`
}

func parseObjects(t *testing.T, text string) (all []object) {
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document map[string]any
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return all
		} else if check(t, err); document != nil {
			text := string(must(json.Marshal(document))(t))
			o := decodeJSON[object](t, text)
			o.JSON = text
			all = append(all, o)
		}
	}
}

func spec[T any](t *testing.T, o object) T { return decodeJSON[T](t, string(o.Spec)) }

func find(t *testing.T, all []object, kind, name string) object {
	t.Helper()
	i := slices.IndexFunc(all, func(o object) bool { return o.Kind == kind && o.Metadata.Name == name })
	if i < 0 {
		t.Fatalf("there is no %s %s", kind, name)
	}
	return all[i]
}

func render(t *testing.T, chart string, args ...string) (string, error) {
	return tool(t, "helm", append([]string{"template", "memory-graph", chart, "--namespace", namespace}, args...)...)
}

// valuesFiles returns the default values and every profile.
func valuesFiles(t *testing.T) []string {
	return append(must(filepath.Glob(profiles+"/*.yaml"))(t), chart+"/values.yaml")
}

func TestChartPassesLint(t *testing.T) {
	needTools(t)
	for _, values := range valuesFiles(t) {
		must(tool(t, "helm", "lint", "--strict", chart, "--values", values))(t)
	}
}

func TestManifestIsRenderedFromTheChart(t *testing.T) {
	needTools(t)
	fresh := filepath.Join(t.TempDir(), "manifest.yaml")
	must(tool(t, "make", "-C", repository, "manifests", "MANIFEST="+fresh))(t)
	if diff := cmp.Diff(readFile(t, manifest), readFile(t, fresh)); diff != "" {
		t.Errorf("run make manifests:\n%s", diff)
	}
}

func TestChartRefusesBadValues(t *testing.T) {
	needTools(t)
	const auto = "readReplicas.autoscaling."
	for set, want := range map[string]string{
		"voters.count=2":                                "/voters/count",
		"voter.count=3":                                 "'voter' not allowed",
		"voters.storage.size=100":                       "/voters/storage/size",
		"backup.url=file:///backups":                    "/backup/url",
		"backup.interval=6":                             "/backup/interval",
		"existingSecret=My Secret":                      "/existingSecret",
		"config.grpc-port=1":                            "grpc-port",
		"config.api-key-required=false":                 "the chart sets it",
		"service.type=LoadBalancer":                     "set tls.enabled and auth.required",
		"tls.secretName=mine":                           "need tls.enabled",
		"tls.enabled=true,tls.certManager.enabled=true": "issuerRef.name is missing",
		"backup.url=s3://b,backup.existingClaim=c":      "only one of",
		auto + "minReplicas=11":                         "exceeds maxReplicas",
		auto + "cpuUtilization=0," + auto + "memoryUtilization=0," + auto + "requestsPerSecond=0": "has no target",
	} {
		if _, err := render(t, chart, "--set", set); err == nil || !strings.Contains(strings.Replace(err.Error(), set, "", 1), want) {
			t.Errorf("%s: got %v, want an error with %q", set, err, want)
		}
	}
}

func TestTheOnlyPodOfAServiceStaysReadyDuringAnIndexRebuild(t *testing.T) {
	needTools(t)
	for set, want := range map[string]string{
		"readReplicas.count=1,readReplicas.autoscaling.enabled=false": "/health",
		"readReplicas.count=2,readReplicas.autoscaling.enabled=false": "/ready",
		"readReplicas.count=1,readReplicas.autoscaling.enabled=true":  "/ready",
	} {
		all := parseObjects(t, must(render(t, chart, "--set", "readReplicas.enabled=true,"+set))(t))
		if !strings.Contains(find(t, all, "StatefulSet", "memory-graph-read").JSON, `"path":"`+want+`"`) {
			t.Errorf("%s: the readiness probe is not %s", set, want)
		}
	}
}

// renderOffline renders the pod with which docs/start/install.md restores or recovers the second voter.
func renderOffline(t *testing.T, args string) []object {
	return parseObjects(t, must(render(t, chart, "--values", profiles+"/production.yaml", "--show-only", "templates/offline.yaml",
		"--set", "offline.ordinal=1,offline.args={"+args+"}"))(t))
}

func TestChartSupportsRestoreAndRecovery(t *testing.T) {
	needTools(t)
	if text := must(render(t, chart, "--set", "voters.bootstrap=false"))(t); !strings.Contains(text, `BOOTSTRAP_EXPECT, value: "0"`) {
		t.Error("voters still bootstrap")
	}
	restore := renderOffline(t, "backup,restore,--until,12")
	find(t, restore, "PersistentVolumeClaim", "data-memory-graph-1")
	pod := find(t, restore, "Pod", "memory-graph-offline").JSON
	for text, want := range map[string]bool{
		`"args":["backup","restore","--until","12"]`: true, `"claimName":"data-memory-graph-1"`: true,
		`"claimName":"memory-graph-backups"`: true, `"restartPolicy":"Never"`: true, "Probe": false, `"voter"`: false,
	} {
		if strings.Contains(pod, text) != want {
			t.Errorf("want %s: %t, in %s", text, want, pod)
		}
	}
	if piped := find(t, renderOffline(t, "backup,restore,-"), "Pod", "memory-graph-offline").JSON; !strings.Contains(piped, `"stdinOnce":true`) {
		t.Errorf("a restore from standard input gets none: %s", piped)
	}
	if all := renderOffline(t, "cluster,recover"); len(all) != 1 {
		t.Errorf("a recovery uses the existing claim, but there are %d objects", len(all))
	}
}

func TestProfilesEncryptTheirBackups(t *testing.T) {
	needTools(t)
	for _, values := range valuesFiles(t) {
		if text := must(render(t, chart, "--values", values))(t); strings.Contains(text, "backup-to:") && !strings.Contains(text, "encryption-key-file:") {
			t.Errorf("%s writes unencrypted backups", values)
		}
	}
}

func TestPackagedChartShipsAlertsAndDashboards(t *testing.T) {
	needTools(t)
	dir := t.TempDir()
	must(tool(t, "helm", "package", chart, "--destination", dir))(t)
	packaged := must(filepath.Glob(dir + "/*.tgz"))(t)[0]
	all := parseObjects(t, must(render(t, packaged, "--values", profiles+"/production.yaml"))(t))

	alerts := parseObjects(t, readFile(t, repository, "deploy/prometheus/alerts.yaml"))[0]
	if diff := cmp.Diff(decodeJSON[any](t, alerts.JSON), spec[any](t, find(t, all, "PrometheusRule", "memory-graph"))); diff != "" {
		t.Errorf("alerts.yaml (-) and the PrometheusRule (+):\n%s", diff)
	}
	want := map[string]string{}
	for _, file := range must(filepath.Glob(repository + "/deploy/grafana/dashboards/*.json"))(t) {
		want["memory-graph-"+filepath.Base(file)] = readFile(t, file)
	}
	if diff := cmp.Diff(want, find(t, all, "ConfigMap", "memory-graph-dashboards").Data); diff != "" {
		t.Errorf("the dashboards (-) and their ConfigMap (+):\n%s", diff)
	}
}

// TestAPIServerAcceptsTheObjects sends the built-in kinds to a real API server. Its warnings, such as those of the
// restricted Pod Security Standard, fail the test.
func TestAPIServerAcceptsTheObjects(t *testing.T) {
	needTools(t)
	kubeconfig := "--kubeconfig=" + startAPIServer(t)
	apply := func(objects []object, args ...string) {
		t.Helper()
		var items []string
		for _, o := range objects {
			if o.APIVersion != "monitoring.coreos.com/v1" && o.APIVersion != "cert-manager.io/v1" {
				items = append(items, o.JSON)
			}
		}
		dir := t.TempDir()
		writeFile(t, dir+"/objects.json", strings.Join(items, "\n"))
		must(tool(t, "kubectl", append(args, kubeconfig, "--cache-dir", dir, "apply", "--validate=strict", "--warnings-as-errors",
			"-f", dir+"/objects.json")...))(t)
	}
	plain := parseObjects(t, readFile(t, manifest))
	apply([]object{find(t, plain, "Namespace", namespace)})
	// The pod of `helm test` uses this account. In a real cluster, the controller manager creates it.
	must(tool(t, "kubectl", kubeconfig, "--namespace", namespace, "create", "serviceaccount", "default"))(t)
	apply(plain, "--dry-run=server")
	for _, values := range valuesFiles(t) {
		apply(parseObjects(t, must(render(t, chart, "--values", values))(t)), "--dry-run=server")
	}

	// An upgrade must not touch a field that is immutable.
	install := []string{"upgrade", "--install", "graph", chart, kubeconfig, "--namespace", namespace}
	must(tool(t, "helm", install...))(t)
	must(tool(t, "helm", append(install, "--set",
		"image.tag=next,voters.count=5,tls.enabled=true,readReplicas.enabled=true,config.log-level=debug")...))(t)

	apply([]object{find(t, plain, "ServiceAccount", "memory-graph")}) // a pod is refused without it
	apply(renderOffline(t, "backup,restore"), "--dry-run=server")
}

// startAPIServer starts etcd and kube-apiserver, and returns the path of a kubeconfig.
func startAPIServer(t *testing.T) string {
	n, dir := newNetwork(), t.TempDir()
	etcd, api := n.container(t, "etcd"), n.container(t, "apiserver")
	etcd.mounts["/data"], api.mounts["/pki"] = t.TempDir(), dir
	must(api.cli(t, "tls --dir /pki --host "+api.ip))(t)
	writeFile(t, dir+"/tokens.csv", "test-token,admin,1,system:masters\n")
	writeFile(t, dir+"/kubeconfig", `{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": "https://`+api.ip+`:6443", "certificate-authority": "ca.pem"}}],
		"users": [{"name": "test", "user": {"token": "test-token"}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}`)

	clients, peers := "http://"+etcd.ip+":2379", "http://"+etcd.ip+":2380"
	etcd.command = []string{
		"etcd", "--data-dir=/data/etcd", "--listen-client-urls=" + clients, "--advertise-client-urls=" + clients,
		"--listen-peer-urls=" + peers, "--initial-advertise-peer-urls=" + peers, "--initial-cluster=default=" + peers,
	}
	etcd.ready = func(t *testing.T) error {
		_, err := get(t, nil, clients+"/health")
		return err
	}
	api.command = []string{
		"kube-apiserver", "--etcd-servers=" + clients, "--bind-address=" + api.ip, "--advertise-address=" + api.ip,
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24", "--token-auth-file=/pki/tokens.csv",
		"--tls-cert-file=/pki/server.pem", "--tls-private-key-file=/pki/server.key", "--service-account-issuer=test",
		"--service-account-key-file=/pki/client.pem", "--service-account-signing-key-file=/pki/client.key",
	}
	api.ready = func(t *testing.T) error {
		_, err := tool(t, "kubectl", "--kubeconfig", dir+"/kubeconfig", "--request-timeout", time.Minute.String(), "get", "--raw", "/readyz")
		return err
	}
	startAll(t, etcd)
	startAll(t, api)
	return dir + "/kubeconfig"
}

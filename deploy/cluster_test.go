package deploy_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

const (
	clusterfile = "docker/compose-cluster.yaml"
	manifest    = "kubernetes/memory-graph.yaml"
)

// composeCluster has the keys that the compose file of the cluster uses; any other key fails the test.
type composeCluster struct {
	Name     string                    `yaml:"name"`
	Services map[string]clusterService `yaml:"services"`
	Volumes  map[string]struct{}       `yaml:"volumes"`
	Anchors  map[string]any            `yaml:",inline"`
}

type clusterService struct {
	service     `yaml:",inline"`
	PullPolicy  string                       `yaml:"pull_policy"`
	DependsOn   map[string]map[string]string `yaml:"depends_on"`
	NetworkMode string                       `yaml:"network_mode"`
	User        string                       `yaml:"user"`
	Tmpfs       []string                     `yaml:"tmpfs"`
}

func readComposeCluster(t *testing.T) composeCluster {
	t.Helper()
	var c composeCluster
	decoder := yaml.NewDecoder(strings.NewReader(readText(t, clusterfile)))
	decoder.KnownFields(true)
	if err := decoder.Decode(&c); err != nil {
		t.Fatal(err)
	}
	for key := range c.Anchors {
		if !strings.HasPrefix(key, "x-") {
			t.Errorf("unknown key %s", key)
		}
	}
	return c
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestComposeOfACluster(t *testing.T) {
	c, known, single := readComposeCluster(t), literals(t), onlyService(t)
	settings := readSettings(t, known, readText(t, "docker/node.yaml"))
	for name, value := range settings {
		if file, _ := value.(string); strings.HasSuffix(name, "-file") && !slices.Contains(c.Services["init"].Command, file) {
			t.Errorf("init does not create %s", file)
		}
	}
	if settings["cluster-secret-file"] == nil || settings["api-keys-file"] == nil {
		t.Errorf("the nodes lack a cluster secret or require no key: %v", settings)
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		node := c.Services[name]
		checkCommand(t, known, node.Command)
		for variable := range node.Environment {
			if !slices.Contains(known, variable) {
				t.Errorf("the program reads no %s", variable)
			}
		}
		if node.Environment["NODE_ID"] != name || node.Environment["PEER_ADDR"] != name || !cmp.Equal(settings["join"], []any{"n1", "n2", "n3"}) {
			t.Errorf("%s: the others do not reach it: %v", name, node.Environment)
		}
		if !slices.Contains(node.Volumes, name+":/data") || !slices.Contains(node.Volumes, "./node.yaml:"+node.Environment["MEMORY_GRAPH_CONFIG"]+":ro") {
			t.Errorf("%s: volumes %v", name, node.Volumes)
		}
		if diff := cmp.Diff(single.Healthcheck.Test, node.Healthcheck.Test); diff != "" {
			t.Errorf("%s has another health check than a single node: %s", name, diff)
		}
	}
}

func TestComposeOfAClusterIsConfined(t *testing.T) {
	c, published := readComposeCluster(t), []string{}
	for name, s := range c.Services {
		if !s.ReadOnly || !slices.Equal(s.CapDrop, []string{"ALL"}) || !slices.Contains(s.SecurityOpt, "no-new-privileges:true") {
			t.Errorf("%s may do more than it needs to", name)
		}
		if name != "init" && (s.Restart != "unless-stopped" || len(s.Healthcheck.Test) == 0 ||
			s.DependsOn["init"]["condition"] != "service_completed_successfully") {
			t.Errorf("%s lacks a restart policy or a health check, or does not wait for its secrets", name)
		}
		published = append(published, s.Ports...)
	}
	slices.Sort(published)
	if diff := cmp.Diff([]string{
		"127.0.0.1:3000:3000", "127.0.0.1:50051:50051", "127.0.0.1:50061:50051", "127.0.0.1:50071:50051",
		"127.0.0.1:9090:9090", "127.0.0.1:9091:9090",
	}, published); diff != "" {
		t.Errorf("published ports:\n%s", diff)
	}
	if c.Services["grafana"].Environment["GF_USERS_ALLOW_SIGN_UP"] != "false" {
		t.Error("anyone can sign up to Grafana")
	}
}

// A new volume belongs to root unless the image has a directory at its mount point.
func TestImageHasEveryMountPoint(t *testing.T) {
	owned := strings.Fields(regexp.MustCompile(`mkdir -m 0700 (.*)`).FindStringSubmatch(readText(t, dockerfile))[1])
	image := onlyService(t).Image
	for name, s := range readComposeCluster(t).Services {
		for _, volume := range s.Volumes {
			if target := strings.Split(volume, ":")[1]; s.Image == image && volume[0] != '.' && !slices.Contains(owned, target[1:]) {
				t.Errorf("%s mounts %s, which the image lacks", name, target)
			}
		}
	}
}

// readSettings parses a server's configuration file, whose keys the program must know.
func readSettings(t *testing.T, known []string, text string) (settings map[string]any) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(text), &settings); err != nil {
		t.Fatal(err)
	}
	for name := range settings {
		if !slices.Contains(known, name) {
			t.Errorf("the program has no setting %s", name)
		}
	}
	return settings
}

// checkCommand: the program knows the command and its flags.
func checkCommand(t *testing.T, known, command []string) {
	t.Helper()
	for i, word := range command {
		if flag, ok := strings.CutPrefix(word, "--"); i == 0 && !slices.Contains(known, word) || ok && !slices.Contains(known, flag) {
			t.Errorf("the program does not know %s", word)
		}
	}
}

// object is a part of a manifest.
type object map[string]any

// at walks down by keys and, in lists, by the name of an element.
func (o object) at(t *testing.T, path ...string) any {
	t.Helper()
	var now any = map[string]any(o)
	for _, key := range path {
		switch v := now.(type) {
		case map[string]any:
			now = v[key]
		case []any:
			i := slices.IndexFunc(v, func(e any) bool { return e.(map[string]any)["name"] == key })
			if i < 0 {
				t.Fatalf("%v: there is no %s", path, key)
			}
			now = v[i]
		default:
			t.Fatalf("%v: nothing at %s", path, key)
		}
	}
	return now
}

func readManifest(t *testing.T) map[string]object {
	t.Helper()
	text, err := os.ReadFile(manifest)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]object{}
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var o map[string]any
		err := decoder.Decode(&o)
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatal(err)
		}
		all[o["kind"].(string)+"/"+object(o).at(t, "metadata", "name").(string)] = o
	}
}

// TestTheManifestFormsACluster checks the Kubernetes settings that bootstrap and quorum depend on.
func TestTheManifestFormsACluster(t *testing.T) {
	all := readManifest(t)
	set, peers := all["StatefulSet/memory-graph"], all["Service/memory-graph-peers"]
	if set == nil || peers == nil || all["PodDisruptionBudget/memory-graph"] == nil || all["Service/memory-graph"] == nil {
		t.Fatalf("objects are missing: %v", all)
	}
	for _, want := range []struct {
		of   object
		path string
		want any
	}{
		{peers, "spec clusterIP", "None"}, {peers, "spec publishNotReadyAddresses", true},
		{set, "spec serviceName", "memory-graph-peers"}, {set, "spec podManagementPolicy", "Parallel"}, {set, "spec replicas", 3},
		{all["PodDisruptionBudget/memory-graph"], "spec maxUnavailable", 1},
		{set, "spec template spec securityContext runAsNonRoot", true}, {set, "spec template spec securityContext runAsUser", 65532},
		{set, "spec template spec containers memory-graph image", onlyService(t).Image},
		{set, "spec template spec containers memory-graph securityContext readOnlyRootFilesystem", true},
		{set, "spec template spec containers memory-graph readinessProbe httpGet path", "/ready"},
		{set, "spec template spec volumes secrets secret secretName", "memory-graph-secrets"},
		{set, "spec template spec volumes config configMap name", "memory-graph-config"},
		{set, "spec template spec securityContext fsGroupChangePolicy", "OnRootMismatch"},
		{set, "metadata namespace", "llm-memory-graph"}, {all["Service/memory-graph"], "spec type", "ClusterIP"},
	} {
		if got := want.of.at(t, strings.Fields(want.path)...); got != want.want {
			t.Errorf("%s is %v, want %v", want.path, got, want.want)
		}
	}
	// Connections come until every machine has heard that the pod goes, and the sleep is part of the time that the pod has.
	grace := set.at(t, "spec", "template", "spec", "terminationGracePeriodSeconds").(int)
	sleep, _ := set.at(t, "spec", "template", "spec", "containers", "memory-graph", "lifecycle", "preStop", "sleep", "seconds").(int)
	if sleep < 5 || grace-sleep < 60 {
		t.Errorf("a pod serves for %d s after it was told to go, want 5, and then has %d s to stop, want 60", sleep, grace-sleep)
	}
	// Alive is who runs: /health and /ready ask for a leader, and restarting who lacks one makes an outage longer.
	for _, probe := range []string{"livenessProbe", "startupProbe"} {
		if got := set.at(t, "spec", "template", "spec", "containers", "memory-graph", probe, "tcpSocket"); got == nil {
			t.Errorf("%s asks for more than that the process runs", probe)
		}
	}
}

func TestTheManifestIsWhatTheProgramKnows(t *testing.T) {
	known, set := literals(t), readManifest(t)["StatefulSet/memory-graph"]
	container := []string{"spec", "template", "spec", "containers", "memory-graph"}
	var command []string
	for _, word := range set.at(t, append(container, "args")...).([]any) {
		command = append(command, word.(string))
	}
	checkCommand(t, known, command)
	own := []string{"POD_NAMESPACE", "POD_IP"} // for what comes behind them
	seen := map[string]string{}
	for _, e := range set.at(t, append(container, "env")...).([]any) {
		name := e.(map[string]any)["name"].(string)
		seen[name], _ = e.(map[string]any)["value"].(string)
		if !slices.Contains(known, name) && !slices.Contains(own, name) {
			t.Errorf("the program reads no %s", name)
		}
		for _, used := range regexp.MustCompile(`\$\((\w+)\)`).FindAllStringSubmatch(seen[name], -1) {
			if _, before := seen[used[1]]; !before {
				t.Errorf("%s uses %s, which comes after it", name, used[1])
			}
		}
	}
	if !strings.Contains(seen["PEER_ADDR"], ".memory-graph-peers.") || !strings.HasPrefix(seen["JOIN"], "memory-graph-peers.") || seen["CLUSTER_SECRET_FILE"] == "" {
		t.Errorf("nodes do not find each other: %v", seen)
	}
	for _, p := range set.at(t, append(container, "ports")...).([]any) {
		port := p.(map[string]any)["containerPort"]
		if !slices.Contains(known, strings.TrimSpace(strings.ReplaceAll(toText(port), "_", ""))) {
			t.Errorf("the program listens on no port %v unless told to", port)
		}
	}
}

func TestTheManifestWorksOnIPv6(t *testing.T) {
	all := readManifest(t)
	set := all["StatefulSet/memory-graph"]
	container := object(set.at(t, "spec", "template", "spec", "containers", "memory-graph").(map[string]any))
	settings := readSettings(t, literals(t), all["ConfigMap/memory-graph-config"].at(t, "data", "config.yaml").(string))
	for _, name := range []string{"grpc-host", "metrics-host"} {
		if settings[name] != "::" {
			t.Errorf("%s does not listen on both address families: %v", name, settings)
		}
	}
	for _, e := range container.at(t, "env").([]any) {
		if value, _ := e.(map[string]any)["value"].(string); strings.Contains(value, "$(POD_IP):") {
			t.Errorf("%q appends a port to an IPv6 address without brackets", value)
		}
	}
}

func toText(v any) string {
	text, err := yaml.Marshal(v)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

//go:build unix

package clitest

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/operate"
)

// canaries are texts that no compressor shortens: few, random characters of a large alphabet.
type canaries struct{ content, metadata, id, pluginConfig, apiKey string }

func newCanaries(seed uint64) canaries {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
	rng := rand.New(rand.NewPCG(seed, 0))
	next := func() string {
		text := make([]byte, 32)
		for i := range text {
			text[i] = alphabet[rng.IntN(len(alphabet))]
		}
		return string(text)
	}
	return canaries{next(), next(), next(), next(), next()}
}

// stored returns those that the cluster stores, by what they stand for.
func (k canaries) stored() map[string]string {
	return map[string]string{"content": k.content, "metadata": k.metadata, "id": k.id, "plugin configuration": k.pluginConfig}
}

func idIn(t *testing.T, reply string) string {
	t.Helper()
	var v struct{ ID string }
	noError(t, json.Unmarshal([]byte(reply), &v))
	return v.ID
}

// plant writes the canaries through every node, so that they are forwarded and replicated, and reads them back.
func (c *watchedCluster) plant(k canaries) {
	c.t.Helper()
	c.run(c.nodes[0], fmt.Sprintf(`{"deny": {"word": %q}}`, k.pluginConfig), "plugin", "enable", "content_validator", "--config", "-")
	c.run(c.nodes[0], fmt.Sprintf(`{"id": %q, "agent": {"name": "planner", "role": "plans"}}`, k.id), "node", "create")
	for _, n := range c.nodes {
		session := idIn(c.t, c.run(n, "", "session", "create", "--metadata", "user="+k.metadata, "-o", "json"))
		c.run(n, "", "node", "add-prompt", "--session", session, "--content", k.content)
		c.wantCanaries(n, k)
	}
}

func (c *watchedCluster) wantCanaries(n *watchedNode, k canaries) {
	c.t.Helper()
	served := c.run(n, "", "export") + c.run(n, "", "plugin", "show", "content_validator", "-o", "json")
	for what, canary := range k.stored() {
		if !strings.Contains(served, canary) {
			c.t.Errorf("%s does not serve the %s canary", n.name, what)
		}
	}
}

// exposeCanaries takes canaries through everything that writes a file, and returns what can be searched afterwards.
// keyArgs are for the commands that take an encryption key.
func (c *watchedCluster) exposeCanaries(k canaries, keyArgs ...string) map[string]string {
	c.serverArgs = append(c.serverArgs, "--api-keys-file", c.secret("api", k.apiKey), "--backup-to", "file://"+c.path("scheduled"),
		"--backup-interval", "2s", "--backup-keep", "0",
		"--vault-url", "file://"+c.path("vault"), "--archive-key-file", c.secret("archive", c.offline("encryption", "keygen")))
	c.clientArgs = append(c.clientArgs, "--api-key-file", c.secret("api", k.apiKey))
	c.start()
	first := c.nodes[0]
	follow := append([]string{"backup", "follow", "--once", "--dir", c.path("followed")}, keyArgs...)
	c.run(first, "", follow...)
	c.plant(k)
	scheduled := func() []string {
		names, err := filepath.Glob(c.path("scheduled/*.mgb"))
		noError(c.t, err)
		return names
	}
	earlier := len(scheduled())
	c.run(first, "", follow...)
	c.run(first, "", "backup", "create", "-o", c.path("full.mgb"))
	c.run(first, "", "archive", "now", idIn(c.t, c.run(first, "", "session", "create", "--metadata", "user="+k.metadata, "-o", "json")))
	c.offline(append([]string{"backup", "verify", c.path("full.mgb"), c.path("followed"), "--scratch", c.path("tmp")}, keyArgs...)...)
	c.offline(append([]string{"backup", "restore", c.path("followed"), "--data-dir", c.path("restored")}, keyArgs...)...)
	eventually(c.t, "a scheduled backup of the canaries is verified", func() bool {
		return strings.Count(c.offline("backup", "list", c.path("scheduled"), "-o", "json"), `"verified"`) > earlier
	})
	places := c.places() // with the files that exist only while servers run
	for _, n := range c.nodes {
		_, places["metrics of "+n.name] = get(c.t, n.at.Metrics, "/metrics")
	}
	c.stop(c.nodes...)
	maps.Copy(places, c.places())
	for _, dir := range []string{"n1", "restored"} {
		c.offline(append([]string{"check", "--replay", "--data-dir", c.path(dir)}, keyArgs...)...)
	}
	return places
}

// canariesAreNowhere: with TLS and encryption on, nothing that a caller sent can be read from a file, a log, a metric or
// the network.
func canariesAreNowhere(t *testing.T, binary string) {
	c, k := newWatchedCluster(t, binary, 2), newCanaries(1)
	keyFile := c.offline("encryption", "keygen")
	keyArgs := []string{"--encryption-key-file", c.secret("data", keyFile)}
	c.offline("tls", "--dir", c.secrets)
	c.serverArgs = slices.Concat(c.serverArgs, keyArgs,
		[]string{"--tls-cert", filepath.Join(c.secrets, "server.pem"), "--tls-key", filepath.Join(c.secrets, "server.key")})
	c.clientArgs = []string{"--tls-ca", filepath.Join(c.secrets, "ca.pem")}
	places := c.exposeCanaries(k, keyArgs...)

	all := k.stored()
	all["API key"], all["encryption key"] = k.apiKey, strings.Fields(keyFile)[3]
	for what, canary := range all {
		if found := holding(places, canary); len(found) > 0 {
			t.Errorf("the %s is in %q", what, found)
		}
	}
	// A search cannot see through compression, so every compressed file must also say that it is encrypted.
	for name, content := range places {
		content = strings.TrimPrefix(content, name)
		if strings.HasPrefix(content, "MGBACKUP\x00\x00\x00\x01") || strings.HasPrefix(content, "MGSTORE\x00\x00\x00\x00\x01\x00\x00\x00\x00") {
			t.Errorf("%s is not encrypted", name)
		}
	}
	if peers := len(places["peer traffic of n1"]) + len(places["peer traffic of n2"]); peers < 10_000 {
		t.Errorf("only %d bytes passed the proxies of the peer ports", peers)
	}
	for _, args := range [][]string{
		{"check", "--data-dir", c.path("n1")},
		{"cluster", "recover", "--dry-run", "--data-dir", c.path("n1")},
		{"dev", "--data-dir", c.path("restored"), "--grpc-port", "0", "--metrics-port", "0"},
		{"backup", "verify", c.path("full.mgb")},
		{"backup", "restore", c.path("full.mgb"), "--data-dir", c.path("not restored")},
	} {
		if r := execute(t, "", args...); r.code == exitOK || !strings.Contains(r.out+r.err, "missing encryption key "+strings.Fields(keyFile)[2]) {
			t.Errorf("%q without the key: %+v", args, r)
		}
	}
}

// canariesAreFoundWithoutProtection is the control: the same steps and the same search, with TLS and encryption off.
func canariesAreFoundWithoutProtection(t *testing.T, binary string) {
	c, k := newWatchedCluster(t, binary, 2), newCanaries(1)
	places := c.exposeCanaries(k)
	for what, canary := range k.stored() {
		found := strings.Join(holding(places, canary), "\n")
		for _, want := range []string{"API traffic of n1", "n1/raft/", "n2/raft/"} {
			if !strings.Contains(found, want) {
				t.Errorf("the %s is not found in %q, only in:\n%s", what, want, found)
			}
		}
	}
	var anywhere []string
	for _, canary := range k.stored() {
		anywhere = append(anywhere, holding(places, canary)...)
	}
	for _, want := range []string{"n1/store/", "restored/store/"} {
		if !strings.Contains(strings.Join(anywhere, "\n"), want) {
			t.Errorf("no canary is found in %q, only in %q", want, anywhere)
		}
	}
	if found := holding(places, k.apiKey); !slices.Equal(found, []string{"API traffic of n1", "API traffic of n2"}) {
		t.Errorf("the API key is in %q, want it in the API traffic only", found)
	}
}

// aClusterIsEncryptedNodeByNode follows docs/privacy/encryption.md from plaintext to a key, and on to another one. The cluster
// takes a write while each node is down.
func aClusterIsEncryptedNodeByNode(t *testing.T, binary string) {
	c, k := newWatchedCluster(t, binary, 3), newCanaries(2)
	c.start()
	c.plant(k)
	a, b := c.offline("encryption", "keygen"), c.offline("encryption", "keygen")
	previous := "plaintext"
	for round, keys := range []string{a, b + a, b} {
		active := strings.Fields(keys)[2]
		for i, n := range c.nodes {
			other := c.nodes[(i+1)%len(c.nodes)]
			c.stop(n)
			c.run(other, "", "session", "create", "--metadata", "user="+k.metadata)
			if r := c.try(other, "", "encryption", "status"); r.code != exitFailed || !strings.Contains(r.out, "unknown") {
				t.Errorf("status while %s is down: %+v", n.name, r)
			}
			c.launch(n, "--encryption-key-file", c.secret(n.name, keys))
			c.awaitStart(n, round+2)
			var status operate.EncryptionStatus
			noError(t, json.Unmarshal([]byte(c.run(other, "", "encryption", "status", "--wait", "-o", "json")), &status))
			want := []string{active}
			if i < len(c.nodes)-1 && previous != active {
				want = slices.Sorted(slices.Values([]string{active, previous}))
			}
			if m := status.Members[i]; !slices.Equal(status.KeysInUse, want) || m.State != "encrypted" || m.Key != active ||
				m.ActiveKeyBytes == 0 || m.OldKeyBytes+m.PlaintextBytes != 0 {
				t.Fatalf("after restarting %s: %+v, want the keys %q", n.name, status, want)
			}
			c.wantCanaries(n, k)
		}
		previous = active
		for what, canary := range k.stored() {
			for _, name := range holding(c.places(), canary) {
				if !strings.HasPrefix(name, "API traffic") {
					t.Errorf("round %d: the %s is still in %s", round, what, name)
				}
			}
		}
	}
	c.run(c.nodes[0], "", "cluster", "digest")
}

// backupsFollowTheirKeys: the command's key wins over the node's, and files under several keys restore together.
func backupsFollowTheirKeys(t *testing.T, binary string) {
	c := newWatchedCluster(t, binary, 1)
	n, nodeKey, a, b := c.nodes[0], c.offline("encryption", "keygen"), c.offline("encryption", "keygen"), c.offline("encryption", "keygen")
	with := func(keys string, args ...string) []string {
		return append(args, "--encryption-key-file", c.secret("client", keys))
	}
	c.serverArgs = append(c.serverArgs, "--encryption-key-file", c.secret("node", nodeKey))
	c.start()
	if r := c.try(n, "", "backup", "follow", "--once", "--dir", c.path("keyless")); r.code != exitFailed || !strings.Contains(r.err, "--encryption-key-file") {
		t.Errorf("following an encrypted node without a key: %+v", r)
	}
	for _, keys := range []string{a, a, b} {
		c.run(n, "", "session", "create")
		c.run(n, "", with(keys, "backup", "follow", "--once", "--dir", c.path("followed"))...)
	}
	list := c.offline("backup", "list", c.path("followed"))
	if strings.Count(list, strings.Fields(a)[2]) != 2 || strings.Count(list, strings.Fields(b)[2]) != 1 {
		t.Errorf("the list does not name the key of each file:\n%s", list)
	}
	restore := []string{"backup", "restore", c.path("followed"), "--data-dir", c.path("restored")}
	if r := execute(t, "", with(a, restore...)...); r.code != exitFailed || !strings.Contains(r.err, "missing encryption key "+strings.Fields(b)[2]) {
		t.Errorf("restoring without the key of the last increment: %+v", r)
	}
	c.offline(with(nodeKey+a+b, restore...)...)
	if report := c.offline(with(nodeKey, "check", "--data-dir", c.path("restored"))...); !strings.Contains(report, "3 sessions") {
		t.Errorf("the restored directory has not all sessions:\n%s", report)
	}
	c.run(n, "", with("plaintext", "backup", "create", "-o", c.path("plain.mgb"))...)
	if content, err := os.ReadFile(c.path("plain.mgb")); err != nil || !strings.HasPrefix(string(content), "MGBACKUP\x00\x00\x00\x01") {
		t.Errorf("a backup in plaintext does not have format 1: %v", err)
	}
}

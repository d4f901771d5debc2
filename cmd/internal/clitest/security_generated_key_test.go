package clitest

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

// onLoopback returns the loopback address of a server that listens on every address.
func onLoopback(s *devServer) string {
	_, port, _ := net.SplitHostPort(s.api)
	return net.JoinHostPort("127.0.0.1", port)
}

func TestAServerBeyondLoopbackGeneratesItsKeyOnce(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	var first string
	for _, command := range []string{"dev", "server"} {
		s := startHere(t, nil, command, on(dir, "--grpc-host", "0.0.0.0", "--log-level", "trace")...)
		shown := execute(t, "", "key", "show", "--data-dir", dir)
		key := strings.TrimSpace(shown.out)
		if len(key) != 64 || first != "" && key != first {
			t.Fatalf("%s: got %+v after the key %q", command, shown, first)
		}
		first = key
		for given, want := range map[string]string{"": "key show", "wrong": "Invalid API key", key: "operator"} {
			r := runWith(t, map[string]string{cli.APIKeyVariable: given}, []string{"key", "whoami", "--address", onLoopback(s)})
			if (r.code == exitOK) != (given == key) || !strings.Contains(r.out+r.err, want) {
				t.Errorf("%s with the key %q: got %+v, want %q", command, given, r, want)
			}
		}
		mustAt(t, onLoopback(s), "health")
		s.stop(t)
		printed := s.out.String() + s.err.String()
		wantAll(t, printed, config.OperatorKeyFile(dir), "bin/memory-graph key show --data-dir "+dir)
		if strings.Contains(printed, key) {
			t.Errorf("%s prints the key:\n%s", command, printed)
		}
	}
	if info, err := os.Stat(config.OperatorKeyFile(dir)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the key's file: %v, %v", info, err)
	}

	writeFile(t, config.OperatorKeyFile(dir), "# emptied\n")
	r := dev(t, map[string]string{"DISK_RESERVE": testDiskReserve}, on(dir, "--grpc-host", "0.0.0.0")...)
	if r.code != exitFailed || !strings.Contains(r.err, "holds no key") {
		t.Errorf("with a file without a key: %+v", r)
	}
}

func TestAGeneratedKeyOutlastsOtherSettings(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, config.OperatorKeyFile(dir), goodSecret)
	const issuer = "--oidc-issuer http://127.0.0.1:1 --oidc-audience graph"
	for _, c := range []struct{ flags, accepted string }{
		{"", "generated"},
		{"--api-key-required=true", "generated"},
		{issuer, "generated"},
		{issuer + " --api-key-required=false", "generated none"},
		{"--api-key-required=false", "generated none own"},
		{"--api-keys-file " + filepath.Join(dir, "own.key"), "own"},
	} {
		writeFile(t, filepath.Join(dir, "own.key"), "a-key-of-our-own-choice")
		s := startDev(t, on(dir, strings.Fields(c.flags)...)...)
		for name, key := range map[string]string{"generated": goodSecret, "own": "a-key-of-our-own-choice", "none": ""} {
			r := runWith(t, map[string]string{cli.APIKeyVariable: key}, []string{"session", "list", "--address", s.api})
			if (r.code == exitOK) != strings.Contains(c.accepted, name) {
				t.Errorf("%q with the key %s: got %+v, want only these accepted: %s", c.flags, name, r, c.accepted)
			}
		}
		s.stop(t)
	}
}

func TestACopyOfADataDirectoryKeepsTheGeneratedKey(t *testing.T) {
	dir, backup := t.TempDir(), filepath.Join(t.TempDir(), "full.mgb")
	s := startDev(t, on(dir)...)
	mustAt(t, s.api, "backup", "create", "-o", backup)
	s.stop(t)
	open := t.TempDir()
	r := execute(t, "", "backup", "restore", backup, "--data-dir", open)
	if r.code != exitOK || config.HasOperatorKey(open) || strings.Contains(r.out+r.err, "operator key") {
		t.Errorf("the restore of an open server: got %+v, want no operator key", r)
	}

	restored, salvaged := t.TempDir(), t.TempDir()
	writeFile(t, config.OperatorKeyFile(restored), goodSecret)
	wantAll(t, execute(t, "", "backup", "restore", backup, "--data-dir", restored).out, "kept: operator.key")
	wantAll(t, execute(t, "", "check", "--data-dir", restored, "--salvage", salvaged).out, "copied")
	wantAll(t, execute(t, "", "key", "show", "--data-dir", salvaged).out, goodSecret)
}

func TestARestoredServerRequiresAKeyIfItsSourceDid(t *testing.T) {
	dir, backup := t.TempDir(), filepath.Join(t.TempDir(), "full.mgb")
	writeFile(t, config.OperatorKeyFile(dir), goodSecret)
	s := startDev(t, on(dir)...)
	mustAt(t, s.api, "backup", "create", "-o", backup, "--api-key-file", config.OperatorKeyFile(dir))
	s.stop(t)

	restored := t.TempDir()
	wantAll(t, execute(t, "", "backup", "restore", backup, "--data-dir", restored).out, "changed: ", "key show --data-dir")
	newKey := strings.TrimSpace(execute(t, "", "key", "show", "--data-dir", restored).out)
	s = startDev(t, on(restored)...)
	for _, key := range []string{"", goodSecret, newKey} {
		r := runWith(t, map[string]string{cli.APIKeyVariable: key}, []string{"session", "list", "--address", s.api})
		if isNewKey := key != "" && key == newKey; (r.code == exitOK) != isNewKey {
			t.Errorf("with the key %q: got %+v, want only %q accepted", key, r, newKey)
		}
	}
	s.stop(t)

	kept := t.TempDir()
	writeFile(t, config.OperatorKeyFile(kept), goodSecret)
	wantAll(t, execute(t, "", "backup", "restore", backup, "--data-dir", kept).out, "kept: operator.key")
	wantAll(t, execute(t, "", "key", "show", "--data-dir", kept).out, goodSecret)
}

func TestANodeWithAGeneratedKeyRefusesToStartOpen(t *testing.T) {
	dir := t.TempDir()
	keyFile := config.OperatorKeyFile(dir)
	writeFile(t, keyFile, goodSecret)
	env := map[string]string{"CLUSTER_SECRET": goodSecret}
	node := []string{"server", "--peer-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0", "--bootstrap-expect", "1"}
	r := runWith(t, env, node, on(dir))
	wantAll(t, r.err, keyFile, "--api-keys-file", "API_KEY_REQUIRED=false")
	if r.code == exitOK {
		t.Errorf("without credential settings: %+v", r)
	}
	for _, flags := range []string{
		"--api-keys-file " + keyFile, "--api-key-required=false", "--oidc-issuer http://127.0.0.1:1 --oidc-audience graph",
	} {
		if r := runWith(t, env, node, on(dir, strings.Fields(flags+" --print-config")...)); r.code != exitOK {
			t.Errorf("%s: %+v", flags, r)
		}
	}
}

func TestTheSampleLoadsBehindAGeneratedKey(t *testing.T) {
	dir := t.TempDir()
	s := startDev(t, on(dir, "--grpc-host", "0.0.0.0", "--sample")...)
	wantAll(t, s.out.String(), "--api-key-file "+config.OperatorKeyFile(dir))
}

func TestOnlyAnExposedServerGeneratesAKey(t *testing.T) {
	for name, env := range map[string]map[string]string{
		"loopback":  {"GRPC_HOST": "127.0.0.1"},
		"opted out": {"GRPC_HOST": "0.0.0.0", "API_KEY_REQUIRED": "false"},
		"own key":   {"GRPC_HOST": "0.0.0.0", "API_KEYS": "own-key", cli.APIKeyVariable: "own-key"},
	} {
		dir := t.TempDir()
		s := startDevWith(t, env, on(dir)...)
		if r := runWith(t, env, []string{"session", "list", "--address", onLoopback(s)}); r.code != exitOK {
			t.Errorf("%s: %+v", name, r)
		}
		if r := execute(t, "", "key", "show", "--data-dir", dir); r.code != exitFailed || !strings.Contains(r.err, "does not exist") {
			t.Errorf("%s: key show gives %+v", name, r)
		}
	}
}

func TestAServerThatCannotGenerateAKeyRefusesToStartOpen(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	for reason, args := range map[string][]string{
		"an in-memory server":    {"dev", "--in-memory"},
		"the nodes of a cluster": {"server", "--peer-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0", "--bootstrap-expect", "1"},
	} {
		env := map[string]string{"GRPC_HOST": "0.0.0.0"}
		if args[0] == "server" {
			env["CLUSTER_SECRET"] = goodSecret
		}
		r := runWith(t, env, args, on(dir))
		wantAll(t, r.err, reason, "--api-keys-file", "API_KEY_REQUIRED=false")
		if _, err := os.Stat(dir); r.code == exitOK || err == nil {
			t.Errorf("%s: got %+v, and for the data directory %v", reason, r, err)
		}
		env["API_KEY_REQUIRED"] = "false"
		if r := runWith(t, env, args, on(dir, "--print-config")); r.code != exitOK {
			t.Errorf("%s, opted out: %+v", reason, r)
		}
	}
}

func TestCommandsInTheImageSendTheGeneratedKeyOnlyToItsServer(t *testing.T) {
	image := map[string]string{config.DefaultHostVariable: "0.0.0.0", config.DefaultDataDirVariable: t.TempDir()}
	s := startHere(t, image, "server", free...)
	_, image["GRPC_PORT"], _ = net.SplitHostPort(s.api)
	whoami := func(address string) result { return runWith(t, image, []string{"key", "whoami", "--address", address}) }
	if r := whoami(onLoopback(s)); r.code != exitOK {
		t.Errorf("at its server: %+v", r)
	}
	key := strings.TrimSpace(runWith(t, image, []string{"key", "show"}).out)
	other := startDevWith(t, map[string]string{"API_KEYS": key}, on(t.TempDir(), "--in-memory")...)
	wantAll(t, whoami(other.api).err, "Missing authorization header")

	image["API_KEYS"] = "own-key" // the file is left over
	wantAll(t, whoami(onLoopback(s)).err, "Missing authorization header")
}

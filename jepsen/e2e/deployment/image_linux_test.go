package deployment

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const (
	atDefault = " --address 127.0.0.1:50051"
	withFile  = "MEMORY_GRAPH_CONFIG=/node.yaml"
)

func TestImageDefaultsRankLowestAndTheProbeFollows(t *testing.T) {
	const defaults = "0.0.0.0:50051 metrics=0.0.0.0:9090 data=/data"
	for name, c := range map[string]struct{ env, args, want string }{
		"nothing":       {"", "", defaults},
		"dev":           {"", "dev", defaults},
		"another flag":  {"MEMORY_GRAPH_ADDRESS=127.0.0.1:1,127.0.0.1:2", "server --log-level info", defaults},
		"variables":     {"DB_PATH=/store GRPC_PORT=6000", "", "0.0.0.0:6000 metrics=0.0.0.0:9090 data=/store"},
		"file":          {withFile, "", "127.0.0.2:6001 metrics=127.0.0.3:9090 data=/store"},
		"file by flag":  {"GRPC_PORT=6000", "server --config /node.yaml", "127.0.0.2:6000 metrics=127.0.0.3:9090 data=/store"},
		"flag over all": {withFile + " GRPC_PORT=6000", "dev --in-memory --grpc-port=6002", "127.0.0.2:6002 metrics=127.0.0.3:9090 data=memory"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSandbox(t, strings.Fields(c.env)...)
			s.write(t, "/node.yaml", "{data-dir: /store, grpc-host: 127.0.0.2, grpc-port: 6001, metrics-host: 127.0.0.3}")
			wantAll(t, s.serve(t, c.args), "ready grpc="+c.want, "listening: api="+c.want)
		})
	}
}

func TestImageRequiresTheKeyThatItGenerates(t *testing.T) {
	s := newSandbox(t)
	var keys []string
	for range 2 {
		log := s.serve(t, "server --data-dir /store --grpc-port 6000")
		wantAll(t, log, "/store/operator.key", "/memory-graph key show --data-dir /store")
		key := strings.TrimSpace(must(s.cli(t, "", "key show --data-dir /store"))(t))
		if strings.Contains(log, key) {
			t.Errorf("the log has the key %q:\n%s", key, log)
		}
		keys = append(keys, key)
		const whoami = "key whoami --address 127.0.0.1:6000"
		wantAll(t, must(s.cli(t, "", whoami))(t), "static")
		outside := s.exec(t, slices.Concat(s.entrypoint, strings.Fields(whoami))...)
		outside.Env = []string{}
		_, err := output(outside)
		wantAll(t, fmt.Sprint(err), "Missing authorization header")
		s.stop()
	}
	if keys[0] != keys[1] {
		t.Errorf("a restart changes the key: %q", keys)
	}
	wantAll(t, s.run(t, "dev --in-memory"), "API_KEY_REQUIRED=false")
}

func TestImageProbeWithTLSOnTheContainersAddress(t *testing.T) {
	s := newSandbox(t)
	s.run(t, "tls --dir /store")
	s.env = append(s.env, "GRPC_PORT=6000", "TLS_CERT_PATH=/store/server.pem", "TLS_KEY_PATH=/store/server.key", "TLS_CA_CERT_PATH=/store/ca.pem")
	s.serve(t, "server --grpc-host 192.0.2.1")
	s.stop()
	wantAll(t, s.run(t, strings.Join(s.probe[1:], " ")), "127.0.0.1:6000", "refused")
}

func TestImageKeepsTheNodeThatItHas(t *testing.T) {
	for name, setting := range map[string]string{"variable": "DB_PATH=/store", "file": withFile} {
		t.Run(name, func(t *testing.T) {
			s := newSandbox(t, setting)
			s.write(t, "/node.yaml", "data-dir: /store")
			s.serve(t, "server --data-dir /data --grpc-host 0.0.0.0 --metrics-host 0.0.0.0") // the command of release 0.3.0
			must(s.cli(t, "", "session create --metadata user=ada"+atDefault))(t)
			must(s.cli(t, "", "health --probe"+atDefault))(t)
			s.stop()

			wantAll(t, s.serve(t, ""), "[WARN]  memory-graph: using /data, which holds a node, instead of /store", "data=/data")
			wantAll(t, must(s.cli(t, "", "session list"+atDefault))(t), "user=ada")
			s.stop()
			wantAll(t, s.run(t, "check -o json"), `"total_findings": 0`)

			s.write(t, "/store/restoring", "")
			wantAll(t, s.run(t, ""), "using /store", "restore")
			check(t, os.Remove(s.root+"/store/restoring"))

			wantAll(t, s.serve(t, "server --data-dir /store"), "data=/store")
			s.stop()
			wantAll(t, s.serve(t, ""), "/data holds a node too", "data=/store")
		})
	}
}

func TestImageKeepsANodeInTheWorkingDirectory(t *testing.T) {
	s := newSandbox(t)
	s.workDir = "/store"
	s.serve(t, "dev --data-dir data")
	s.stop()
	wantAll(t, s.serve(t, "dev"), "data=./data")
}

func TestImageExplainsAMountThatItCannotUse(t *testing.T) {
	s := newSandbox(t)
	check(t, os.Chown(s.root+"/data", 0, 0))
	writeFile(t, s.root+"/private", "")
	for _, mode := range []os.FileMode{0o755, 0o700} {
		check(t, os.Chmod(s.root+"/data", mode))
		for _, args := range []string{
			"", "dev", "vault-server --data-dir /data", "registry-server --data-dir /data", "secrets create /data/key",
			"server --config /private", "server --api-keys-file /private", "server --encryption-key-file /private",
			"server --tls-cert /private --tls-key /private",
		} {
			wantAll(t, s.run(t, args), "permission denied", "user 65532", "chown -R 65532:65532")
		}
	}
	wantAll(t, s.run(t, "server --data-dir /unmounted"), "read-only", "mount a volume")
}

func TestImageHasTemporarySpaceInCompose(t *testing.T) {
	var compose struct {
		Services map[string]struct{ Command, Volumes []string }
	}
	check(t, yaml.Unmarshal([]byte(readFile(t, repository, "deploy/docker/compose.yaml")), &compose))
	service := compose.Services["memory-graph"]
	s := newSandbox(t)
	s.volumes = nil
	for _, volume := range service.Volumes {
		s.volumes = append(s.volumes, strings.Split(volume, ":")[1])
	}
	s.serve(t, strings.Join(service.Command, " "))
	must(s.cli(t, `{"messages": [{"role": "user", "content": "Is it raining?"}]}`, "import -"+atDefault))(t)
	wantAll(t, must(s.cli(t, "", "export"+atDefault))(t), "Is it raining?")
	backup := must(s.cli(t, "", "backup create"+atDefault))(t)
	wantAll(t, must(s.cli(t, backup, "backup verify -"))(t), ": good:")

	_, err := s.cli(t, backup[:len(backup)/2], "backup verify -")
	wantAll(t, fmt.Sprint(err), "exit status 1", "NOT GOOD", "corrupt")
	_, err = s.cli(t, backup, "backup verify - --scratch /store")
	report := fmt.Sprint(err)
	wantAll(t, report, "exit status 1", "could not verify", "read-only", "TMPDIR")
	if strings.Contains(report, "NOT GOOD") || strings.Contains(report, "corrupt") {
		t.Errorf("a backup that was not checked is reported as corrupt: %s", report)
	}
}

package clitest

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/root"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// A pki is a directory that `memory-graph tls` has filled.
type pki string

func newPKI(t *testing.T, args ...string) pki {
	t.Helper()
	p := pki(filepath.Join(t.TempDir(), "my tls"))
	p.run(t, args...)
	return p
}

func (p pki) run(t *testing.T, args ...string) {
	t.Helper()
	if r := execute(t, "", append(append([]string{"tls"}, args...), "--dir", string(p))...); r.code != exitOK {
		t.Fatalf("tls %q: %+v", args, r)
	}
}

func (p pki) path(name string) string { return filepath.Join(string(p), name) }

func (p pki) text(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(p.path(name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func (p pki) pair(t *testing.T, name string) tls.Certificate {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(p.path(name+".pem"), p.path(name+".key"))
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

// use returns the flags that select a certificate, of a server or of a client.
func (p pki) use(name string) []string {
	return []string{"--tls-cert", p.path(name + ".pem"), "--tls-key", p.path(name + ".key")}
}

func (p pki) trust() []string { return []string{"--tls-ca", p.path("ca.pem")} }

// reissue has the CA sign a changed copy of the server certificate, as name.pem with name.key.
func (p pki) reissue(t *testing.T, name string, change func(*x509.Certificate)) {
	t.Helper()
	ca, server := p.pair(t, "ca"), p.pair(t, "server")
	change(server.Leaf)
	der, err := x509.CreateCertificate(rand.Reader, server.Leaf, ca.Leaf, server.PrivateKey.(*ecdsa.PrivateKey).Public(), ca.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, p.path(name+".pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	writeFile(t, p.path(name+".key"), p.text(t, "server.key"))
}

func healthAt(address string) []string { return []string{"health", "--address", address} }

func TestTLSClients(t *testing.T) {
	p, other := newPKI(t), newPKI(t)
	s := startDevWith(t, map[string]string{
		"TLS_CERT_PATH": p.path("server.pem"), "TLS_KEY_PATH": p.path("server.key"), "TLS_CA_CERT_PATH": p.path("ca.pem"),
	}, on(t.TempDir())...)
	plain := startDev(t, on(t.TempDir(), "--in-memory")...)
	writeFile(t, p.path("windows.pem"), asUTF16(strings.ReplaceAll(strings.TrimSpace(other.text(t, "ca.pem"))+p.text(t, "ca.pem"), "\n", "\r\n")))
	writeFile(t, p.path("both.pem"), strings.ReplaceAll(p.text(t, "client.pem")+p.text(t, "client.key"), "\n", "\r"))
	trustEnv := map[string]string{"MEMORY_GRAPH_TLS_CA": p.path("ca.pem")}
	secure, flags := healthAt(s.api), func(f ...string) []string { return f }
	for name, c := range map[string]struct {
		env  map[string]string
		args [][]string
		code int
		want string
	}{
		"a CA":                    {args: [][]string{secure, p.trust()}},
		"a CA bundle in UTF-16":   {args: [][]string{secure, flags("--tls-ca", p.path("windows.pem"))}},
		"variables":               {env: trustEnv, args: [][]string{secure}},
		"a flag over a variable":  {env: map[string]string{"MEMORY_GRAPH_TLS_CA": "none"}, args: [][]string{secure, p.trust()}},
		"a variable with ~":       {env: map[string]string{"HOME": string(p), "MEMORY_GRAPH_TLS_CA": "~/ca.pem"}, args: [][]string{secure}},
		"a client certificate":    {args: [][]string{flags("session", "create", "--address", s.api), p.trust(), p.use("client")}},
		"both in one file":        {args: [][]string{secure, p.trust(), flags("--tls-cert", p.path("both.pem"), "--tls-key", p.path("both.pem"))}},
		"another server name":     {args: [][]string{secure, p.trust(), flags("--tls-server-name", "localhost")}},
		"turned off":              {env: trustEnv, args: [][]string{healthAt(plain.api), flags("--tls=false")}},
		"a probe with TLS":        {args: [][]string{secure, flags("--probe")}},
		"a probe without":         {env: trustEnv, args: [][]string{healthAt(plain.api), flags("--probe")}},
		"bench":                   {args: [][]string{benchAt(s.api), p.trust(), p.use("client")}, want: "acknowledged writes"},
		"bench in plaintext":      {args: [][]string{benchAt(s.api)}, code: exitFailed, want: "the server requires TLS"},
		"plaintext against TLS":   {args: [][]string{secure}, code: exitFailed, want: "connect with --tls-ca FILE"},
		"TLS against plaintext":   {args: [][]string{healthAt(plain.api), p.trust()}, code: exitFailed, want: "the server does not use TLS"},
		"the system's CAs":        {env: map[string]string{cli.TLSVariable: "1"}, args: [][]string{secure}, code: exitFailed, want: "signed by an unknown CA"},
		"another CA":              {args: [][]string{secure, other.trust()}, code: exitFailed, want: "signed by an unknown CA"},
		"a wrong name":            {args: [][]string{secure, p.trust(), flags("--tls-server-name", "db.test")}, code: exitFailed, want: cli.WrongNameAdvice},
		"a client of another CA":  {args: [][]string{secure, p.trust(), other.use("client")}, code: exitFailed, want: "refused the client certificate"},
		"a server certificate":    {args: [][]string{secure, p.use("server")}, code: exitUsage, want: "is not a client certificate"},
		"a certificate alone":     {args: [][]string{secure, p.use("client")[:2]}, code: exitUsage, want: "must be set together"},
		"an empty flag":           {args: [][]string{secure, flags("--tls-ca", "")}, code: exitUsage, want: "--tls-ca is empty"},
		"a missing file":          {args: [][]string{secure, flags("--tls-ca", p.path("none"))}, code: exitUsage, want: "TLS CA: open "},
		"contradicting flags":     {args: [][]string{secure, p.trust(), flags("--tls=false")}, code: exitUsage, want: "cannot be used with --tls=false"},
		"a variable of no switch": {env: map[string]string{cli.TLSVariable: "yes"}, args: [][]string{secure}, code: exitUsage, want: "must be true or false"},
		"a probe of two":          {args: [][]string{healthAt(s.api + "," + plain.api), flags("--probe")}, code: exitUsage, want: "one loopback address"},
	} {
		if r := runWith(t, c.env, c.args...); r.code != c.code || !strings.Contains(r.out+r.err, c.want) {
			t.Errorf("%s: got %+v, want exit code %d and %q", name, r, c.code, c.want)
		}
	}
	if code, _ := get(t, s.metrics, "/ready"); code != http.StatusOK {
		t.Errorf("/ready in plaintext: status %d", code)
	}
	if n := strings.Count(s.err.String(), "TLS handshake failed"); n == 0 || strings.Contains(plain.err.String(), "TLS") {
		t.Errorf("logs with TLS:\n%s\nand without:\n%s", s.err, plain.err)
	}
}

func benchAt(address string) []string {
	return []string{"bench", "write", "--address", address, "--clients", "2", "--sessions", "1", "--warm-up", "1ms", "--duration", "500ms"}
}

func TestEveryCommandThatConnectsHasTheTLSFlags(t *testing.T) {
	seen := 0
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		if cmd.Flags().Lookup("address") != nil || strings.HasPrefix(cmd.CommandPath(), "memory-graph bench") {
			seen++
			for _, name := range []string{"tls", "tls-ca", "tls-cert", "tls-key", "tls-server-name", "api-key-file"} {
				if cmd.Flags().Lookup(name) == nil {
					t.Errorf("%s lacks --%s", cmd.CommandPath(), name)
				}
			}
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(root.New(&cli.Program{}))
	if seen < 50 {
		t.Errorf("found only %d commands that connect", seen)
	}
}

func TestInvalidTLSSettingsStopTheStart(t *testing.T) {
	p := newPKI(t)
	p.reissue(t, "expired", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) })
	p.reissue(t, "early", func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) })
	writeFile(t, p.path("empty"), "")
	writeFile(t, p.path("huge"), strings.Repeat("x", 1<<20+1))
	writeFile(t, p.path("locked"), strings.ReplaceAll(p.text(t, "server.key"), "PRIVATE", "ENCRYPTED PRIVATE"))
	and := func(flag, value string) []string { return append(p.use("server"), flag, value) }
	for _, c := range []struct {
		args []string
		want string
	}{
		{p.use("server")[:2], "TLS needs both"}, {p.use("server")[2:], "TLS needs both"}, {p.trust(), "TLS needs both"},
		{[]string{"--metrics-tls"}, "TLS needs both"},
		{p.use("none"), "none.pem: no such file"}, {p.use("client"), "is not a server certificate"},
		{p.use("expired"), "expired at"}, {p.use("early"), "is not valid before"},
		{and("--tls-key", p.path("client.key")), "private key does not match"},
		{and("--tls-key", p.path("locked")), "passphrase"},
		{and("--tls-key", p.text(t, "server.key")), "got PEM text"},
		{and("--tls-cert", p.path("empty")), "not a PEM file"}, {and("--tls-cert", p.path("huge")), "more than 1048576 bytes"},
		{and("--tls-cert", string(p)), "is a directory"}, {and("--tls-ca", p.path("ca.key")), "no valid certificate"},
	} {
		dir := filepath.Join(t.TempDir(), "data")
		r := dev(t, nil, on(dir, c.args...)...)
		if r.code != exitUsage || !strings.Contains(r.err, c.want) || strings.Contains(r.err, "PRIVATE KEY") || cli.Exists(dir) {
			t.Errorf("%.80q: got %+v, want %q and no data directory", c.args, r, c.want)
		}
	}
}

func TestTLSFilesAreReloaded(t *testing.T) {
	t.Parallel()
	p, next := newPKI(t), newPKI(t, "--valid-for", "2d")
	s := startDev(t, on(t.TempDir(), append(append(p.use("server"), p.trust()...), "--in-memory", "--metrics-tls")...)...)
	oldCA := p.path("old-ca.pem")
	writeFile(t, oldCA, p.text(t, "ca.pem"))
	works := func(ca string, clients pki) bool {
		return runWith(t, nil, healthAt(s.api), []string{"--tls-ca", ca}, clients.use("client")).code == exitOK
	}
	config, err := client.TLSFiles{CA: oldCA, Cert: p.path("client.pem"), Key: p.path("client.key")}.Load()
	if err != nil {
		t.Fatal(err)
	}
	established, err := client.Config{TLS: config}.Dial(s.api)
	if err != nil {
		t.Fatal(err)
	}
	defer established.Close()
	if err := established.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}

	writeFile(t, p.path("server.pem"), next.text(t, "server.pem")) // its key has not arrived
	eventually(t, "the mismatch is logged", func() bool { return strings.Contains(s.err.String(), "does not match") }, s)
	if !works(oldCA, p) {
		t.Error("a half-written renewal displaced the certificate in use")
	}
	writeFile(t, p.path("server.key"), next.text(t, "server.key"))
	writeFile(t, p.path("ca.pem"), next.text(t, "ca.pem"))
	eventually(t, "the new files are in use", func() bool { return works(next.path("ca.pem"), next) }, s)
	if works(next.path("ca.pem"), p) {
		t.Error("a client certificate of the removed CA is still accepted")
	}
	if nodes := established.Nodes(); !nodes[0].Connected {
		t.Errorf("the reload closed a connection: %+v", nodes)
	}

	writeFile(t, p.path("client.pem"), next.text(t, "client.pem"))
	writeFile(t, p.path("client.key"), next.text(t, "client.key"))
	if cert, err := config.GetClientCertificate(nil); err != nil || !cert.Leaf.Equal(next.pair(t, "client").Leaf) {
		t.Errorf("the client did not reload its certificate: %v", err)
	}

	if code, _ := get(t, s.metrics, "/metrics"); code != http.StatusBadRequest {
		t.Errorf("--metrics-tls answered plaintext with status %d", code)
	}
	if config, err = (client.TLSFiles{CA: next.path("ca.pem")}).Load(); err != nil {
		t.Fatal(err)
	}
	https := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	reply, err := https.Get("https://" + s.metrics + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(reply.Body)
	if err != nil {
		t.Fatal(err)
	}
	expiry := families["memory_graph_tls_certificate_expiry_timestamp_seconds"].GetMetric()
	if want := next.pair(t, "server").Leaf.NotAfter.Unix(); len(expiry) != 1 || int64(expiry[0].GetGauge().GetValue()) != want {
		t.Errorf("the expiry gauge is %v, want %d", expiry, want)
	}
}

func TestTheSampleLoadsOverTLS(t *testing.T) {
	p := newPKI(t, "--host", "graph.test")
	s := startDev(t, on(t.TempDir(), append(p.use("server"), "--in-memory", "--sample")...)...)
	if out := s.must(t, "stats", "--tls-ca", p.path("ca.pem"), "--tls-server-name", "graph.test"); strings.Contains(out, "0 (0 active)") {
		t.Errorf("the graph is empty:\n%s", out)
	}
}

// One CA signs the certificates of peers, of the API port and of API clients. Only the first kind opens the peer port.
func TestThePeerPortRefusesAPICertificates(t *testing.T) {
	p := newPKI(t)
	p.reissue(t, "node", func(c *x509.Certificate) {
		role, err := url.Parse(peer.NodeRole + "n1")
		if err != nil {
			t.Fatal(err)
		}
		c.URIs, c.ExtKeyUsage = []*url.URL{role}, append(c.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	})
	writeFile(t, p.path("secret"), goodSecret+"\n")
	s := startHere(t, nil, "server", nodeFlags(t, "n1", p.path("secret"), append(p.use("server"), "--tls-ca", p.path("ca.pem"),
		"--peer-cert", p.path("node.pem"), "--peer-key", p.path("node.key"), "--peer-ca", p.path("ca.pem"), "--bootstrap-expect", "1")...)...)
	for name, accepted := range map[string]bool{"node": true, "client": false, "server": false, "": false} {
		config := cli.UnverifiedTLS()
		config.NextProtos = []string{"h2"}
		if name != "" {
			pair := p.pair(t, name)
			config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		}
		conn, err := tls.Dial("tcp", s.peer, config)
		if err != nil {
			t.Fatal(err)
		}
		// In TLS 1.3 the client learns the result with its first read: gRPC's settings, or an alert.
		if _, err = conn.Read(make([]byte, 1)); (err == nil) != accepted {
			t.Errorf("certificate %q: got %v, want accepted = %v", name, err, accepted)
		}
		_ = conn.Close()
	}
}

func TestTLSCommand(t *testing.T) {
	p := newPKI(t, "ca", "--valid-for", "30d")
	p.run(t, "server", "Graph.Example.com.,*.peers", "10.0.0.1", "[fd00::5]", "--name", "n1")
	p.run(t, "client", "ada@example.com", "--tenant", "acme, OU=operator", "--role", "reader")
	roots := x509.NewCertPool()
	roots.AddCert(p.pair(t, "ca").Leaf)
	server, ada := p.pair(t, "n1").Leaf, p.pair(t, "ada@example.com").Leaf
	for _, host := range []string{"graph.example.com", "n1.peers", "10.0.0.1", "fd00::5"} {
		if _, err := server.Verify(x509.VerifyOptions{Roots: roots, DNSName: host}); err != nil {
			t.Error(err)
		}
	}
	if _, err := ada.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
		t.Error(err)
	}
	got := slices.Concat([]string{ada.Subject.CommonName}, ada.Subject.Organization, ada.Subject.OrganizationalUnit)
	if !slices.Equal(got, []string{"ada@example.com", "acme, OU=operator", "reader"}) || ada.NotAfter.After(p.pair(t, "ca").Leaf.NotAfter) {
		t.Errorf("subject %q, expiry %v", got, ada.NotAfter)
	}
	if info, err := os.Stat(p.path("ca.key")); err != nil || info.Mode().Perm() != 0o600 && runtime.GOOS != "windows" {
		t.Errorf("ca.key: %v, %v", info, err)
	}

	ca, n1 := p.text(t, "ca.key"), p.text(t, "n1.key")
	for line, want := range map[string]string{
		"ca": "never replaced", "server a --name n1": "--force replaces", "server a --name CA --force": "reserved",
		"client ../x --role reader": "must have 1 to 64 letters", "client x --role root": `role "root" is unknown`, "client x": `"role" not set`,
		"client x --role reader --tenant=": "1 to 64 printable", "server a:50051": "omit the scheme and port", "server 10.0.0.256": "neither",
		"server 0.0.0.0": "listen address", "server a --valid-for 0": "at least 1s",
	} {
		r := execute(t, "", append(append([]string{"tls"}, strings.Fields(line)...), "--dir", string(p))...)
		if r.code == exitOK || !strings.Contains(r.err, want) {
			t.Errorf("tls %s: got %+v, want %q", line, r, want)
		}
	}
	if files, err := os.ReadDir(string(p)); err != nil || len(files) != 6 || p.text(t, "n1.key") != n1 {
		t.Errorf("refused commands changed the directory: %v, %v", files, err)
	}
	p.run(t, "server", "a", "--name", "n1", "--force")
	p.run(t, "--force")
	if p.text(t, "n1.key") == n1 || p.text(t, "ca.key") != ca {
		t.Error("--force must replace the certificate and keep the CA")
	}
	if r := execute(t, "", "tls", "server", "a", "--dir", t.TempDir()); r.code != exitFailed || !strings.Contains(r.err, "memory-graph tls ca") {
		t.Errorf("without a CA: %+v", r)
	}
}

package deployment

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
)

const (
	repository = "../../.."
	// waitTimeout bounds every wait. It is long because the machine may be busy.
	waitTimeout = 5 * time.Minute
)

func needTools(t *testing.T) {
	t.Helper()
	if os.Getenv("MEMORY_GRAPH_TEST_DEPLOY") == "" {
		t.Skip("needs other programs: make test-deploy installs them and runs it")
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return v
	}
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	return string(must(os.ReadFile(filepath.Join(path...)))(t))
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(t, os.WriteFile(path, []byte(text), 0o600))
}

// output runs a command and returns its standard output. Its error includes everything that the command printed.
func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), err
}

func tool(t *testing.T, name string, args ...string) (string, error) {
	return output(exec.CommandContext(t.Context(), name, args...))
}

func decodeJSON[T any](t *testing.T, text string) (v T) {
	t.Helper()
	check(t, json.Unmarshal([]byte(text), &v))
	return v
}

func eventually(t *testing.T, what string, try func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	for err := try(); err != nil; err = try() {
		if workload.Pause(ctx, 500*time.Millisecond) != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
}

// A network stands in for a container network. Each host gets a loopback address of its own in a random subnet, so
// that containers keep their ports. It has no DNS: names are replaced before a process starts.
type network struct {
	subnet [2]byte
	hosts  int
	names  map[string][]string
}

func newNetwork() *network {
	n := &network{names: map[string][]string{}}
	_, _ = rand.Read(n.subnet[:]) // never fails
	n.subnet[0] = 1 + n.subnet[0]%250
	return n
}

// address returns the address of the named host, which it adds if necessary.
func (n *network) address(name string) string {
	if n.names[name] == nil {
		n.hosts++
		n.names[name] = []string{fmt.Sprintf("127.%d.%d.%d", n.subnet[0], n.subnet[1], n.hosts)}
	}
	return n.names[name][0]
}

// A container is a command that runs as a process, with its own addresses and paths replaced. It has no namespaces and
// no resource limits, and keeps the test's user.
type container struct {
	name, ip string
	network  *network
	command  []string
	env      map[string]string
	// mounts maps paths in the container to paths of the test.
	mounts map[string]string
	// ready runs the readiness probe or health check once.
	ready func(*testing.T) error
	// grace is how long the process may take to exit after SIGTERM.
	grace time.Duration

	log     *os.File
	process *os.Process
	exited  chan error
}

func (n *network) container(t *testing.T, name string) *container {
	return &container{
		name: name, ip: n.address(name), network: n, env: map[string]string{},
		mounts: map[string]string{"/memory-graph": binary(t)},
	}
}

func binary(t *testing.T) string { return must(cluster.Binary(t.Context(), t.TempDir()))(t) }

var (
	absolutePath   = regexp.MustCompile(`^(|file://)(/[\w./-]+)`)
	addressSetting = regexp.MustCompile(`(?i)(addr|address|host|join|url)$`)
	addressParts   = regexp.MustCompile(`^(http://)?(::|[^:/]+)(.*)$`)
)

// path translates an absolute path or a file URL, and returns any other value unchanged. A path outside the mounts
// fails the test: the image has no other files.
func (c *container) path(t *testing.T, value string) string {
	parts := absolutePath.FindStringSubmatch(value)
	if parts == nil {
		return value
	}
	for dir := parts[2]; dir != "/"; dir = filepath.Dir(dir) {
		if source, ok := c.mounts[dir]; ok {
			return parts[1] + source + parts[2][len(dir):]
		}
	}
	t.Fatalf("%s: %s is not mounted", c.name, parts[2])
	return ""
}

// addresses replaces the hosts in a list of addresses or URLs. An unknown host fails the test.
func (c *container) addresses(t *testing.T, list string) string {
	var all []string
	for address := range strings.SplitSeq(list, ",") {
		parts := addressParts.FindStringSubmatch(address)
		ips := c.network.names[parts[2]]
		if ip := net.ParseIP(parts[2]); ip.IsUnspecified() || ip.IsLoopback() {
			ips = []string{c.ip}
		}
		if len(ips) == 0 {
			t.Fatalf("%s: no service or pod has the name %s", c.name, parts[2])
		}
		for _, ip := range ips {
			all = append(all, parts[1]+ip+parts[3])
		}
	}
	return strings.Join(all, ",")
}

// value translates the value of a flag or variable.
func (c *container) value(t *testing.T, setting, value string) string {
	if addressSetting.MatchString(setting) {
		return c.addresses(t, value)
	}
	return c.path(t, value)
}

// config translates the server's configuration file.
func (c *container) config(t *testing.T, text string) string {
	var settings map[string]any
	check(t, yaml.Unmarshal([]byte(text), &settings))
	for name, value := range settings {
		switch value := value.(type) {
		case string:
			settings[name] = c.value(t, name, value)
		case []any:
			for i, element := range value {
				value[i] = c.value(t, name, fmt.Sprint(element))
			}
		}
	}
	return string(must(yaml.Marshal(settings))(t))
}

// exec returns a command that runs in the container, like `docker exec`.
func (c *container) exec(ctx context.Context, t *testing.T, command ...string) *exec.Cmd {
	var args []string
	flag := ""
	for _, word := range command {
		if name, value, ok := strings.Cut(word, "="); ok && strings.HasPrefix(name, "--") {
			args, flag = append(args, name+"="+c.value(t, name, value)), ""
		} else if args, flag = append(args, c.value(t, flag, word)), ""; strings.HasPrefix(word, "--") {
			flag = word
		}
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = "/", []string{
		"AWS_EC2_METADATA_DISABLED=true", "MEMORY_GRAPH_ADDRESS=" + c.ip + ":50051", "TMPDIR=" + cmp.Or(c.mounts["/tmp"], "/nonexistent"),
	}
	for name, value := range c.env {
		cmd.Env = append(cmd.Env, name+"="+c.value(t, name, value))
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func (c *container) run(t *testing.T, command ...string) (string, error) {
	return output(c.exec(t.Context(), t, command...))
}

// cli runs a client command in the container.
func (c *container) cli(t *testing.T, args string) (string, error) {
	return c.run(t, strings.Fields("/memory-graph "+args)...)
}

// start starts the container's command. The end of the first test that starts it kills it.
func (c *container) start(t *testing.T) {
	t.Helper()
	if c.log == nil {
		c.log = must(os.Create(filepath.Join(t.TempDir(), "log")))(t)
		t.Cleanup(func() {
			if c.process != nil {
				_ = c.process.Kill() // it may have exited
				<-c.exited
			}
			if log := readFile(t, c.log.Name()); t.Failed() {
				t.Logf("%s printed:\n%s", c.name, log[max(0, len(log)-4000):])
			}
			check(t, c.log.Close())
		})
	}
	cmd := c.exec(context.Background(), t, c.command...)
	cmd.Stdout, cmd.Stderr = c.log, c.log
	check(t, cmd.Start())
	exited := make(chan error, 1)
	c.process, c.exited = cmd.Process, exited
	go func() { exited <- cmd.Wait() }()
}

// await waits until a probe passes.
func (c *container) await(t *testing.T, probe func(*testing.T) error) {
	t.Helper()
	eventually(t, "probe of "+c.name, func() error {
		select {
		case err := <-c.exited:
			c.process = nil
			t.Fatalf("%s has exited: %v", c.name, err)
		default:
		}
		return probe(t)
	})
}

// stop sends SIGTERM, and requires a clean exit within the grace period.
func (c *container) stop(t *testing.T) {
	t.Helper()
	check(t, c.process.Signal(syscall.SIGTERM))
	select {
	case err := <-c.exited:
		c.process = nil
		check(t, err)
	case <-time.After(c.grace):
		t.Fatalf("%s still runs %v after SIGTERM", c.name, c.grace)
	}
}

func startAll(t *testing.T, containers ...*container) {
	t.Helper()
	for _, c := range containers {
		c.start(t)
	}
	for _, c := range containers {
		c.await(t, c.ready)
	}
}

// get returns the body of a page that has status 200.
func get(t *testing.T, config *tls.Config, url string) (string, error) {
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	response, err := client.Do(must(http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil))(t))
	if err != nil {
		return "", err
	}
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, response.Status, body)
	}
	return string(body), errors.Join(err, response.Body.Close())
}

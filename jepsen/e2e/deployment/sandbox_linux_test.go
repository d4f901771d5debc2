package deployment

import (
	"bufio"
	"debug/elf"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// An image is what the Dockerfile says about running a container.
type image struct {
	entrypoint, command, probe, env []string
	// owned are the directories that belong to user.
	owned []string
	user  int
}

func readImage(t *testing.T) image {
	text := strings.ReplaceAll(readFile(t, repository, "deploy/docker/Dockerfile"), "\\\n", "")
	field := func(pattern string) string {
		match := regexp.MustCompile("(?m)^" + pattern).FindStringSubmatch(text)
		if match == nil {
			t.Fatalf("the Dockerfile has no %s", pattern)
		}
		return match[1]
	}
	return image{
		entrypoint: decodeJSON[[]string](t, field(`ENTRYPOINT (.*)`)),
		command:    decodeJSON[[]string](t, field(`CMD (.*)`)),
		probe:      decodeJSON[[]string](t, field(`HEALTHCHECK .* CMD (.*)`)),
		env:        strings.Fields(field(`ENV (.*)`)),
		owned:      strings.Fields(field(`RUN .* mkdir -m 0700 (.*)`)),
		user:       must(strconv.Atoi(field(`USER (\d+)`)))(t),
	}
}

// A sandbox runs the image as its user, with its own root directory, process ids and network, so no path or address is
// replaced. The root is read-only except for the volumes. It has no cgroup and no interface but loopback, which
// also has the address 192.0.2.1.
type sandbox struct {
	image
	binary, root, workDir string
	volumes               []string
	// pid is the main process, as the test sees it, and stop ends it.
	pid  string
	stop func()
}

func newSandbox(t *testing.T, env ...string) *sandbox {
	t.Parallel()
	if _, err := tool(t, "unshare", "--net", "--pid", "--fork", "--mount-proc", "ip", "link", "set", "lo", "up"); err != nil {
		t.Skipf("needs root, unshare and ip: %v", err)
	}
	s := &sandbox{image: readImage(t), binary: binary(t), root: t.TempDir(), workDir: "/", volumes: []string{"/data", "/store"}}
	program := must(elf.Open(s.binary))(t)
	defer program.Close()
	if program.Section(".interp") != nil {
		t.Skip("needs a static binary, as the image has no libraries: set CGO_ENABLED=0")
	}
	s.env = slices.Concat(s.env, env, []string{"DISK_RESERVE=0", "PATH=" + os.Getenv("PATH")})
	for _, dir := range slices.Concat(s.owned, []string{"", "proc", "store"}) {
		check(t, os.MkdirAll(filepath.Join(s.root, dir), 0o755))
		check(t, os.Chown(filepath.Join(s.root, dir), s.user, s.user))
	}
	s.write(t, s.entrypoint[0], "")
	return s
}

func (s *sandbox) write(t *testing.T, path, text string) {
	writeFile(t, s.root+path, text)
	check(t, os.Chown(s.root+path, s.user, s.user))
}

// setUpSandbox is a shell script for the new namespaces. It first prints its process id outside them.
const setUpSandbox = `read -r pid _ </proc/self/stat; echo "$pid"
ip link set lo up
ip address add 192.0.2.1/32 dev lo
mount --bind "$ROOT" "$ROOT"
for volume in $VOLUMES; do mount --bind "$ROOT$volume" "$ROOT$volume"; done
mount --bind "$BINARY" "$ROOT/memory-graph"
mount -t proc proc "$ROOT/proc"
mount -o remount,bind,ro "$ROOT"
exec "$@"`

// run is like `docker run IMAGE args`. It returns the output up to the ready line, or all of it if the process exits.
func (s *sandbox) run(t *testing.T, args string) string {
	command := strings.Fields(args)
	if args == "" {
		command = s.command
	}
	user := fmt.Sprint(s.user)
	cmd := exec.Command("unshare", slices.Concat([]string{
		"--net", "--mount", "--pid", "--fork", "sh", "-ec", setUpSandbox, "-",
		"unshare", "--root", s.root, "--wd", s.workDir, "--setgid", user, "--setuid", user,
	}, s.entrypoint, command)...)
	cmd.Env = slices.Concat(s.env, []string{"ROOT=" + s.root, "VOLUMES=" + strings.Join(s.volumes, " "), "BINARY=" + s.binary})
	lines := bufio.NewScanner(must(cmd.StdoutPipe())(t))
	cmd.Stderr = cmd.Stdout
	check(t, cmd.Start())
	lines.Scan()
	s.pid = lines.Text()
	process := must(os.FindProcess(must(strconv.Atoi(s.pid))(t)))(t)
	s.stop = sync.OnceFunc(func() {
		_ = process.Signal(syscall.SIGTERM) // it may have exited
		_ = cmd.Wait()                      // the tests check the output
	})
	t.Cleanup(s.stop)
	defer time.AfterFunc(waitTimeout, func() { _ = process.Kill() }).Stop()
	var out strings.Builder
	for !strings.HasPrefix(lines.Text(), "ready ") && lines.Scan() {
		fmt.Fprintln(&out, lines.Text())
	}
	return out.String()
}

// serve runs a server, and requires that the image's health check passes.
func (s *sandbox) serve(t *testing.T, args string) string {
	t.Helper()
	out := s.run(t, args)
	if !strings.Contains(out, "\nready ") {
		t.Fatalf("the server did not start:\n%s", out)
	}
	must(output(s.exec(t, s.probe...)))(t)
	return out
}

// exec is like `docker exec`.
func (s *sandbox) exec(t *testing.T, command ...string) *exec.Cmd {
	user := fmt.Sprint(s.user)
	enter := []string{"--target", s.pid, "--net", "--mount", "--pid", "--root", "--wd", "--setgid", user, "--setuid", user}
	cmd := exec.CommandContext(t.Context(), "nsenter", append(enter, command...)...)
	cmd.Env = s.env
	return cmd
}

// cli runs the program beside the server.
func (s *sandbox) cli(t *testing.T, stdin, args string) (string, error) {
	cmd := s.exec(t, slices.Concat(s.entrypoint, strings.Fields(args))...)
	cmd.Stdin = strings.NewReader(stdin)
	return output(cmd)
}

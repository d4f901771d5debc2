package config

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

const (
	mountV1 = "40 36 0:36 / /sys/fs/cgroup/memory rw,relatime shared:9 - cgroup cgroup rw,memory\n"
	mountV2 = "46 36 0:42 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n"
)

// machine returns the files of a machine with 16 GiB. files are relative to /sys/fs/cgroup.
func machine(cgroup, mounts string, files map[string]string) fstest.MapFS {
	root := fstest.MapFS{
		"proc/meminfo":        {Data: []byte("MemTotal:       16777216 kB\nMemFree: 1 kB\n")},
		"proc/self/cgroup":    {Data: []byte(cgroup)},
		"proc/self/mountinfo": {Data: []byte("22 1 8:1 / / rw - ext4 /dev/sda1 rw\n" + mounts)},
	}
	for name, text := range files {
		root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	return root
}

func container(limit string) fstest.MapFS {
	return machine("0::/\n", mountV2, map[string]string{"memory.max": limit})
}

func TestCgroupMemoryLimit(t *testing.T) {
	type files = map[string]string
	for name, tt := range map[string]struct {
		root fstest.MapFS
		want int64
	}{
		"no cgroups":         {fstest.MapFS{}, 0},
		"v2 container":       {container("268435456"), 256 << 20},
		"v2 without a limit": {container("max"), 0},
		"above the machine":  {container("68719476736"), 0},
		"unreadable":         {container("-1"), 0},
		"v2 parent": {machine("0::/a/b\n", mountV2,
			files{"a/b/memory.max": "max", "a/memory.max": "500", "c/memory.max": "1"}), 500},
		"v2 high": {machine("0::/a\n", mountV2, files{"a/memory.max": "900", "a/memory.high": "700"}), 700},
		"v1 beside v2": {machine("4:cpu,memory:/a:b\n0::/\n", mountV2+mountV1,
			files{"memory/a:b/memory.limit_in_bytes": "600", "memory/memory.limit_in_bytes": "9223372036854771712"}), 600},
		"v1 without a limit": {machine("4:memory:/\n", mountV1, files{"memory/memory.limit_in_bytes": "9223372036854771712"}), 0},
		"v1 container": {machine("4:memory:/docker/x\n", strings.Replace(mountV1, " / ", " /docker/x ", 1),
			files{"memory/memory.limit_in_bytes": "800"}), 800},
		"another cgroup's mount": {machine("4:memory:/docker/xy\n", strings.Replace(mountV1, " / ", " /docker/x ", 1),
			files{"memory/memory.limit_in_bytes": "800"}), 0},
	} {
		if got := cgroupMemoryLimit(tt.root); got != tt.want {
			t.Errorf("%s: got %d, want %d", name, got, tt.want)
		}
	}
}

func loadMemory(t *testing.T, root fstest.MapFS, vars map[string]string, args ...string) (*Config, Origins) {
	t.Helper()
	c := &Config{}
	cmd := serverCommand(c)
	if err := cmd.ParseFlags(args); err != nil {
		t.Fatal(err)
	}
	from, err := resolveFlags(cmd, environment(vars))
	if err != nil {
		t.Fatal(err)
	}
	c.deriveMemory(from, root, environment(vars))
	return c, from
}

func TestMemorySizesTheServer(t *testing.T) {
	type env = map[string]string
	for name, tt := range map[string]struct {
		root                     fstest.MapFS
		vars                     env
		args                     []string
		cache, requests, partial int64 // MiB
		warns                    bool
	}{
		"no limit":        {root: container("max"), cache: 256, requests: 256, partial: 256},
		"flag":            {root: container("max"), args: []string{"--memory=256MiB"}, cache: 42, requests: 16, partial: 16},
		"cgroup":          {root: container("268435456"), cache: 42, requests: 16, partial: 16},
		"flag wins":       {root: container("268435456"), args: []string{"--memory=1GiB"}, cache: 298, requests: 112, partial: 112},
		"large cgroup":    {root: container("8589934592"), cache: 256, requests: 256, partial: 256},
		"tiny cgroup":     {root: container("67108864"), cache: 21, requests: 8, partial: 8, warns: true},
		"GOMEMLIMIT":      {root: container("max"), vars: env{"GOMEMLIMIT": "168MiB"}, cache: 42, requests: 16, partial: 16},
		"GOMEMLIMIT in B": {root: container("max"), vars: env{"GOMEMLIMIT": "176160768B"}, cache: 42, requests: 16, partial: 16},
		"GOMEMLIMIT off":  {root: container("max"), vars: env{"GOMEMLIMIT": "off"}, cache: 256, requests: 256, partial: 256},
		"local model": {
			root: container("max"), args: []string{"--memory=384MiB", "--local-embeddings"}, cache: 42, requests: 16, partial: 16,
		},
		"local model in a tiny cgroup": {
			root: container("268435456"), args: []string{"--local-embeddings"}, cache: 21, requests: 8, partial: 8, warns: true,
		},
		"an endpoint replaces the local model": {
			root: container("268435456"), args: []string{"--local-embeddings", "--embedding-url=http://a"},
			cache: 42, requests: 16, partial: 16,
		},
		"explicit budgets win": {
			root: container("268435456"), vars: env{"GRPC_PARTIAL_REQUEST_MEMORY": "5MiB"},
			args: []string{"--request-memory=256MiB"}, cache: 42, requests: 256, partial: 5,
		},
	} {
		c, _ := loadMemory(t, tt.root, tt.vars, tt.args...)
		node, api := c.Node(nil, nil), c.API(nil)
		got := [...]int64{node.Store.CacheBytes >> 20, api.RequestBudget >> 20, api.PartialBudget >> 20}
		if want := [...]int64{tt.cache, tt.requests, tt.partial}; got != want || (len(c.Warnings) > 0) != tt.warns {
			t.Errorf("%s: cache and budgets are %v MiB, want %v; warnings %q", name, got, want, c.Warnings)
		}
		if err := node.Validate(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTooLittleMemoryForTheLocalModelIsOneError(t *testing.T) {
	for _, limit := range []string{"192MiB", "256MiB", "319MiB"} {
		c, _ := loadMemory(t, container("max"), nil, "--memory="+limit, "--local-embeddings", "--local-embeddings-dir=model", "--node-id=n1")
		c.Version = "test"
		want := "--memory " + limit + " is too little for --local-embeddings: the minimum is 320MiB"
		if err := c.Validate(); err == nil || err.Error() != want {
			t.Errorf("got %v, want only %q", err, want)
		}
	}
}

func TestMemoryBoundsTheStepsOfTheIndexer(t *testing.T) {
	for limit, want := range map[string]int{"auto": 0, "192MiB": 1 << 20, "256MiB": 2 << 20, "640MiB": 8 << 20} {
		c, _ := loadMemory(t, container("max"), nil, "--memory="+limit)
		if got := c.API(nil).IndexStepBytes; got != want {
			t.Errorf("--memory=%s: steps of %d bytes, want %d", limit, got, want)
		}
	}
}

func TestEveryMemoryLimitLeavesEnoughForTheRuntime(t *testing.T) {
	for limit := Size(minMemory); limit < 1<<50; limit += limit / 7 {
		p := (&memory{limit: limit}).plan()
		live := p.logCache + 4*p.requests
		if !cacheOutsideHeap {
			live += p.Cache
		}
		api := rpc.DefaultConfig()
		api.RequestBudget, api.PartialBudget = int64(p.requests), int64(p.requests)
		if err := api.Validate(); err != nil || live >= p.GoLimit || p.GoLimit+unmanagedBytes >= limit {
			t.Fatalf("%d bytes: %+v, %v", limit, p, err)
		}
	}
}

func TestFullCachesLeaveTheCollectorHeadroomWithinEveryLimit(t *testing.T) {
	for limit := Size(minMemory); limit < 1<<40; limit += limit / 7 {
		for _, m := range []memory{{limit: limit}, {detected: int64(limit), physical: 1 << 40}} {
			p := m.plan()
			live := p.logCache + Size(p.callCache)
			outside := Size(unmanagedBytes)
			if cacheOutsideHeap {
				outside += p.Cache
			} else {
				live += p.Cache
			}
			if p.GoLimitFor(live) < 2*live {
				t.Errorf("%+v: the caches take %d bytes of a Go limit of %d", m, live, p.GoLimitFor(live))
			}
			if got := p.GoLimitFor(limit) + outside; got >= limit {
				t.Errorf("%+v: the server may grow to %d bytes", m, got)
			}
		}
	}
}

func TestTheGoLimitLeavesRoomForTheProgram(t *testing.T) {
	for limit, want := range map[Size]Size{192 << 20: 92 << 20, 256 << 20: 144 << 20, 1 << 30: 872 << 20} {
		p := (&memory{limit: limit}).plan()
		if cacheOutsideHeap {
			want -= p.Cache
		}
		if p.GoLimit != want {
			t.Errorf("--memory=%v: the Go limit is %v, want %v", limit, p.GoLimit, want)
		}
	}
}

func TestOnlyAutoRaisesTheGoLimit(t *testing.T) {
	auto, _ := loadMemory(t, container("max"), nil)
	for live, want := range map[Size]Size{100 << 20: defaultGoLimit, 400 << 20: 800 << 20, 4 << 30: maxAutoGoLimit} {
		if got := auto.Memory().GoLimitFor(live); got != want {
			t.Errorf("%d live bytes: the limit is %d, want %d", live, got, want)
		}
	}
	if got := (&memory{physical: 1 << 30}).plan().GoLimitFor(1 << 30); got+unmanagedBytes > 768<<20 {
		t.Errorf("the limit rises to %d on a machine with 1 GiB", got)
	}
	fixed, _ := loadMemory(t, container("max"), nil, "--memory=256MiB")
	if p := fixed.Memory(); p.GoLimitFor(1<<30) != p.GoLimit {
		t.Errorf("the limit rises despite --memory: %+v", p)
	}
}

func TestTooLittleMemoryIsRefused(t *testing.T) {
	for value, want := range map[string]string{
		"191MiB": "the minimum is 192MiB", "256": "the minimum is 192MiB", "0": "the minimum is 192MiB",
		"256MB": "not a size", "-1GiB": "not a size", "": "not a size",
	} {
		err := serverCommand(&Config{}).ParseFlags([]string{"--memory=" + value})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--memory=%s: got %v, want %q", value, err, want)
		}
	}
}

func TestTheDetectedLimitIsShown(t *testing.T) {
	if _, from := loadMemory(t, container("268435456"), nil); !strings.Contains(from["memory"], "cgroup limit of 256MiB") {
		t.Errorf("origin %q", from["memory"])
	}
}

package config

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// cgroupMemoryLimit returns the lowest memory limit of this process's cgroup and its ancestors, under cgroup v1 or v2.
// It returns 0 if there is none below the machine's memory, or the system has no cgroups. root is the file system at /.
func cgroupMemoryLimit(root fs.FS) int64 {
	limit := physicalMemory(root)
	found := false
	for _, file := range cgroupFiles(root, "memory", "memory.limit_in_bytes", "memory.max", "memory.high") {
		// No limit is "max" in v2, and a huge number in v1.
		n, err := strconv.ParseInt(strings.TrimSpace(readSystemFile(root, file)), 10, 64)
		if err == nil && n > 0 && n < limit {
			limit, found = n, true
		}
	}
	if !found {
		return 0
	}
	return limit
}

// physicalMemory returns the machine's memory, or a size that no machine has if that is unknown.
func physicalMemory(root fs.FS) int64 {
	for line := range strings.Lines(readSystemFile(root, "/proc/meminfo")) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "MemTotal:" {
			if kib, err := strconv.ParseInt(f[1], 10, 64); err == nil {
				return kib << 10
			}
		}
	}
	return 1 << 60
}

// cgroupFiles returns the files that may hold a controller's limit for this process. The formats of the two files that it
// reads are in cgroups(7) and proc_pid_mountinfo(5).
func cgroupFiles(root fs.FS, controller, v1Name string, v2Names ...string) (files []string) {
	var v1, v2 string
	for line := range strings.Lines(readSystemFile(root, "/proc/self/cgroup")) {
		switch f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3); {
		case len(f) < 3:
		case f[1] == "":
			v2 = f[2]
		case slices.Contains(strings.Split(f[1], ","), controller):
			v1 = f[2]
		}
	}
	for line := range strings.Lines(readSystemFile(root, "/proc/self/mountinfo")) {
		before, after, _ := strings.Cut(line, " - ")
		switch mount, system := strings.Fields(before), strings.Fields(after); {
		case len(mount) < 5 || len(system) < 3:
		case system[0] == "cgroup2":
			for _, name := range v2Names {
				files = append(files, inAncestors(mount[3], mount[4], v2, name)...)
			}
		case system[0] == "cgroup" && slices.Contains(strings.Split(system[2], ","), controller):
			files = append(files, inAncestors(mount[3], mount[4], v1, v1Name)...)
		}
	}
	return files
}

// inAncestors returns the paths of a file in a cgroup and its ancestors, given that the cgroup mounted is visible at
// mountPoint. A container sees only its own subtree.
func inAncestors(mounted, mountPoint, cgroup, name string) (files []string) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\134`, `\`).Replace
	below, inside := strings.CutPrefix(cgroup+"/", strings.TrimSuffix(unescape(mounted), "/")+"/")
	if !inside {
		return nil
	}
	for dir := path.Clean("/" + below); ; dir = path.Dir(dir) {
		files = append(files, path.Join(unescape(mountPoint), dir, name))
		if dir == "/" {
			return files
		}
	}
}

// readSystemFile returns the text of a file, or "" if it cannot be read.
func readSystemFile(root fs.FS, file string) string {
	text, _ := fs.ReadFile(root, strings.TrimPrefix(file, "/"))
	return string(text)
}

package main

import (
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// limitMemory makes Go collect garbage before the kernel kills the process, unless the operator has
// set the environment variable GOMEMLIMIT. Otherwise the heap grows to twice its live size. root is
// the root of the file system.
func limitMemory(root fs.FS) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	limit, limited := cgroupMemory(root)
	if limited {
		debug.SetMemoryLimit(limit / 5 * 4) // the rest is for sockets, SQLite and subcommands
	}
}

// unlimitedMemory is less than the number by which cgroup v1 shows that there is no limit.
const unlimitedMemory = math.MaxInt64 / 2

// cgroupMemory returns the smallest memory limit in bytes, from the process's cgroup up to the root.
// Missing directories are skipped: a container may see its own cgroup as the root, and still get
// the host's path from /proc.
func cgroupMemory(root fs.FS) (limit int64, limited bool) {
	membership, _ := fs.ReadFile(root, "proc/self/cgroup") // without it, only the root is read
	limit = unlimitedMemory
	for _, version := range []struct{ controller, mount, file string }{
		{"", "sys/fs/cgroup", "memory.max"},
		{"memory", "sys/fs/cgroup/memory", "memory.limit_in_bytes"},
	} {
		for _, group := range withAncestors(ownCgroup(string(membership), version.controller)) {
			text, _ := fs.ReadFile(root, path.Join(version.mount, group, version.file))
			bytes, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
			if err == nil && bytes > 0 { // cgroup v2 has "max" for no limit
				limit = min(limit, bytes)
			}
		}
	}
	return limit, limit < unlimitedMemory
}

// ownCgroup returns the absolute path that /proc/self/cgroup gives for a controller of cgroup v1, or
// for cgroup v2 if the controller is empty.
func ownCgroup(membership, controller string) string {
	for line := range strings.Lines(membership) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(fields) == 3 && slices.Contains(strings.Split(fields[1], ","), controller) {
			return path.Join("/", fields[2])
		}
	}
	return "/"
}

// withAncestors returns a clean absolute path and all directories above it.
func withAncestors(dir string) []string {
	list := []string{dir}
	for dir != "/" {
		dir = path.Dir(dir)
		list = append(list, dir)
	}
	return list
}

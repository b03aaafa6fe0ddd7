package main

import (
	"math"
	"runtime/debug"
	"testing"
	"testing/fstest"
)

func TestMemoryLimit(t *testing.T) {
	const (
		own       = "proc/self/cgroup"
		v1        = "sys/fs/cgroup/memory/"
		v2        = "sys/fs/cgroup/"
		noLimitV1 = "9223372036854771712\n"
		unchanged = math.MaxInt64
	)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for name, test := range map[string]struct {
		files    map[string]string
		variable string
		want     int64
	}{
		"no cgroups": {want: unchanged},
		"container":  {files: map[string]string{own: "0::/\n", v2 + "memory.max": "5000000000\n"}, want: 4e9},
		"GOMEMLIMIT": {files: map[string]string{own: "0::/\n", v2 + "memory.max": "5000000000\n"}, variable: "off", want: unchanged},
		"no /proc":   {files: map[string]string{v2 + "memory.max": "5000000000\n"}, want: 4e9},
		"no limit":   {files: map[string]string{own: "0::/a\n", v2 + "a/memory.max": "max\n"}, want: unchanged},
		"service": {want: 4e9, files: map[string]string{
			own: "0::/a/b:c\n", v2 + "a/memory.max": "9000000000\n", v2 + "a/b:c/memory.max": "5000000000\n",
		}},
		"smaller limit above": {want: 4e9, files: map[string]string{
			own: "0::/a/b/c\n", v2 + "a/memory.max": "5000000000\n", v2 + "a/b/memory.max": "max\n", v2 + "a/b/c/memory.max": "9000000000\n",
		}},
		"limit of another service": {files: map[string]string{own: "0::/a\n", v2 + "b/memory.max": "5000000000\n"}, want: unchanged},
		"v1 without a limit":       {files: map[string]string{own: "4:memory:/\n", v1 + "memory.limit_in_bytes": noLimitV1}, want: unchanged},
		"v1 beside v2": {want: 4e9, files: map[string]string{
			own: "5:cpu:/b\n4:blkio,memory:/a\n0::/\n", v1 + "memory.limit_in_bytes": noLimitV1, v1 + "a/memory.limit_in_bytes": "5000000000\n",
		}},
		"v1 with the host's path": {files: map[string]string{own: "4:memory:/docker/1f\n", v1 + "memory.limit_in_bytes": "5000000000\n"}, want: 4e9},
	} {
		root := make(fstest.MapFS)
		for file, text := range test.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		t.Setenv("GOMEMLIMIT", test.variable)
		debug.SetMemoryLimit(unchanged)
		limitMemory(root)
		if got := debug.SetMemoryLimit(-1); got != test.want {
			t.Errorf("%s: the limit is %d, want %d", name, got, test.want)
		}
	}
}

package version

import (
	"os"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
)

func TestDescribe(t *testing.T) {
	const (
		pseudo = "v0.0.0-20270101000000-4e992b02abcd"
		suffix = "-20270101000000-4e992b02"
	)
	built := func(version string) *debug.BuildInfo {
		return &debug.BuildInfo{Main: debug.Module{Path: module, Version: version}}
	}
	embedded := &debug.BuildInfo{
		Main: debug.Module{Path: "example.org/other", Version: "v0.0.0-20280101000000-111111111111"},
		Deps: []*debug.Module{{Path: module, Version: pseudo}},
	}
	for name, c := range map[string]struct {
		commit string
		info   *debug.BuildInfo
		want   string
	}{
		"make":                  {"1798761600-4e992b02", nil, suffix},
		"make with changes":     {"1798761600-4e992b02-dirty", built(pseudo), suffix + "-dirty"},
		"archive":               {"1798761600-4e992b02" + strings.Repeat("a", 32), built("(devel)"), suffix},
		"go build":              {"", built(pseudo), suffix},
		"go build with changes": {"", built(pseudo + "+dirty"), suffix + "-dirty"},
		"go build after a tag":  {"", built("v0.9.1-0.20270101000000-4e992b02abcd"), suffix},
		"tag":                   {"", built("v" + Release), ""},
		"copy without git":      {"$Format:%ct-%H$", built("(devel)"), ""},
		"no build information":  {"", nil, ""},
		"embedded":              {"", embedded, suffix},
	} {
		if got := describe(c.commit, c.info); got != Release+c.want {
			t.Errorf("%s: got %s, want %s", name, got, Release+c.want)
		}
	}
}

// TestReleaseFollowsChangelog: the changelog's first heading has the number of this source.
func TestReleaseFollowsChangelog(t *testing.T) {
	changelog, err := os.ReadFile("../../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	heading := regexp.MustCompile(`(?m)^## (\d+\.\d+\.\d+)`).FindSubmatch(changelog)
	if heading == nil {
		t.Fatal("the changelog has no release")
	}
	latest := string(heading[1])
	if latest != Release {
		t.Errorf("the changelog begins with %s, want %s", latest, Release)
	}
}

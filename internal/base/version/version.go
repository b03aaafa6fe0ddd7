// Package version tells from which source the program was built. It needs neither git's tags nor its history.
package version

import (
	"cmp"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"time"
)

// Release is the number of the release that this source is, or will become. Raise it with the first
// change after a release.
const Release = "0.20.0"

const (
	module     = "github.com/starling-mail/starling"
	timeLayout = "20060102150405"
)

// String returns Release with the time (UTC) and hash of the commit, as far as these are known:
// "0.10.0-20270101054644-4e992b02". Uncommitted changes add "-dirty". The result is a semantic version
// and a valid tag of an image, and that of a later commit sorts higher.
func String() string {
	info, _ := debug.ReadBuildInfo()
	return describe(commit, info)
}

func describe(commit string, info *debug.BuildInfo) string {
	return Release + cmp.Or(commitSuffix(commit), moduleSuffix(info))
}

var (
	commitFields  = regexp.MustCompile(`^(\d+)-([0-9a-f]{8})[0-9a-f]*(-dirty)?$`)
	pseudoVersion = regexp.MustCompile(`[-.](\d{14}-[0-9a-f]{8})[0-9a-f]{4}(\+dirty)?$`)
)

// commitSuffix converts a value of the variable commit. It returns "" for the placeholder.
func commitSuffix(commit string) string {
	fields := commitFields.FindStringSubmatch(commit)
	if fields == nil {
		return ""
	}
	seconds, _ := strconv.ParseInt(fields[1], 10, 64) // only digits
	return "-" + time.Unix(seconds, 0).UTC().Format(timeLayout) + "-" + fields[2] + fields[3]
}

// moduleSuffix returns the commit that "go build" or "go install" has recorded in the module's version,
// also if another program embeds Starling. The version of a tagged commit has none.
func moduleSuffix(info *debug.BuildInfo) string {
	if info == nil {
		return ""
	}
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Path != module || m.Replace != nil {
			continue
		}
		if fields := pseudoVersion.FindStringSubmatch(m.Version); fields != nil {
			return "-" + fields[1] + strings.ReplaceAll(fields[2], "+", "-")
		}
	}
	return ""
}

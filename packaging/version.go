package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const timeLayout = "20060102150405"

// versionLine matches the output of "imapd version". Its groups are the version, and the commit's time in it.
var versionLine = regexp.MustCompile(`^imapd (\d+\.\d+\.\d+(?:-(\d{14})-\S+)?) `)

// readVersion takes the version and the date from a built imapd, so that packages agree with it.
func (r *release) readVersion(program string) error {
	line, err := exec.Command(program, "version").Output()
	if err != nil {
		return fmt.Errorf("imapd version: %w", err)
	}
	fields := versionLine.FindStringSubmatch(string(line))
	if fields == nil {
		return fmt.Errorf("imapd version: no release number in %q", line)
	}
	r.version = fields[1]
	if committed := fields[2]; committed != "" {
		r.date, err = time.Parse(timeLayout, committed)
		return err
	}
	// A copy of the source knows no commit, but its package must still replace earlier ones.
	r.date, err = buildTime()
	r.version += "-" + r.date.Format(timeLayout) + "-unknown"
	return err
}

// buildTime returns the present time, unless SOURCE_DATE_EPOCH asks for a reproducible build.
func buildTime() (time.Time, error) {
	epoch := os.Getenv("SOURCE_DATE_EPOCH")
	if epoch == "" {
		return time.Now().UTC(), nil
	}
	seconds, err := strconv.ParseInt(epoch, 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("SOURCE_DATE_EPOCH: %w", err)
	}
	return time.Unix(seconds, 0).UTC(), nil
}

// countCommits returns the length of the source's history, or 0 without git.
func (r *release) countCommits() int {
	output, _ := exec.Command("git", "-C", r.source, "rev-list", "--count", "HEAD").Output()
	count, _ := strconv.Atoi(strings.TrimSpace(string(output)))
	return count
}

// debianVersion returns a version without hyphens, which would begin Debian's revision:
// 0.10.0+20270101054644.3120.4e992b02. The number of commits orders those of one second, as after a rebase.
// Releases up to 0.9.0 have 0+TIME.HASH, which sorts lower.
func debianVersion(version string, commits int) string {
	number, commit, _ := strings.Cut(version, "-")
	committed, hash, _ := strings.Cut(commit, "-")
	return fmt.Sprintf("%s+%s.%d.%s", number, committed, commits, strings.ReplaceAll(hash, "-", "."))
}

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// versionField matches the version in Chart.yaml, with the comment above it.
var versionField = regexp.MustCompile(`(?m)^(#.*\n)*version: .*$`)

// writeChart writes the Helm chart as `helm package` does, with the release's version as appVersion.
func (r *release) writeChart(temporary string) (string, error) {
	folder := filepath.Join(temporary, "chart")
	if err := os.CopyFS(folder, os.DirFS(filepath.Join(r.source, "packaging/helm/starling"))); err != nil {
		return "", err
	}
	metadata := filepath.Join(folder, "Chart.yaml")
	text, err := os.ReadFile(metadata)
	if err != nil {
		return "", err
	}
	version := r.chartVersion()
	fields := fmt.Sprintf("version: %s\nappVersion: %q", version, r.version)
	text = versionField.ReplaceAllLiteral(text, []byte(fields))
	if err := write(metadata, text); err != nil {
		return "", err
	}
	if err := r.normalize(folder); err != nil {
		return "", err
	}
	file := filepath.Join(r.out, "starling-"+version+".tgz")
	return file, r.compress(file, folder, "starling")
}

// chartVersion returns a semantic version, which Helm demands. A commit without a tag gets a
// pre-release that is ordered by the commit's date.
func (r *release) chartVersion() string {
	m := described.FindStringSubmatch(r.version)
	if m != nil && r.version == "v"+m[1] {
		return strings.TrimPrefix(r.version, "v")
	}
	return "0.0.0-" + r.date.Format("20060102150405")
}

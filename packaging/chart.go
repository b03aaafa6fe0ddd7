package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

// versionField matches the version in Chart.yaml, with the comment above it.
var versionField = regexp.MustCompile(`(?m)^(#.*\n)*version: .*$`)

// writeChart writes the Helm chart as `helm package` does, with the release's version as version and appVersion.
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
	fields := fmt.Sprintf("version: %s\nappVersion: %q", r.version, r.version)
	text = versionField.ReplaceAllLiteral(text, []byte(fields))
	if err := write(metadata, text); err != nil {
		return "", err
	}
	if err := r.normalize(folder); err != nil {
		return "", err
	}
	file := filepath.Join(r.out, "starling-"+r.version+".tgz")
	return file, r.compress(file, folder, "starling")
}

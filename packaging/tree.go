package main

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// fill writes all files of Starling to a directory that has the structure of /usr. The program here
// runs on this machine.
func (r *release) fill(tree, here, arch string) error {
	program := filepath.Join(tree, "bin", "imapd")
	if err := os.MkdirAll(filepath.Dir(program), 0o755); err != nil {
		return err
	}
	if runtime.GOOS == "linux" && arch == runtime.GOARCH {
		if err := os.Link(here, program); err != nil {
			return err
		}
	} else if err := r.compile(program, "linux", arch); err != nil {
		return err
	}
	if err := writeManual(filepath.Join(tree, "share/man/man8"), here); err != nil {
		return err
	}
	for shell, file := range map[string]string{
		"bash": "share/bash-completion/completions/imapd",
		"zsh":  "share/zsh/vendor-completions/_imapd",
		"fish": "share/fish/vendor_completions.d/imapd.fish",
	} {
		text, err := exec.Command(here, "completion", shell).Output()
		if err != nil {
			return fmt.Errorf("imapd completion %s: %w", shell, err)
		}
		if err := write(filepath.Join(tree, file), text); err != nil {
			return err
		}
	}
	documentation := filepath.Join(tree, "share/doc/starling")
	for from, to := range map[string]string{
		"packaging/debian/imapd.service":  "lib/systemd/system/imapd.service",
		"packaging/debian/sysusers.conf":  "lib/sysusers.d/imapd.conf",
		"packaging/debian/tmpfiles.conf":  "lib/tmpfiles.d/imapd.conf",
		"config.toml.example":             "share/doc/starling/config.toml.example",
		"README.md":                       "share/doc/starling/README.md",
		"CHANGELOG.md":                    "share/doc/starling/CHANGELOG.md",
		"packaging/prometheus/alerts.yml": "share/doc/starling/packaging/prometheus/alerts.yml",

		// Not the whole directory, in which a trial leaves secrets.
		"packaging/compose/compose.yaml": "share/doc/starling/packaging/compose/compose.yaml",
		"packaging/compose/haproxy.cfg":  "share/doc/starling/packaging/compose/haproxy.cfg",

		"packaging/prometheus/dashboard.json": "share/doc/starling/packaging/prometheus/dashboard.json",
	} {
		text, err := os.ReadFile(filepath.Join(r.source, from))
		if err != nil {
			return err
		}
		if err := write(filepath.Join(tree, to), text); err != nil {
			return err
		}
	}
	for _, folder := range []string{"docs", "packaging/helm", "packaging/compose/imapd"} {
		if err := os.CopyFS(filepath.Join(documentation, folder), os.DirFS(filepath.Join(r.source, folder))); err != nil {
			return err
		}
	}
	licences, err := r.licences(arch)
	if err != nil {
		return err
	}
	if err := write(filepath.Join(documentation, "copyright"), licences); err != nil {
		return err
	}
	return r.normalize(tree)
}

// writeManual writes compressed manual pages to a directory.
func writeManual(folder, here string) error {
	if out, err := exec.Command(here, "man", folder).CombinedOutput(); err != nil {
		return fmt.Errorf("imapd man: %w\n%s", err, out)
	}
	pages, err := filepath.Glob(filepath.Join(folder, "*.8"))
	if err != nil {
		return err
	}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			return err
		}
		var b bytes.Buffer
		w, err := gzip.NewWriterLevel(&b, gzip.BestCompression)
		if err != nil {
			return err
		}
		w.Write(text) // a bytes.Buffer accepts everything
		w.Close()
		if err := write(page+".gz", b.Bytes()); err != nil {
			return err
		}
		if err := os.Remove(page); err != nil {
			return err
		}
	}
	return nil
}

// write writes a file, and creates its directory.
func write(file string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, data, 0o644)
}

// normalize gives all files the date of the release, and modes that do not depend on this machine.
func (r *release) normalize(tree string) error {
	return filepath.WalkDir(tree, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		mode := fs.FileMode(0o644)
		if d.IsDir() || strings.Contains(path, "/bin/") {
			mode = 0o755
		}
		if err := os.Chmod(path, mode); err != nil {
			return err
		}
		return os.Chtimes(path, r.date, r.date)
	})
}

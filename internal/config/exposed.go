package config

import (
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// others is the permission bit with which all users can read a file.
const others fs.FileMode = 0o004

// Exposed returns a warning for each secret that every user of the machine can read. Such a secret
// is in the configuration file at path, or in a file that is named by "file:". It also warns of
// a secret that is the path of a file, because "file:" was probably forgotten. The configuration
// must have been loaded by Load without faults.
func Exposed(path string) Faults {
	doc, err := readDocument(path)
	if err != nil {
		return nil
	}
	var tree map[string]any
	if err := toml.Unmarshal([]byte(doc), &tree); err != nil {
		return nil
	}
	d := decoder{lines: indexLines(doc), secrets: make(map[string]string)}
	d.table("", tree, reflect.ValueOf(Default()).Elem())
	found := decoder{file: path, lines: d.lines}
	for key, text := range d.secrets {
		if isPathOfFile(text) {
			found.fault(key, `the value is the path of a file, and this path itself is used as the secret: `+
				`to use the file's content, write "file:PATH"`)
		}
		if text == "" || strings.HasPrefix(text, "env:") || strings.HasSuffix(key, ".dsn") && !hasPassword(text) {
			continue
		}
		file := path
		if name, ok := strings.CutPrefix(text, "file:"); ok {
			file = name
		}
		if info, err := os.Stat(file); err == nil && info.Mode()&others != 0 {
			found.fault(key, "every user of this machine can read this secret in %s (mode %04o): "+
				"give it to the group of the server by chgrp, then run chmod o-r", file, info.Mode().Perm())
		}
	}
	slices.SortStableFunc(found.faults, func(a, b Fault) int { return a.Line - b.Line })
	return found.faults
}

// isPathOfFile reports whether a secret is the absolute path of an existing file, also in Dovecot's
// form "<PATH".
func isPathOfFile(secret string) bool {
	if name, ok := strings.CutPrefix(secret, "env:"); ok {
		secret = os.Getenv(name)
	}
	path := strings.TrimSpace(strings.TrimPrefix(secret, "<"))
	if !filepath.IsAbs(path) {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && !info.IsDir()
}

// hasPassword reports whether the address of a database contains a password. An address that is
// stored in a separate file ("file:PATH") may contain one, so the result is true for it too.
func hasPassword(dsn string) bool {
	if strings.HasPrefix(dsn, "file:") || strings.Contains(dsn, "password") { // password=... or sslpassword=...
		return true
	}
	u, err := url.Parse(dsn)
	if err != nil {
		return true
	}
	_, has := u.User.Password()
	return has
}

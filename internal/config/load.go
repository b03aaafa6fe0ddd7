package config

import (
	"errors"
	"io/fs"
	"path/filepath"
	"reflect"
	"strings"
)

// Load reads and validates a configuration file, and makes its paths absolute. A relative data_dir
// begins in the directory of the file. All other relative paths begin in data_dir.
func Load(path string) (*Config, error) {
	doc, err := readDocument(path)
	if err != nil {
		if pe, ok := errors.AsType[*fs.PathError](err); ok {
			err = pe.Err
		}
		return nil, Faults{{File: path, Problem: err.Error()}}
	}
	folder, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	return parse(path, doc, folder)
}

func (c *Config) resolve(folder string) {
	c.Server.DataDir = below(folder, c.Server.DataDir)
	resolve(reflect.ValueOf(c).Elem(), c.Server.DataDir)
	for i := range c.Listen {
		if path, ok := strings.CutPrefix(c.Listen[i].Address, unixPrefix); ok {
			c.Listen[i].Address = unixPrefix + below(c.Server.DataDir, path)
		}
	}
}

// resolve makes the fields of v with the tag path absolute.
func resolve(v reflect.Value, folder string) {
	switch v.Kind() {
	case reflect.Struct:
		for f := range v.Type().Fields() {
			field := v.FieldByIndex(f.Index)
			if f.Tag.Get("path") != "" {
				field.SetString(below(folder, field.String()))
			}
			resolve(field, folder)
		}
	case reflect.Slice:
		for i := range v.Len() {
			resolve(v.Index(i), folder)
		}
	}
}

func below(folder, path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(folder, path)
}

// Reload returns the configuration of a running server after a change: it has the new values of all
// keys that need no restart. The keys whose values differ are returned as by Diff.
func Reload(old, new *Config) (merged Config, reload, restart []string) {
	merged = *old
	next := *new
	next.Upstreams, restart = keepWatchKeys(old.Upstreams, new.Upstreams)
	restart = append(restart, keepCertificateKeys(old, &next)...)
	var walk func(path string, a, b reflect.Value)
	walk = func(path string, a, b reflect.Value) {
		reload = append(reload, takeSecrets(path, a, b)...)
		for f := range a.Type().Fields() {
			key := join(path, f.Tag.Get("toml"))
			x, y := a.FieldByIndex(f.Index), b.FieldByIndex(f.Index)
			if hasKey(f) && !isSeparate(f) && x.Kind() == reflect.Slice {
				reload = append(reload, takeListedSecrets(key, x, y)...)
			}
			switch {
			case !hasKey(f):
			case x.Kind() == reflect.Struct:
				walk(key, x, y)
			case reflect.DeepEqual(x.Interface(), y.Interface()):
			case f.Tag.Get("reload") != "":
				x.Set(y)
				reload = append(reload, key)
			default:
				restart = append(restart, key)
			}
		}
	}
	walk("", reflect.ValueOf(&merged).Elem(), reflect.ValueOf(next))
	return merged, reload, restart
}

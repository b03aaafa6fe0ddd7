package config

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// followsReload reports whether a field is a secret that a reload can change by itself.
func followsReload(tag reflect.StructTag) bool { return tag.Get("secret") == "yes" }

// takeSecrets gives table the secrets of next, and returns their keys. It changes nothing if another
// key that needs a restart differs too: the new secrets may then be meant for another server.
func takeSecrets(path string, table, next reflect.Value) (keys []string) {
	if !onlySecretsDiffer(table, next) {
		return nil
	}
	for f := range table.Type().Fields() {
		old, changed := table.FieldByIndex(f.Index), next.FieldByIndex(f.Index)
		if hasKey(f) && !isSeparate(f) && !reflect.DeepEqual(old.Interface(), changed.Interface()) {
			old.Set(changed)
			keys = append(keys, join(path, f.Tag.Get("toml")))
		}
	}
	return keys
}

// isSeparate reports whether Reload handles a field without regard to the rest of its table.
func isSeparate(f reflect.StructField) bool {
	return f.Tag.Get("reload") != "" || f.Type.Kind() == reflect.Struct
}

// takeListedSecrets is takeSecrets for a list of tables. These are matched by their names, and keep
// their places. The list gets a new array, since the old configuration is still in use.
func takeListedSecrets(path string, list, next reflect.Value) (keys []string) {
	if !isNamedTable(list.Type().Elem()) || list.Len() == 0 {
		return nil
	}
	list.Set(reflect.AppendSlice(reflect.Zero(list.Type()), list))
	for i, table := range list.Seq2() {
		for _, other := range next.Seq2() {
			if table.FieldByName("Name").Equal(other.FieldByName("Name")) {
				keys = append(keys, takeSecrets(fmt.Sprintf("%s[%d]", path, i.Int()), table, other)...)
			}
		}
	}
	return keys
}

func isNamedTable(t reflect.Type) bool {
	if t.Kind() != reflect.Struct {
		return false
	}
	_, hasName := t.FieldByName("Name")
	return hasName
}

// onlySecretsDiffer reports whether two tables are equal apart from their secrets and their separate
// fields.
func onlySecretsDiffer(a, b reflect.Value) bool {
	for f := range a.Type().Fields() {
		if hasKey(f) && !isSeparate(f) && !equalButSecrets(f, a.FieldByIndex(f.Index), b.FieldByIndex(f.Index)) {
			return false
		}
	}
	return true
}

func equalButSecrets(f reflect.StructField, a, b reflect.Value) bool {
	switch {
	case followsReload(f.Tag) && f.Tag.Get("toml") == "dsn":
		return a.IsZero() == b.IsZero() && withoutLogin(a.String()) == withoutLogin(b.String())
	case followsReload(f.Tag):
		return a.IsZero() == b.IsZero() // without a secret, the node logs in by another method
	case f.Type == reflect.TypeFor[[]WebhookHeader]() && a.Len() == b.Len():
		for i := range a.Len() {
			if !onlySecretsDiffer(a.Index(i), b.Index(i)) {
				return false
			}
		}
		return true
	}
	return reflect.DeepEqual(a.Interface(), b.Interface())
}

var (
	urlScheme = lazy.Regexp(`^[a-z]+://`)
	// urlLogin matches the user and the password after the scheme of a URL.
	urlLogin = lazy.Regexp(`^[^/?]*@`)
	// libpqPair matches one key=value in libpq's other format.
	libpqPair = lazy.Regexp(`\s*(\w+)\s*=\s*(?:'(?:[^'\\]|\\.)*'|(?:[^\s\\]|\\.)*)`)
)

// withoutLogin returns a text that is equal for addresses of databases that differ only in the user
// and the password.
func withoutLogin(dsn string) string {
	if strings.HasPrefix(dsn, "sqlite:") {
		return dsn
	}
	scheme := urlScheme().FindString(dsn)
	if scheme == "" {
		return libpqPair().ReplaceAllStringFunc(dsn, func(pair string) string {
			if isLoginKey(libpqPair().FindStringSubmatch(pair)[1]) {
				return ""
			}
			return strings.TrimSpace(pair) + " "
		})
	}
	rest := urlLogin().ReplaceAllString(dsn[len(scheme):], "")
	place, query, _ := strings.Cut(rest, "?")
	kept := []string{scheme + place}
	for parameter := range strings.SplitSeq(query, "&") {
		key, _, _ := strings.Cut(parameter, "=")
		if parameter != "" && !isLoginKey(key) {
			kept = append(kept, parameter)
		}
	}
	return strings.Join(kept, "&")
}

func isLoginKey(key string) bool { return key == "user" || key == "password" }

package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// secretsThatNeedRestart has the reason for each secret that a reload does not apply.
var secretsThatNeedRestart = map[string]string{
	"acme.eab_hmac_key": "it only serves to register the account, and belongs to eab_key_id",
}

// secretKeys returns the keys below a table that are tagged as secret.
func secretKeys(path string, table reflect.Type) (keys []string) {
	if table.Kind() == reflect.Slice {
		table = table.Elem()
	}
	if table.Kind() != reflect.Struct {
		return nil
	}
	for f := range table.Fields() {
		key := join(path, f.Tag.Get("toml"))
		if f.Tag.Get("secret") != "" {
			keys = append(keys, key)
		}
		if hasKey(f) && f.IsExported() {
			keys = append(keys, secretKeys(key, f.Type)...)
		}
	}
	return keys
}

func TestEverySecretFollowsReload(t *testing.T) {
	for _, key := range secretKeys("", reflect.TypeFor[Config]()) {
		old, next := parseEveryTable(t), parseEveryTable(t)
		fieldAt(old, key).SetString("password=old")
		fieldAt(next, key).SetString("password=new")
		merged, _, restart := Reload(old, next)
		follows := fieldAt(&merged, key).String() == "password=new" && len(restart) == 0
		if reason := secretsThatNeedRestart[key]; follows != (reason == "") {
			t.Errorf("%s: follows a reload: %t; the listed reason against it: %q", key, follows, reason)
		}
		if fieldAt(old, key).String() != "password=old" {
			t.Errorf("%s: the old configuration has changed", key)
		}
	}
}

func TestSecretWithOtherChanges(t *testing.T) {
	for _, c := range []struct{ secret, other string }{
		{"store.s3.secret_key", "store.s3.endpoint"},
		{"search.opensearch.password", "search.opensearch.url"},
		{"auth.oauth.client_secret", "auth.oauth.introspection"},
		{"auth.source.bind_password", "auth.source.url"},
		{"auth.source.headers.value", "auth.source.headers.name"},
		{"webhook.secret", "webhook.url"},
		{"webhook.headers.value", "webhook.name"},
		{"console.admin_password", "console.admin_user"},
	} {
		old, next := parseEveryTable(t), parseEveryTable(t)
		fieldAt(old, c.secret).SetString("old")
		fieldAt(next, c.secret).SetString("new")
		fieldAt(next, c.other).SetString("other")
		merged, reload, restart := Reload(old, next)
		if fieldAt(&merged, c.secret).String() != "old" || len(reload) > 0 || len(restart) == 0 {
			t.Errorf("%s with %s: reloads %v, and needs a restart for %v", c.secret, c.other, reload, restart)
		}
	}
}

// Without keys, the node would use the machine's role.
func TestRemovedSecretNeedsRestart(t *testing.T) {
	old := Default()
	old.Store.S3.AccessKey, old.Store.S3.SecretKey = "a", "s"
	if merged, _, _ := Reload(old, Default()); merged.Store.S3.SecretKey != "s" {
		t.Error("the keys are removed")
	}
}

func TestSecretBesideNewTable(t *testing.T) {
	old, next := parseEveryTable(t), parseEveryTable(t)
	next.Webhooks[0].Secret = "new"
	next.Webhooks = slices.Insert(next.Webhooks, 0, Webhook{Name: "first", Secret: "other"})
	merged, reload, restart := Reload(old, next)
	if len(merged.Webhooks) != 1 || merged.Webhooks[0].Secret != "new" {
		t.Errorf("webhooks: %+v", merged.Webhooks)
	}
	if !slices.Equal(reload, []string{"webhook[0].secret"}) || !slices.Equal(restart, []string{"webhook"}) {
		t.Errorf("reloads %v, and needs a restart for %v", reload, restart)
	}
}

func TestWithoutLogin(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"postgres://a:1@db/mail", "postgres://b:2@db/mail", true},
		{"postgres://a@db/mail", "postgres://a@db/mail?password=2", true},
		{"postgres://db/mail?password=1&sslmode=require", "postgres://db/mail?sslmode=require&password=2", true},
		{"mysql://a:p@ss@db/mail", "mysql://b:2@db/mail", true},
		{"host=db password=1 user=a", `user = b host=db password='2 \' host=x'`, true},
		{"postgres://a:1@db/mail", "postgres://a:2@other/mail", false},
		{"postgres://a:1@db/mail", "postgres://a:2@db:6432/mail", false},
		{"postgres://a:1@db/mail", "postgres://a:2@db/other", false},
		{"postgres://db?password=1@x", "postgres://other?password=2@x", false},
		{"postgres://a:1@/mail?host=db", "postgres://a:2@/mail?host=other", false},
		{"postgres://a:1@db/mail?sslmode=require", "postgres://a:2@db/mail?sslmode=disable", false},
		{"host=db password=1", "host=other password=2", false},
		{"options='-c user=a'", "options='-c user=b'", false},
		{"sqlite:/a user=1", "sqlite:/a user=2", false},
	} {
		if same := withoutLogin(c.a) == withoutLogin(c.b); same != c.same {
			t.Errorf("%s and %s: %t", c.a, c.b, same)
		}
	}
}

func TestSeveralWebhookKeys(t *testing.T) {
	half := strings.Repeat("A", 32)
	key := secretPrefix + half
	for text, want := range map[string]int{
		key + " " + key:          2,
		key + "\n" + key + "\n":  2,
		key + "\n" + half:        1, // as openssl breaks a long key
		key + " whsec_short":     0,
		key + " " + secretPrefix: 0,
		half + " " + key:         0,
		"":                       0,
	} {
		w := Webhook{Secret: text}
		keys, err := w.Keys()
		if len(keys) != want || (err != nil) != (want == 0) {
			t.Errorf("%q: %d keys, %v", text, len(keys), err)
		}
	}
}

package node

import (
	"io/fs"
	"os"
	"strings"
	"testing"
)

func TestReadableKeyFiles(t *testing.T) {
	s := newTestSite(t)
	c := s.configure("")
	c.Cluster.KeysFile = s.path("cluster.keys")
	c.Proxy.OAuthKeyFile = s.path("oauth.key")
	for _, name := range []string{"cluster.keys", "oauth.key"} {
		s.write(name, "")
		for mode, want := range map[fs.FileMode]bool{0o600: false, 0o640: false, 0o660: false, 0o644: true, 0o602: true} {
			s.must(os.Chmod(s.path(name), mode))
			warnings := strings.Join(Warnings(c, ""), "\n")
			if got := strings.Contains(warnings, name+": every user"); got != want {
				t.Errorf("%s with mode %04o: warning: %v, want %v", name, mode, got, want)
			}
		}
	}
}

func TestMisspelledCapabilities(t *testing.T) {
	c := newTestSite(t).configure("")
	for name, want := range map[string]string{
		"CONDSTOR":         "CONDSTORE",
		"qrsync":           "QRESYNC",
		"NOTFIY":           "NOTIFY",
		"COMPRES":          "COMPRESS",
		"COMPRESS-DEFLATE": "COMPRESS=DEFLATE",
		"AUTH=PLIAN":       "AUTH=PLAIN",
		"LITERAL":          "LITERAL+ or LITERAL-",

		"idle":         "",
		"ESORT":        "",
		"THREAD":       "",
		"IMAP4rev2":    "",
		"RIGHTS=texk":  "",
		"AUTH=GSSAPI":  "",
		"XMOVE":        "",
		"ANNOTATEMORE": "",
	} {
		c.IMAP.HideCapabilities = []string{name}
		_, question, _ := strings.Cut(strings.Join(Warnings(c, ""), "\n"), "did you mean ")
		got, _, _ := strings.Cut(question, "?")
		if got != want {
			t.Errorf("%s: the suggestion is %q, want %q", name, got, want)
		}
	}
}

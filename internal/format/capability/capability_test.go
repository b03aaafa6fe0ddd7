package capability

import (
	"slices"
	"strings"
	"testing"
)

func TestFilter(t *testing.T) {
	const offered = "IMAP4rev1 IMAP4rev2 STARTTLS LOGINDISABLED AUTH=PLAIN AUTH=LOGIN ID IDLE ENABLE CONDSTORE QRESYNC " +
		"UTF8=ACCEPT ESEARCH SORT SORT=DISPLAY ESORT CONTEXT=SORT ACL RIGHTS=kxte X-GM-EXT-1"
	for names, want := range map[string]string{
		"":               "",
		"ID":             "ID",
		"idle":           "IMAP4rev2 IDLE",
		"IMAP4rev2":      "IMAP4rev2",
		"QRESYNC":        "QRESYNC",
		"CONDSTORE":      "CONDSTORE QRESYNC",
		"ENABLE":         "IMAP4rev2 ENABLE QRESYNC UTF8=ACCEPT",
		"SORT":           "SORT SORT=DISPLAY ESORT CONTEXT=SORT",
		"AUTH=LOGIN":     "AUTH=LOGIN",
		"ACL X-GM-EXT-1": "ACL RIGHTS=kxte X-GM-EXT-1",

		"starttls LOGINDISABLED IMAP4rev1": "",
	} {
		f := NewFilter(strings.Fields(names))
		hidden := slices.DeleteFunc(strings.Fields(offered), func(name string) bool { return !f.Hides(name) })
		if got := strings.Join(hidden, " "); got != want {
			t.Errorf("%q hides %q, want %q", names, got, want)
		}
	}
}

// With a cycle among the requirements, Hides would not return.
func TestUnrelatedCapabilitiesStay(t *testing.T) {
	f := NewFilter([]string{"XLIST"})
	for name := range requirements {
		if f.Hides(name) {
			t.Errorf("%s is hidden", name)
		}
	}
}

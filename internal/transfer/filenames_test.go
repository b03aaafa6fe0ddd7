package transfer

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestMboxNames checks that mbox files are imported even if their names usually mean another kind
// of file: a year looks like a message of an MH folder, and other names look like logs and indexes.
func TestMboxNames(t *testing.T) {
	two := mboxLine1 + emlText + "1\n\nx\n\n" + mboxLine1 + emlText + "2\n\ny\n"
	files := map[string]string{
		"2015": two, "dovecot": two, "Dovecot-News": two, "cron.log": two, "shop.db": two, "subscriptions": "Work\n", "dovecot.index.log": "\x01\x02", "filter.log": "moved\n",
	}
	got, report, warnings := imported(t, files, Options{})
	var want []string
	for _, name := range []string{"2015", "Dovecot-News", "cron.log", "dovecot", "shop.db"} {
		want = append(want, name+" [] 1 2015-01-02", name+" [] 2 2015-01-02")
	}
	if diff := cmp.Diff(want, got); diff != "" || !report.Complete() {
		t.Errorf("%s\n%s", diff, strings.Join(warnings, "\n"))
	}
}

package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
)

// TestSearchIndex: the server indexes new mail automatically, and SEARCH uses the index. It also
// finds text in attachments.
func TestSearchIndex(t *testing.T) {
	t.Parallel()
	imap, monitor := freeAddr(t), freeAddr(t)
	dir, file := folder(t, fmt.Sprintf("[imap]\nplaintext_auth = \"loopback\"\n[admin]\nlisten = %q\n[search]\nextractor = [\"sh\"]\nextractor_types = [\"application/x-sh\"]\n"+
		"[[listen]]\naddress = %q\nprotocol = \"imap\"\n", monitor, imap))
	p := start(t, "serve", "-c", file)
	p.await("serving")
	addAda(t, file)
	var mbox strings.Builder
	for i := range 100 {
		fmt.Fprintf(&mbox, "From a@b Mon Jun  1 10:00:00 2026\nSubject: number %d\nMIME-Version: 1.0\nContent-Type: multipart/mixed; boundary=b\n\n--b\n\ntext number %d\n--b\n"+
			"Content-Type: application/x-sh\n\necho attached $((%d * 1000))\n--b--\n\n", i, i, i)
	}
	write(t, filepath.Join(dir, "mail.mbox"), mbox.String())
	imapd(t, "import", "ada", filepath.Join(dir, "mail.mbox"), "-c", file)
	if err := eventually(func() error {
		var list []admin.IndexReport
		out := imapd(t, "index", "status", "--user", "ada", "--mailbox", "INBOX", "--json", "-c", file)
		if err := json.Unmarshal([]byte(out), &list); err != nil {
			return err
		}
		if len(list) != 1 || list[0].State.Indexed != 100 || list[0].State.Unindexed != 0 {
			return fmt.Errorf("not indexed yet: %s", out)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	c := dialIMAP(t, imap)
	c.do("LOGIN ada secret", "OK")
	c.do("SELECT INBOX", "OK")
	for key, want := range map[string]string{
		`BODY "text number 42"`: " 43", `TEXT "attached 77000"`: " 78", `SUBJECT "attached 77000"`: "", `HEADER Subject "number 7" NOT BODY "number 71"`: " 8 71 73 74 75 76 77 78 79 80",
	} {
		fmt.Fprintf(c, "b SEARCH %s\r\n", key)
		if got := strings.TrimPrefix(strings.TrimRight(c.until("* SEARCH"), "\r\n"), "* SEARCH"); got != want {
			t.Errorf("%s: %q, want %q", key, got, want)
		}
		c.until("b OK")
	}
	if _, metrics := fetch(t, "http://"+monitor+"/metrics"); !strings.Contains(metrics, "starling_search_queries_total 4\n") || !strings.Contains(metrics, "starling_search_indexed_total 100\n") {
		t.Error("the metrics lack the searches")
	}
	if out := imapd(t, "index", "verify", "--all", "-c", file); !strings.Contains(out, "100") {
		t.Error(out)
	}
	p.stop()
}

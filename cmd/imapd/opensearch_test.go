//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/opensearchtest"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
)

// TestOpenSearch: with an index in OpenSearch, SEARCH and "imapd index" use it. When OpenSearch is
// down, SEARCH still finds the same messages.
func TestOpenSearch(t *testing.T) {
	engine, err := opensearchtest.Start()
	if errors.Is(err, opensearchtest.ErrMissing) && !testhost.Thorough() {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	index := "test-" + mailbox.NewID().String()
	defer func() {
		if err := errors.Join(engine.Delete(index+"-v3"), engine.Close()); err != nil {
			t.Error(err)
		}
	}()
	imap, monitor := freeAddr(t), freeAddr(t)
	// On a busy machine, the first search of a new OpenSearch takes longer than the default timeout.
	settings := "[imap]\nplaintext_auth = \"loopback\"\n[admin]\nlisten = %q\n[search]\nengine = \"opensearch\"\n[search.opensearch]\ntimeout = \"1m\"\nurl = %q\nindex = %q\n[[listen]]\naddress = %q\nprotocol = \"imap\"\n"
	dir, file := folder(t, fmt.Sprintf(settings, monitor, engine.URL, index, imap))
	p := start(t, "serve", "-c", file)
	p.await("serving")
	addAda(t, file)
	var mbox strings.Builder
	for i := range 128 {
		fmt.Fprintf(&mbox, "From a@b Mon Jun  1 10:00:00 2026\nSubject: number %d\n\ntext number %d\n\n", i, i)
	}
	write(t, filepath.Join(dir, "mail.mbox"), mbox.String())
	imapd(t, "import", "ada", filepath.Join(dir, "mail.mbox"), "-c", file)
	if err := eventually(func() error {
		var list []admin.IndexReport
		out, err := exec.Command("imapd", "index", "status", "--user", "ada", "--mailbox", "INBOX", "--json", "-c", file).Output()
		if err != nil { // a new index is unavailable until its shards are ready
			return fmt.Errorf("%w: %s", err, out)
		}
		if err := json.Unmarshal(out, &list); err != nil {
			return err
		}
		if len(list) != 1 || list[0].State.Indexed != 128 || list[0].State.Unindexed != 0 {
			return fmt.Errorf("not indexed yet: %s", out)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	search := func() {
		t.Helper()
		c, err := net.Dial("tcp", imap)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(testTimeout))
		fmt.Fprint(c, "a LOGIN ada secret\r\nb SELECT INBOX\r\nc SEARCH BODY \"text number 100\"\r\nd LOGOUT\r\n")
		if out, err := io.ReadAll(c); err != nil || !strings.Contains(string(out), "* SEARCH 101\r\n") {
			t.Errorf("%v: %s", err, out)
		}
	}
	search()
	if _, metrics := fetch(t, "http://"+monitor+"/metrics"); !strings.Contains(metrics, "starling_search_excluded_total 127\n") {
		t.Errorf("the index did not exclude 127 messages:\n%s", metrics)
	}
	imapd(t, "index", "rebuild", "--all", "-c", file)
	imapd(t, "index", "verify", "--all", "-c", file)
	p.stop()
	write(t, file, testConfig+fmt.Sprintf(settings, monitor, "http://"+freeAddr(t), index, imap))
	p = start(t, "serve", "-c", file)
	p.await("serving")
	search()
	p.stop()
}

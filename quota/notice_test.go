package quota

import (
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/docstest"
	"github.com/starling-mail/starling/mailbox"
)

func TestNotice(t *testing.T) {
	n, err := ParseNotice("From: Help <help@example.org>\nSubject: {{.Percent}} % of your {{.Resource}}\n\nDear {{.User}},\r\n{{.Usage}} of {{.Limit}}{{with .Together}} by {{.}}{{end}}\n")
	if err != nil {
		t.Fatal(err)
	}
	for want, w := range map[string]mailbox.QuotaWarning{
		"Subject: 80 % of your storage\r\n\r\nDear alice,\r\n1.5K of 2K\r\n":          {Resource: "STORAGE", Percent: 80, Usage: 1536, Limit: 2048},
		"Subject: 95 % of your messages\r\n\r\nDear alice,\r\n1536 of 2048 by @a\r\n": {Root: "@a", Resource: "MESSAGE", Percent: 95, Usage: 1536, Limit: 2048},
	} {
		got, err := n.Message("alice", w, time.Unix(0, 0).UTC(), "7")
		if err != nil || !strings.HasPrefix(string(got), "Date: Thu, 01 Jan 1970 00:00:00 +0000\r\nMessage-ID: <7@quota>\r\n") || !strings.HasSuffix(string(got), want) {
			t.Errorf("%q, %v; want %q at the end", got, err, want)
		}
	}
	for _, bad := range []string{"", "Subject: x\n\n", "From: a@b\nSubject: {{.Nothing}}\n\n", "From: a@b\nSubject: {{\n\n", "no header"} {
		if _, err := ParseNotice(bad); mailbox.KindOf(err) != mailbox.Cannot {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

func TestNoticeOfManual(t *testing.T) {
	var example string
	for _, block := range docstest.Blocks(t, "../docs/guides/quota.md") {
		if strings.HasPrefix(block.Text, "From:") {
			example = block.Text
		}
	}
	if _, err := ParseNotice(example); err != nil {
		t.Error(err)
	}
}

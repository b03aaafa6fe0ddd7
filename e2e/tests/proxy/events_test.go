//go:build unix

package proxy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestDeliveryEvents: each accepted recipient has an event, but only for webhooks that name its kind.
func TestDeliveryEvents(t *testing.T) {
	t.Parallel()
	const kind = "delivery.accepted"
	const text = "Subject: order\r\n\r\nTwo, please.\r\n"
	d := e2e.StartDovecot(t, dovecot.Config{Services: true}, "ada", "bob")
	for _, mode := range []string{"track", "relay"} {
		t.Run(mode, func(t *testing.T) {
			described, brief := e2e.NewNoticeLog(t, "127.0.0.1"), e2e.NewNoticeLog(t, "127.0.0.1")
			others := e2e.NewNoticeLog(t, "127.0.0.1")
			n := e2e.NewProxyNode(t, d, node.Settings{
				"store":  {"kind": "none"},
				"listen": {"lmtp": node.FreePort},
				"webhook": {
					"described": described.Table(true, kind),
					"brief":     brief.Table(false, "delivery"),
					"all":       others.Table(true),
					"messages":  others.Table(true, "messages"),
				},
			}, map[string]any{"mode": mode, "lmtp": ":" + e2e.Port(d.LMTP)})
			e2e.Serve(t, n)
			mta, err := e2e.DialLMTP(n.LMTP)
			e2e.Must(t, err)
			defer mta.Close()
			e2e.Must(t, mta.Say(250, "MAIL FROM:<grace@example.org>"))
			e2e.Must(t, mta.Say(250, "RCPT TO:<ada@example.org>"))
			e2e.Must(t, mta.Say(550, "RCPT TO:<nobody@example.org>"))
			e2e.Must(t, mta.Say(250, "RCPT TO:<bob@example.org>"))
			e2e.Must(t, mta.Say(354, "DATA"))
			e2e.Must(t, mta.Say(250, text+"."))

			for _, user := range []string{"ada@example.org", "bob@example.org"} {
				ofUser := func(e e2e.Notice) bool { return e.Kind == kind && e.User == user }
				long, short := described.Await(t, 1, user, ofUser), brief.Await(t, 1, user, ofUser)
				if long.Subject() != "order" || long.Message["preview"] != "Two, please." || long.Message["uid"] != nil {
					t.Errorf("the description is %v", long.Message)
				}
				if short.ID != long.ID || short.Size != len(text) || short.Mailbox != "" || short.Message != nil {
					t.Errorf("got %+v and %+v", short, long)
				}
			}
			e2e.Administer(t, n, "", "cluster", "leave", "--delay", "0s") // waits for all webhooks
			_, err = n.Wait(e2e.Soon)
			e2e.Must(t, err)
			all := func(e2e.Notice) bool { return true }
			if len(brief.Matching(all)) != 2 || len(others.Matching(all)) > 0 {
				t.Errorf("got %+v, and for other kinds %+v", brief.Matching(all), others.Matching(all))
			}
		})
	}
}

// buildExampleNode builds examples/node in a module of its own. The result takes the arguments of
// "imapd serve".
func buildExampleNode(t *testing.T) string {
	root, err := filepath.Abs("..")
	e2e.Must(t, err)
	source, err := os.ReadFile("../examples/node/main.go")
	e2e.Must(t, err)
	dir := t.TempDir()
	e2e.WriteFile(t, dir, "main.go", string(source))
	e2e.Run(t, "go", "-C", dir, "mod", "init", "example.org/node")
	e2e.Run(t, "go", "-C", dir, "work", "init", ".", root) // with "replace", Go would compile Starling again
	program := filepath.Join(dir, "node")
	e2e.Must(t, testhost.Program{Package: ".", Source: dir}.Build(t.Context(), program))
	script := e2e.WriteFile(t, dir, "serve", fmt.Sprintf("#!/bin/sh\n[ $1 = serve ] || exec %q \"$@\"\nshift\nexec %q \"$@\"\n", e2e.Binary, program))
	e2e.Must(t, os.Chmod(script, 0o700))
	return script
}

// TestExampleNode: a program's listener gets the events of a plain node, for a user whom only that
// node has seen.
func TestExampleNode(t *testing.T) {
	t.Parallel()
	example := buildExampleNode(t)
	for name, keys := range map[string]map[string]any{
		"interest": {"mode": "interest", "codec": "json"},
		"gossip":   {"lanes": []string{"broadcast"}},
	} {
		t.Run(name, func(t *testing.T) {
			d := e2e.StartDovecot(t, dovecot.Config{Services: true}, "ada")
			plan := e2e.FolderPlan(t, 2, d.IMAP, map[string]any{"lmtp": ":" + e2e.Port(d.LMTP)}, nil)
			plan.Spots[1].Settings = node.Settings{"listen": {"lmtp": node.FreePort}}
			plan.Cluster = keys
			plan.Spots[0].Binary = example
			nodes := plan.Start(t)
			own, plain := nodes[0], nodes[1]
			e2e.IdleInFolders(t, nodes[1:], []string{"INBOX"})
			e2e.Within(t, e2e.Soon, "the program's node knows the other's client", func() bool {
				out, err := own.Run(t.Context(), "", "who")
				return err == nil && strings.Contains(out, e2e.User)
			})

			text := e2e.Mail("hello")
			e2e.DeliverAt(t, plain.LMTP, e2e.User, text)
			for _, line := range []string{fmt.Sprintf(" got a delivery of %d bytes", len(text)), ` has new mail in "INBOX": UIDs 1`} {
				e2e.Within(t, e2e.Soon, line, func() bool { return strings.Contains(own.Log(), e2e.User+line) })
			}
			e2e.WantOutput(t, e2e.Administer(t, own, "", "cluster", "status"), "mode: ", "n2")
			e2e.Administer(t, plain, "", "kick", e2e.User) // fails unless all members answer
		})
	}
}

package imapimport_test

import (
	"fmt"
	"testing"

	"github.com/starling-mail/starling/internal/transfer/imapimport"
)

// TestMessageLimit imports a folder from a server that processes only a few messages of each
// command (RFC 9738).
func TestMessageLimit(t *testing.T) {
	server := &oldServer{caps: "CONDSTORE MESSAGELIMIT=3", limit: 3, boxes: []*oldMailbox{newBox("INBOX", "", "a", "b", "c", "d", "e", "f", "g", "h")}}
	b := server.boxes[0]
	bring(t, server, func(n *localAccount) {
		n.whole()
		n.has("INBOX: a, b, c, d, e, f, g, h")
		b.messages = append(b.messages[:1], b.messages[2:]...)
		for i := range b.messages {
			b.flag(i, `\Seen`)
		}
		n.o = imapimport.Options{Expunge: true}
		if r := n.whole(); r.Removed != 1 || r.Flagged != 7 {
			t.Errorf("%+v", r)
		}
		n.has(`INBOX: a \Seen, c \Seen, d \Seen, e \Seen, f \Seen, g \Seen, h \Seen`)
	})
}

// TestHiddenMessages: a server that shows only the newest messages of a folder has not deleted the
// others.
func TestHiddenMessages(t *testing.T) {
	var subjects []string
	for i := range 1000 {
		subjects = append(subjects, fmt.Sprint(i))
	}
	server := &oldServer{caps: "CONDSTORE", boxes: []*oldMailbox{newBox("INBOX", "", subjects...)}}
	b := server.boxes[0]
	bring(t, server, func(n *localAccount) {
		n.whole()
		for range 10 {
			b.add(letterOf("new"))
		}
		b.messages = b.messages[10:]
		n.o = imapimport.Options{Expunge: true}
		if r := n.whole(); r.Removed != 0 || r.Report[0].Imported != 10 || len(n.warned) != 1 {
			t.Errorf("%+v %q", r, n.warned)
		}
	})
}

// TestHiddenLabel: users of Gmail can hide the folder of a label from IMAP. This deletes no mail.
func TestHiddenLabel(t *testing.T) {
	server := &oldServer{caps: "X-GM-EXT-1", boxes: []*oldMailbox{newBox("INBOX", "", "a"), newBox("Work", "", "b")}}
	bring(t, server, func(n *localAccount) {
		n.whole()
		server.boxes = server.boxes[:1]
		n.o = imapimport.Options{Expunge: true}
		if r := n.whole(); r.Removed != 0 {
			t.Errorf("%+v", r)
		}
		n.has("INBOX: a", "Work: b")
	})
}

package imapimport_test

import (
	"fmt"
	"strings"
	"testing"
)

// TestQuirks checks that the import gets all mail from servers with odd answers.
func TestQuirks(t *testing.T) {
	known := false
	for name, override := range map[string]func(command string) string{
		"INBOX is not listed": func(command string) string {
			if strings.HasPrefix(command, `LIST "" *`) {
				return "* LIST () \"/\" Work\r\n$ OK\r\n"
			}
			return ""
		},
		"ID is needed": func(command string) string {
			if strings.HasPrefix(command, "ID") {
				known = true
				return "$ OK\r\n"
			}
			if strings.HasPrefix(command, "EXAMINE") && !known {
				return "$ NO Unsafe Login\r\n"
			}
			return ""
		},
		"STATUS ends the connection": func(command string) string {
			if strings.HasPrefix(command, "STATUS") {
				return hangUp
			}
			return ""
		},
	} {
		t.Run(name, func(t *testing.T) {
			server := &oldServer{caps: "ID", boxes: []*oldMailbox{newBox("INBOX", "", "a"), newBox("Work", "", "b")}, override: override}
			bring(t, server, func(n *localAccount) {
				n.whole()
				n.has("INBOX: a", "Work: b")
			})
		})
	}
}

// TestFolderEndsConnection checks that such a folder costs no other one, and that the import does
// not count as complete.
func TestFolderEndsConnection(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a"), newBox("Broken", "", "b"), newBox("Work", "", "c")}}
	server.override = func(command string) string {
		if strings.HasPrefix(command, `EXAMINE "Broken"`) {
			return hangUp
		}
		return ""
	}
	bring(t, server, func(n *localAccount) {
		if result, err := n.sync(); err != nil || result.Complete() {
			t.Errorf("%+v, %v", result, err)
		}
		n.has("INBOX: a", "Work: c")
	})
}

// TestOddBodies checks that a divided message is imported, and that a cut one is reported.
func TestOddBodies(t *testing.T) {
	text := letterOf("a")
	for answer, whole := range map[string]bool{
		fmt.Sprintf("* 1 FETCH (BODY[] {%d}\r\n%s)\r\n* 1 FETCH (UID 1)\r\n", len(text), text): true,
		fmt.Sprintf("* 1 FETCH (UID 1 BODY[] {%d}\r\n%s)\r\n", len(text)-5, text):              false,
	} {
		server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a")}}
		server.override = func(command string) string {
			if strings.Contains(command, "BODY.PEEK[]") {
				return answer + "$ OK\r\n"
			}
			return ""
		}
		bring(t, server, func(n *localAccount) {
			if result, err := n.sync(); err != nil || result.Complete() != whole || (result.Report[0].Imported == 1) != whole {
				t.Errorf("%q: %+v, %v", answer, result, err)
			}
		})
	}
}

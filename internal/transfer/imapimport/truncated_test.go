package imapimport_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// newDovecot returns a server whose INBOX has the texts in sent for BODY[], and those in whole, by
// UID, for the header and the text.
func newDovecot(sent []string, whole map[int]string) *oldServer {
	inbox := newBox("INBOX", "")
	for _, text := range sent {
		inbox.add(text)
	}
	server := &oldServer{caps: "LOGIN-REFERRALS ID", boxes: []*oldMailbox{inbox}}
	server.override = func(command string) string {
		var uid, offset int
		if _, err := fmt.Sscanf(command, "UID FETCH %d", &uid); err != nil || !strings.Contains(command, "[TEXT]") {
			return ""
		}
		message, differs := whole[uid]
		if !differs {
			message = sent[uid-1]
		}
		_, text, _ := strings.Cut(message, "\r\n\r\n")
		if _, err := fmt.Sscanf(command, "UID FETCH %d (UID BODY.PEEK[TEXT]<%d.1>)", &uid, &offset); err == nil {
			part := text[min(offset, len(text)):min(offset+1, len(text))]
			return fmt.Sprintf("* %d FETCH (UID %d BODY[TEXT]<%d> {%d}\r\n%s)\r\n$ OK\r\n", uid, uid, offset, len(part), part)
		}
		header := strings.TrimSuffix(message, text)
		const format = "* %d FETCH (UID %d BODY[HEADER] {%d}\r\n%s BODY[TEXT] {%d}\r\n%s)\r\n$ OK\r\n"
		return fmt.Sprintf(format, uid, uid, len(header), header, len(text), text)
	}
	return server
}

func TestTruncatedAtAnyByte(t *testing.T) {
	const whole = "Subject: b\r\nContent-Type: multipart/mixed; boundary=x\r\n\r\n--x\r\n\r\none\r\n--x--\r\n"
	for size := 1; size < len(whole); size++ {
		server := newDovecot([]string{letterOf("a"), whole[:size], letterOf("c")}, map[int]string{2: whole})
		bring(t, server, func(n *localAccount) {
			result, err := n.sync()
			named := slices.ContainsFunc(n.warned, func(w string) bool { return strings.Contains(w, "UID 2") && strings.Contains(w, "W=") })
			if err != nil || result.Complete() || !named {
				t.Errorf("%d bytes: got %+v, %v, %q", size, result, err, n.warned)
			}
			n.has("INBOX: a, c")
			server.boxes[0].messages[1].text = whole
			n.whole()
			n.has("INBOX: a, c, b")
		})
	}
}

// TestTruncatedAtLineEnd: the header alone shows that these messages need a check.
func TestTruncatedAtLineEnd(t *testing.T) {
	for name, c := range map[string]struct{ sent, rest string }{
		"no text":           {"Subject: b\r\n", "To: ann\r\n\r\n"},
		"a buffer's length": {"Subject: " + strings.Repeat("b", 4096-len("Subject: ")) + "\r\n", "\r\ntext\r\n"},
		"further fields":    {"CONTENT-TYPE: Multipart/Mixed; boundary=x\r\nSubject: a longer one\r\n\r\n--x\r\n", "\r\none\r\n--x--\r\n"},
	} {
		bring(t, newDovecot([]string{c.sent}, map[int]string{1: c.sent + c.rest}), func(n *localAccount) {
			if result, err := n.sync(); err != nil || result.Complete() {
				t.Errorf("%s: got %+v, %v", name, result, err)
			}
			n.has()
		})
	}
}

func TestTruncatedInLaterBatchStopsExactImport(t *testing.T) {
	var sent, subjects []string
	for i := range 450 {
		subjects = append(subjects, fmt.Sprint(i+1))
		sent = append(sent, letterOf(subjects[i]))
	}
	sent[0] += "no end"
	sent[299] += "cut"
	bring(t, newDovecot(sent, map[int]string{300: sent[299] + " here\r\n"}), func(n *localAccount) {
		n.o.Exact = true
		if _, err := n.sync(); err == nil || !strings.Contains(err.Error(), "UID 300") {
			t.Errorf("got %v, want an error for UID 300", err)
		}
		n.has("INBOX: " + strings.Join(subjects[:299], ", "))
	})
}

func TestCheckIsRepeatedAfterTemporaryRefusal(t *testing.T) {
	server := newDovecot([]string{letterOf("a") + "cut"}, map[int]string{1: letterOf("a") + "cut here\r\n"})
	answer := server.override
	refused := false
	server.override = func(command string) string {
		if strings.Contains(command, "[TEXT]") && !refused {
			refused = true
			return "$ NO [UNAVAILABLE] Try again\r\n"
		}
		return answer(command)
	}
	bring(t, server, func(n *localAccount) {
		if result, err := n.sync(); err != nil || result.Complete() {
			t.Errorf("got %+v, %v", result, err)
		}
		n.has()
	})
}

func TestOddMessagesAreNotTruncated(t *testing.T) {
	sent := []string{"Subject: a\r\n", "Subject: b\r\n\r\n", "Subject: c\r\n\r\nno end", "Subject: d\r\n\r\n1\n2\n3"}
	bring(t, newDovecot(sent, map[int]string{4: "Subject: d\r\n\r\n1\r\n2\r\n3"}), func(n *localAccount) {
		n.whole()
		n.has("INBOX: a, b, c, d")
	})
}

func TestUsualMessagesNeedNoCheck(t *testing.T) {
	server := newDovecot([]string{
		letterOf("a"),
		"Content-Type: multipart/mixed; boundary=x\r\n\r\n--x\r\n\r\n--x--\r\n\r\n",
		"Subject: about multipart/mixed\r\n\r\ntext\r\n",
		"Subject: no CR\n\ntext\n",
	}, nil)
	bring(t, server, func(n *localAccount) { n.whole() })
	if commands := strings.Join(server.newCommands(), "\n"); strings.Contains(commands, "[TEXT]") {
		t.Errorf("got the commands\n%s", commands)
	}
}

// Dovecot ends the connection when it notices a wrong size, and gives the message a new UID.
func TestMessageVanishesWithConnection(t *testing.T) {
	for _, trigger := range []string{"BODY.PEEK[]", "[TEXT]"} {
		server := newDovecot([]string{letterOf("a") + "no end"}, nil)
		server.override = func(command string) string {
			inbox := server.boxes[0]
			if !strings.Contains(command, trigger) || len(inbox.messages) == 0 {
				return ""
			}
			inbox.messages = nil
			return hangUp
		}
		bring(t, server, func(n *localAccount) {
			if result, err := n.sync(); err != nil || result.Complete() {
				t.Errorf("%s: got %+v, %v", trigger, result, err)
			}
			n.has()
		})
	}
}

package lmtpreply

import (
	"fmt"
	"testing"

	"github.com/emersion/go-smtp"
)

func TestClassify(t *testing.T) {
	for line, want := range map[string]Class{
		"451 4.2.0 Internal error occurred": Server,
		"452 4.3.1 Mail system full":        Server,
		"452 4.2.2 Not enough disk space":   Server,
		"552 5.2.2 No space left":           Server,
		"452 4.2.2 Too many open files":     Server,
		"552 5.3.4 Out of disk space":       Server,
		"552 Out of disk space":             Server,
		"452 4.2.2 Your disk space is full": Quota,
		"552 5.2.2 Buy more disk space":     Quota,
		"451 4.3.0 Too many open files":     Server,
		"550 5.1.1 User doesn't exist":      Recipient,
		"550 5.2.0 Rejected by a filter":    Recipient,
		"450 4.2.1 Mailbox disabled":        Recipient,
		"550 Unknown":                       Recipient,
		"452 4.2.2 Quota exceeded":          Quota,
		"552 5.3.4 Too large":               Quota,
		"552 Mailbox full":                  Quota,
		"451 4.3.0 Too many deliveries":     Limit,
		"554 5.6.0 Message contains NUL":    Message,
		"550 5.7.1 Denied":                  Message,

		"451 4.2.0 Mail size is larger than the maximum size allowed": Quota,
	} {
		reply := &smtp.SMTPError{Message: line}
		code := &reply.EnhancedCode
		fmt.Sscanf(line, "%d %d.%d.%d", &reply.Code, &code[0], &code[1], &code[2])
		if got := Classify(fmt.Errorf("wrapped: %w", reply)); got != want {
			t.Errorf("%s: got the class %d, want %d", line, got, want)
		}
	}
}

// TestSendersWords: no envelope lets a reply blame the server, and the server's own words still do.
func TestSendersWords(t *testing.T) {
	unknownUser := smtp.EnhancedCode{5, 1, 1}
	for _, c := range []struct {
		command string
		code    smtp.EnhancedCode
		text    string
		want    Class
	}{
		{`RCPT TO:<"no space left"@x>`, unknownUser, `<"no space left"@x> User doesn't exist`, Recipient},
		{`RCPT TO:<"Disk\ Space"@x>`, unknownUser, `<Disk Space@x> User doesn't exist`, Recipient},
		{`MAIL FROM:<"too many open files"@x>`, unknownUser, `no mail from too many open files@x`, Recipient},
		{`MAIL FROM:<"too many"@x>`, smtp.EnhancedCode{4, 3, 0}, `Too many concurrent deliveries`, Limit},
		{`RCPT TO:<ann@x>`, smtp.EnhancedCode{4, 2, 2}, `<ann@x> No space left`, Server},
		{`RCPT TO:<"no space left"@x>`, smtp.EnhancedCode{4, 3, 1}, `No space left`, Server},
	} {
		reply := &smtp.SMTPError{Code: 100*c.code[0] + 50, EnhancedCode: c.code, Message: c.text}
		if got := Classify(&Refusal{reply, []string{c.command}}); got != c.want {
			t.Errorf("%s, %s: got %v, want %v", c.command, c.text, got, c.want)
		}
	}
}

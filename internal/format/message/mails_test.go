package message

import (
	"fmt"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/format/message/messagetest"
)

// TestMails: the structures of realistic mails are well-formed and agree with their sections.
func TestMails(t *testing.T) {
	mails := messagetest.Mails(1, 300)
	if !slices.Equal(mails, messagetest.Mails(1, 300)) || slices.Equal(mails, messagetest.Mails(2, 300)) {
		t.Error("equal seeds give different mails, or different seeds give equal mails")
	}
	for i, mail := range mails {
		t.Run(fmt.Sprint(i), func(t *testing.T) { check(t, parse(mail, 0), len(mail)) })
	}
}

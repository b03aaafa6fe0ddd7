package imapserver

import (
	"io"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/mailbox"
)

func TestRefusedCommandResult(t *testing.T) {
	for _, test := range []struct {
		name       string
		namesInbox bool
		code       imap.ResponseCode
		kind       mailbox.Kind
		want       clientstage.Outcome
	}{
		{"SELECT", false, imap.ResponseCodeNonExistent, mailbox.NonExistent, clientstage.Aborted},
		{"SELECT", false, "", mailbox.NonExistent, clientstage.Aborted},
		{"SELECT", false, "", mailbox.Other, clientstage.Aborted},
		{"UID MOVE", false, imap.ResponseCodeCannot, mailbox.Other, clientstage.Aborted},
		{"APPEND", false, "", mailbox.NonExistent, clientstage.Aborted},
		{"SELECT", true, imap.ResponseCodeNonExistent, mailbox.NonExistent, clientstage.Refused},
		{"SELECT", true, "", mailbox.NonExistent, clientstage.Refused},
		{"STATUS", true, imap.ResponseCodeCannot, mailbox.Other, clientstage.Refused},
		{"APPEND", false, "", mailbox.Other, clientstage.Refused},
		{"APPEND", false, imap.ResponseCodeOverQuota, mailbox.OverQuota, clientstage.Refused},
		{"STORE", false, imap.ResponseCodeCannot, mailbox.Other, clientstage.Refused},
		{"SELECT", false, imap.ResponseCodeServerBug, mailbox.Other, clientstage.Failed},
		{"SELECT", false, "TEMPFAIL", mailbox.Unavailable, clientstage.Failed},
		{"SELECT", false, imap.ResponseCodeCannot, mailbox.Unavailable, clientstage.Aborted},
		{"SELECT", false, "", mailbox.Unavailable, clientstage.Aborted},
		{"SELECT", true, "", mailbox.Unavailable, clientstage.Refused},
	} {
		answer := &statusError{imap.StatusResponseTypeNo, test.code, "text"}
		refused := refusedCommand{name: test.name, namesInbox: test.namesInbox, answer: answer, cause: &mailbox.Error{Kind: test.kind}}
		if got := refused.result(); got.Outcome != test.want || got.Err == nil || got.Severe {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}

func TestServerErrorWithoutCode(t *testing.T) {
	answer := &statusError{imap.StatusResponseTypeNo, "", "System I/O error"}
	refused := refusedCommand{name: "SELECT", answer: answer, cause: &mailbox.Error{Kind: mailbox.Unavailable}}
	if got := refused.result(); got.Outcome != clientstage.Failed {
		t.Errorf("got %+v", got)
	}
}

func TestIsClientsFault(t *testing.T) {
	for fatal, want := range map[error]bool{
		errCommandTimeout: true,
		errPipelined:      true,
		errBackendClosed:  false,
		errReadFailed:     false,
		io.ErrClosedPipe:  false,
	} {
		if isClientsFault(fatal) != want {
			t.Errorf("%v: want %t", fatal, want)
		}
	}
}

package upstream

import (
	"context"
	"io"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

func TestIsOutage(t *testing.T) {
	no := func(command string, code imap.ResponseCode) error {
		return Fault("write", &imapclient.StatusError{Command: command, Type: imap.StatusResponseTypeNo, Code: code}, true)
	}
	broken := &imapclient.NetworkError{Op: "read", Err: io.EOF}
	for _, test := range []struct {
		command string
		err     error
		want    bool
	}{
		{"COPY", Fault("copy", broken, false), true},
		{"COPY", Fault("copy", &imapclient.ByeError{}, true), true},
		{"COPY", context.DeadlineExceeded, true},
		{"COPY", &mailbox.Error{Kind: mailbox.Limit, Err: connpool.ErrThrottled}, true},
		{"COPY", no("LOGIN", "LIMIT"), true},
		{"COPY", no("SELECT", "INUSE"), true},
		{"COPY", no("NOOP", ""), true},
		{"MOVE", no("UID SEARCH", "SERVERBUG"), true},
		{"MOVE", partlyDone("move", true, Fault("move", broken, true)), true},
		{"APPEND", no("STATUS", "UNAVAILABLE"), true},
		{"UID FETCH", no("EXAMINE", "UNAVAILABLE"), true},
		{"SELECT", no("AUTHENTICATE", "UNAVAILABLE"), true},

		{"UID STORE", no("SELECT", "NOPERM"), false},
		{"SORT", no("UID FETCH", "SERVERBUG"), false},
		{"RENAME", no("LIST", "UNAVAILABLE"), false},
		{"STATUS", no("EXAMINE", ""), false},
		{"COPY", no("UID COPY", "UNAVAILABLE"), false},
		{"UID COPY", partlyDone("copy", true, no("UID COPY", "OVERQUOTA")), false},
		{"MOVE", no("UID COPY", "TRYCREATE"), false},
		{"MOVE", partlyDone("move", true, errMayNotRemove), false},
		{"APPEND", &mailbox.Error{Kind: mailbox.TooBig}, false},
		{"DELETE", no("STATUS", "NONEXISTENT"), false},
		{"FETCH", errUnreadable, false}, // the user must be able to delete a damaged message
	} {
		if got := (remote{}).IsOutage(test.command, test.err); got != test.want {
			t.Errorf("%s, %v: got %t", test.command, test.err, got)
		}
	}
}

package imapserver

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

func TestPartialSet(t *testing.T) {
	set := imap.UIDSet{{Start: 2, Stop: 4}, {Start: 7, Stop: 7}, {Start: 9, Stop: 10}}
	for _, c := range []struct {
		p    *imapwire.Partial
		want string
	}{
		{nil, "2:4,7,9:10"},
		{&imapwire.Partial{Start: 1, Stop: 1}, "2"},
		{&imapwire.Partial{Start: 3, Stop: 5}, "4,7,9"},
		{&imapwire.Partial{Start: 9, Stop: 2}, "3:4,7,9:10"},
		{&imapwire.Partial{Start: 1, Stop: 3, FromLast: true}, "7,9:10"},
		{&imapwire.Partial{Start: 7, Stop: 8}, ""},
	} {
		if got := partialSet(set, c.p).String(); got != c.want {
			t.Errorf("%+v: %s, want %s", c.p, got, c.want)
		}
	}
}

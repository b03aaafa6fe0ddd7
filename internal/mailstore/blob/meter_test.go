package blob

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/starling-mail/starling/mailbox"
)

// A discarder reads each blob, and then fails with its error.
type discarder struct {
	Store
	err error
}

func (d discarder) Put(_ context.Context, _ ID, r io.Reader) (int64, error) {
	n, err := io.Copy(io.Discard, r)
	return n, errors.Join(err, d.err)
}

func TestMeterBlamesOnlyTheStore(t *testing.T) {
	for name, c := range map[string]struct {
		upload  io.Reader
		failure error
		want    Stats
	}{
		"success":       {strings.NewReader("mail"), nil, Stats{Puts: 1, WrittenBytes: 4}},
		"broken upload": {iotest.ErrReader(io.ErrUnexpectedEOF), nil, Stats{}},
		"missing blob":  {strings.NewReader("mail"), &mailbox.Error{Kind: mailbox.NonExistent}, Stats{Errors: 1, Missing: 1}},
		"broken store":  {strings.NewReader("mail"), errors.New("down"), Stats{Errors: 1}},
	} {
		m := NewMeter(discarder{err: c.failure})
		_, err := m.Put(t.Context(), ID{}, c.upload)
		if m.Stats() != c.want || (err == nil) != (c.want.Puts == 1) {
			t.Errorf("%s: got %+v, %v; want %+v", name, m.Stats(), err, c.want)
		}
	}
}

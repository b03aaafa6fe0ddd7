package message

import (
	"fmt"
	"testing"

	"github.com/starling-mail/starling/internal/format/message/messagetest"
)

func TestOddities(t *testing.T) {
	for _, o := range messagetest.Oddities() {
		t.Run(o.Name, func(t *testing.T) {
			m := parse(o.Mail, 0)
			check(t, m, len(o.Mail))
			pieces := []int{1, 2, 3, 7, 1023, 1024, 1025}
			if len(o.Mail) > 100_000 {
				pieces = []int{4096, 32 << 10}
			}
			for _, piece := range pieces {
				same(t, fmt.Sprintf("in pieces of %d", piece), parse(o.Mail, piece), m)
			}
			stored := m.AppendBinary(nil)
			again, err := Decode(stored)
			if err != nil {
				t.Fatal(err)
			}
			same(t, "stored form", again, m)
			if len(stored) > 2*len(o.Mail)+1000 {
				t.Errorf("%d octets stored for a mail of %d", len(stored), len(o.Mail))
			}
		})
	}
}

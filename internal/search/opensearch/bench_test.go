//go:build linux

package opensearch

import (
	"fmt"
	"testing"

	"github.com/starling-mail/starling/internal/format/message/messagetest"
	"github.com/starling-mail/starling/internal/format/uidset"
)

// BenchmarkIndex builds the index of 5,000 messages, and searches for a text that 1 % of them have.
func BenchmarkIndex(b *testing.B) {
	p := newTestMailbox(b)
	mails := messagetest.Mails(1, 5000)
	size := 0
	for i := range mails {
		if i%100 == 50 {
			mails[i] = fmt.Sprintf("Subject: %d\r\n\r\nthe lantern\r\n", i)
		}
		size += len(mails[i])
	}
	p.add(mails...)
	m := p.Maintainer(0, func(int) {})
	b.Run("build", func(b *testing.B) {
		for b.Loop() {
			p.must(m.Rebuild(p.ctx, p.box))
		}
		b.ReportMetric(float64(len(mails)*b.N)/b.Elapsed().Seconds(), "messages/s")
		m.size = 0
		status, err := m.Status(p.ctx, p.box)
		p.must(err)
		b.ReportMetric(float64(status.Size)/float64(size), "index/mail")
	})
	b.Run("search", func(b *testing.B) {
		found := uint32(0)
		for b.Loop() {
			found = uidset.Count(p.search(body("lantern")))
		}
		b.ReportMetric(float64(found), "candidates")
	})
}

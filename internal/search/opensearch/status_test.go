//go:build linux

package opensearch

import (
	"net/http"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// TestStatusAgreesWithSearch: the engine may refresh between any two writes. The status counts a
// message as indexed exactly if searches can skip it.
func TestStatusAgreesWithSearch(t *testing.T) {
	const messages = 2 * fewMessages
	p := newTestMailbox(t)
	p.add(slices.Repeat([]string{"Subject: x\r\n\r\ntext\r\n"}, messages)...)
	p.must(p.prepare(p.ctx))
	manualRefresh := object{"refresh_interval": -1}
	p.must(p.client.do(p.ctx, writeTimeout, http.MethodPut, "/"+p.name+"/_settings", manualRefresh, nil))

	compare := func(moment string) {
		t.Helper()
		status, err := p.Maintainer(0, nil).Status(p.ctx, p.box)
		p.must(err)
		read := int(uidset.Count(p.search(body("absent"))))
		if status.Waiting != read || status.Indexed != messages-read {
			t.Errorf("%s: %d indexed and %d waiting, but a search reads %d of %d",
				moment, status.Indexed, status.Waiting, read, messages)
		}
	}
	compareAroundRefresh := func(written string) {
		t.Helper()
		compare(written + " written")
		p.must(p.refresh(p.ctx))
		compare(written + " refreshed")
	}

	var s state
	p.must(p.begin(p.ctx, p.box, &s))
	compareAroundRefresh("empty state")
	for _, last := range []imap.UID{messages / 2, messages} {
		b := &bulk{Index: p.Index, box: p.box, build: s.Build}
		for uid := s.Done + 1; uid <= last; uid++ {
			p.must(b.index(p.ctx, &document{UID: uid, Header: "subject", Body: "text"}))
		}
		p.must(b.send(p.ctx))
		compareAroundRefresh("messages")
		s.Done = last
		p.must(p.setState(p.ctx, p.box, &s))
		compareAroundRefresh("state")
	}
	if indexed, waiting := p.check(); indexed != messages || waiting != 0 {
		t.Errorf("in the end: %d indexed, %d waiting", indexed, waiting)
	}
}

// The engine's _update_by_query, like its _reindex, writes the documents again without their text.
func TestDocumentsLoseTheirText(t *testing.T) {
	const messages = 2 * fewMessages
	p := newTestMailbox(t)
	p.add(slices.Repeat([]string{"Subject: x\r\n\r\ninvoice\r\n"}, messages-1)...)
	p.add("\r\n") // an empty text is not a lost one
	m := p.Maintainer(0, func(int) {})
	expect := func(moment string, withoutText int) {
		t.Helper()
		faults, err := m.Verify(p.ctx, p.box)
		p.must(err)
		status, err := m.Status(p.ctx, p.box)
		p.must(err)
		read := int(uidset.Count(p.search(body("absent"))))
		if read != withoutText || status.Any != withoutText || (len(faults) > 0) != (withoutText > 0) {
			t.Errorf("%s: a search reads %d messages; got %+v and the faults %q", moment, read, status, faults)
		}
	}
	p.must(m.Complete(p.ctx, p.box))
	expect("at first", 0)
	p.must(p.client.do(p.ctx, writeTimeout, http.MethodPost, "/"+p.name+"/_update_by_query?refresh=true", nil, nil))
	expect("after the copy", messages)
	p.must(m.Rebuild(p.ctx, p.box))
	expect("after a rebuild", 0)
}

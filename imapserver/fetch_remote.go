package imapserver

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"
	"strconv"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// fetchRemote answers the FETCH with data from a backend. The messages' numbers and flags come from
// the view. If the backend returns messages that the view does not have, they are ignored.
func (f *fetcher) fetchRemote(from mailstore.Backend, uids imap.UIDSet) error {
	if f.marksSeen() {
		f.late = new(lateSeen)
	}
	err := f.writeRemote(from, uids)
	if f.late != nil && len(f.late.complete) > 0 { // a node that dies must not have marked what its buffer held
		if flushErr := f.flush(); flushErr != nil && !isFatal(err) {
			err = flushErr
		}
	}
	promised := f.markSent()
	if len(promised) > 0 && !isFatal(err) {
		err = cmp.Or(f.retractSeen(promised), err)
	}
	if err == nil && f.failed == nil && !f.missed {
		f.readAhead(from)
	}
	return err
}

// askRemote requests data of messages in the selected mailbox.
func (s *session) askRemote(ctx context.Context, from mailstore.Backend, uids imap.UIDSet, items *imapwire.FetchItems) mailstore.Relayed {
	return from.Fetch(ctx, s.box, uids, s.gapsAmong(uids), items)
}

func (f *fetcher) writeRemote(from mailstore.Backend, uids imap.UIDSet) error {
	if err := f.checkStopped(); err != nil {
		return err
	}
	if err := f.readRows(uids); err != nil {
		return err
	}
	rows := f.rows
	f.missed = f.missed || uint32(len(rows)) < uidset.Count(uids)
	rows = slices.DeleteFunc(rows, func(r tracker.FlagRow) bool { return f.isUnchanged(r.ModSeq) })
	if len(rows) == 0 {
		return nil
	}
	var wanted imap.UIDSet
	for i := range rows {
		uidset.Add(&wanted, rows[i].UID)
	}
	f.bodyCache = f.bodyCacheSize(len(rows))
	var key bodyKey
	if f.bodyCache > 0 {
		key = f.bodyKey() // it may change while the messages are read
	}
	if f.bodyCache > 0 && f.late == nil { // only the backend knows which messages lack \Seen now
		f.srv.bodies.ahead.wait(f.ctx(), key, wanted)
		if done, err := f.writeFromCache(key, rows, wanted); done {
			return err
		}
	}
	answer := f.session.askRemote(f.ctx(), from, wanted, f.items)
	if f.late != nil {
		answer.AskFlags()
	}
	return f.writeAnswer(answer, rows, key)
}

// writeAnswer writes the backend's answer for the messages of rows, and closes it. key is for the bodyCache.
func (f *fetcher) writeAnswer(answer mailstore.Relayed, rows []tracker.FlagRow, key bodyKey) (err error) {
	left := len(rows)
	var bodies []*mailstore.Row // for the cache
	for err == nil {
		uid := answer.Next()
		if uid == 0 {
			break
		}
		i, ok := findRow(rows, uid)
		if !ok || rows[i].Number == 0 {
			continue // not requested, or written already
		}
		var body bodyCopy
		err = f.writeRemoteMessage(answer, &rows[i], &body)
		if len(body.row.Body) > 0 {
			body.row.UID = uid
			bodies = append(bodies, &body.row)
		}
		rows[i].Number = 0
		left--
		if err == nil && left > 0 {
			err = f.checkStopped()
		}
	}
	failure := answer.Close()
	// Only the end of an answer shows that the backend has announced a wrong length.
	if err == nil && f.failed == nil && failure == nil {
		for _, body := range bodies {
			f.srv.bodies.put(key, body, f.bodyCache)
		}
	}
	f.missed = f.missed || left > 0
	if err != nil || mailbox.KindOf(failure) == mailbox.Expunged {
		return err // an error of the client's connection matters more than an error of the backend
	}
	if failure == nil || f.account.isOutage("FETCH", failure) {
		return failure
	}
	if left < len(rows) && f.failures < maxFailures {
		f.failed = failure // it may concern single messages, so continue with the next page
		f.failures++
		return nil
	}
	return failure
}

// writeRemoteMessage writes the response for one message. If the backend stops between two items, the
// response ends there.
func (f *fetcher) writeRemoteMessage(answer mailstore.Relayed, r *tracker.FlagRow, body *bodyCopy) error {
	promised := f.promiseSeen(answer, r)
	f.begin(r, promised)
	told := 0
	for item := answer.Item(); item != nil; item = answer.Item() {
		if err := f.writeRemoteItem(item, body); err != nil {
			return err
		}
		told++
	}
	f.enc.FetchEnd()
	if told < f.immutableItems {
		f.failed = no(imap.ResponseCodeUnavailable, "some of the data could not be fetched")
		return f.flushFull()
	}
	if promised {
		f.late.complete = append(f.late.complete, writtenMessage{uid: r.UID, end: f.written()})
	}
	return f.flushFull()
}

// writeRemoteItem writes one item. It copies the data for the cache to body.
func (f *fetcher) writeRemoteItem(item *mailstore.RelayedItem, body *bodyCopy) error {
	enc := &f.enc
	switch s := item.Section; {
	case s == nil:
		enc.FetchItem(item.Name)
		enc.Buf = append(enc.Buf, item.Value...)
		if item.Name == "RFC822.SIZE" {
			body.row.Size, _ = strconv.ParseInt(string(item.Value), 10, 64) // 0 means unknown
		}
	case s.Kind == imapwire.SectionBinarySize:
		enc.FetchBinarySize(s, item.Size)
	case item.Data == nil:
		enc.FetchSectionNIL(s)
	default:
		enc.FetchSectionLiteral(s, item.Size, item.Binary)
		return f.copyLiteral(f.tap(item, body), item.Size, !item.Binary)
	}
	return f.flushFull()
}

// immutableItems counts the requested items that must come from the store or from a backend,
// because the tracker does not know them: all but UID, FLAGS and MODSEQ.
func immutableItems(items *imapwire.FetchItems) int {
	n := len(items.Sections) + len(items.Others)
	for _, wanted := range []bool{items.InternalDate, items.Size, items.Envelope, items.Body, items.BodyStructure,
		items.EmailID, items.ThreadID, items.SaveDate, items.Preview} {
		if wanted {
			n++
		}
	}
	return n
}

// The bodyCache also has messages of backends. Their entries have only a UID, a Body, and a Size
// if the client has asked for RFC822.SIZE: the backend's value may differ from the length of the
// body. A message is cached only while several clients can share it, or if it was read in advance.

// bodyCacheSize returns the size of the cache if it may answer the FETCH for n messages, and 0
// otherwise. The client must request the whole message, or a range of its octets, and nothing else
// from the backend but RFC822.SIZE.
func (f *fetcher) bodyCacheSize(n int) int64 {
	sections, others := f.items.Sections, f.immutableItems-1
	if f.items.Size {
		others--
	}
	if n > bodiesAtOnce || len(sections) != 1 || others > 0 {
		return 0
	}
	s := &sections[0]
	isBody := s.Kind == imapwire.SectionBody || s.Kind == imapwire.SectionRFC822
	if !isBody || len(s.Part) > 0 || s.Specifier != imap.PartSpecifierNone {
		return 0
	}
	return f.srv.settings.Load().BodyCache
}

// writeFromCache answers the FETCH for rows, which have the given uids, from the cache. If the cache
// lacks a message, writeFromCache writes nothing and returns false.
func (f *fetcher) writeFromCache(key bodyKey, rows []tracker.FlagRow, uids imap.UIDSet) (bool, error) {
	var room [bodiesAtOnce]*mailstore.Row
	found, ok := f.srv.bodies.find(key, uids, room[:0])
	for _, r := range found {
		ok = ok && (r.Size > 0 || !f.items.Size)
	}
	if !ok {
		return false, nil
	}
	section := &f.items.Sections[0]
	for i, r := range found {
		if err := f.checkDownload(); err != nil {
			return true, err
		}
		f.begin(&rows[i], false)
		if f.items.Size {
			f.enc.FetchSize(r.Size)
		}
		from, n := clip(section.Partial, int64(len(r.Body)))
		f.enc.FetchSectionLiteral(section, n, false)
		if err := f.copyLiteral(bytes.NewReader(r.Body[from:from+n]), n, true); err != nil {
			return true, err
		}
		f.enc.FetchEnd()
		if err := f.flushFull(); err != nil {
			return true, err
		}
	}
	return true, nil
}

// A bodyCopy collects a message for the cache while it is sent.
type bodyCopy struct{ row mailstore.Row }

// Write implements io.Writer.
func (c *bodyCopy) Write(p []byte) (int, error) {
	c.row.Body = append(c.row.Body, p...)
	return len(p), nil
}

// tap returns item.Data. If another client could find the message in the cache, the result also copies
// the octets to c.
func (f *fetcher) tap(item *mailstore.RelayedItem, c *bodyCopy) io.Reader {
	if f.bodyCache == 0 || item.Binary || item.Section.Partial != nil || item.Size > f.bodyCache/16 || !f.account.sharesContent() {
		return item.Data
	}
	c.row.Body = make([]byte, 0, item.Size)
	return io.TeeReader(item.Data, c)
}

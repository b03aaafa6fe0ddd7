package imapserver

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/guarded"
)

// A sectionWriter writes the requested sections of one message. The method prepare finds
// all errors that can be found before the first byte of the response.
type sectionWriter struct {
	*conn
	mail   *guarded.Reader // opens body; nil if that is open already
	body   mailstore.Body
	pieces []piece
	held   int // bytes of header fields in pieces

	key        bodyKey       // of the message
	prefetched *bytes.Buffer // see prefetch
	written    bool          // write has succeeded
}

// maxHeld limits how many bytes of header fields are in memory for one message.
const maxHeld = 4 << 20

// A piece is the answer for one section.
type piece struct {
	section *imapwire.FetchSection
	absent  bool // answered with NIL
	data    io.Reader
	size    int64              // octets in data
	binary  bool               // data may contain NUL and is sent as literal8
	noNUL   bool               // NUL in data cannot be sent and is replaced
	decoded *message.PartIndex // of the whole part without its transfer encoding; nil: data is as stored
}

// prepare finds all sections of a message. m is its structure, unless r has a Header. If the header
// suffices, prepare adds it to r.
func (w *sectionWriter) prepare(items *imapwire.FetchItems, r *mailstore.Row, m *message.Message) (err error) {
	if len(r.Header) == 0 {
		if err := w.open(r); err != nil {
			return err
		}
		if size := m.Root.BodyStart; asksOnlyForHeader(items) && size <= maxHeader {
			header := make([]byte, size)
			if _, err := io.ReadFull(io.NewSectionReader(w.body, 0, size), header); err != nil {
				return unreadable(err)
			}
			r.Header = header
		}
	}
	w.pieces = make([]piece, len(items.Sections))
	for i := range items.Sections {
		if len(r.Header) > 0 {
			w.pieces[i], err = w.inHeader(&items.Sections[i], r.Header)
		} else {
			w.pieces[i], err = w.find(&items.Sections[i], m)
		}
		if err != nil {
			return err
		}
	}
	if len(r.Header)+len(r.Body) > 0 { // all bytes are in memory
		return nil
	}
	return w.prefetch()
}

// open opens the message, unless it is still open after the previous part of a download.
func (w *sectionWriter) open(r *mailstore.Row) (err error) {
	if len(r.Body) == 0 {
		w.body = w.srv.downloads.take(w.key)
	}
	if w.body == nil {
		w.body, err = openBody(w.ctx(), w.mail, w.session.box, r)
	}
	if err != nil {
		w.body = nil
	}
	return err
}

// close releases all that prepare has acquired.
func (w *sectionWriter) close() {
	wasPrefetched := w.prefetched != nil
	if wasPrefetched {
		w.srv.prefetchPool.Put(w.prefetched)
	}
	switch {
	case w.body == nil:
	case wasPrefetched && w.written && w.expectsMore():
		w.srv.downloads.keep(w.key, w.body)
	default:
		w.body.Close()
	}
}

// inHeader prepares the answer for a section of which header has all bytes.
func (w *sectionWriter) inHeader(s *imapwire.FetchSection, header []byte) (piece, error) {
	if s.HeaderFields != nil {
		header = message.FilterHeader(header, s.HeaderFields, false)
	} else if s.HeaderFieldsNot != nil {
		header = message.FilterHeader(header, s.HeaderFieldsNot, true)
	}
	if s.HeaderFields != nil || s.HeaderFieldsNot != nil {
		w.held += len(header)
	}
	if w.held > maxHeld {
		return piece{}, no(imap.ResponseCodeLimit, "the requested header fields are too large")
	}
	from, n := clip(s.Partial, int64(len(header)))
	return piece{section: s, data: bytes.NewReader(header[from : from+n]), size: n, noNUL: true}, nil
}

// find prepares the answer for one section (RFC 9051 §6.4.5).
func (w *sectionWriter) find(s *imapwire.FetchSection, m *message.Message) (piece, error) {
	if (s.Kind == imapwire.SectionBinary || s.Kind == imapwire.SectionBinarySize) && len(s.Part) > 0 {
		return w.decoded(s, m)
	}
	p := piece{section: s}
	spec := message.Whole
	switch s.Specifier {
	case imap.PartSpecifierHeader:
		spec = message.Header
	case imap.PartSpecifierText:
		spec = message.Text
	case imap.PartSpecifierMIME:
		spec = message.MIME
	}
	r, ok := m.Section(s.Part, spec)
	if !ok {
		p.absent = true
		return p, nil
	}
	p.binary = m.HasNUL && s.Kind == imapwire.SectionBinary
	p.noNUL = m.HasNUL && !p.binary
	if s.HeaderFields != nil || s.HeaderFieldsNot != nil {
		// Only the first maxHeader bytes of the header are read: no real header is longer.
		header, err := io.ReadAll(io.NewSectionReader(w.body, r.Start, min(r.Len(), maxHeader)))
		if err != nil {
			return p, unreadable(err)
		}
		return w.inHeader(s, header)
	}
	from, n := clip(s.Partial, r.Len())
	p.data, p.size = io.NewSectionReader(w.body, r.Start+from, n), n
	return p, nil
}

// decoded prepares the answer for a binary section: a part without its transfer encoding (RFC
// 3516). The whole part is decoded first, because the size must be known before the first byte is sent.
func (w *sectionWriter) decoded(s *imapwire.FetchSection, m *message.Message) (piece, error) {
	p := piece{section: s}
	part := m.Find(s.Part)
	if part == nil {
		p.absent = true
		return p, nil
	}
	index, err := w.index(part, s.Partial != nil || s.Kind == imapwire.SectionBinarySize)
	if errors.Is(err, message.ErrUnknownEncoding) {
		return p, err
	}
	if err != nil {
		return p, unreadable(err)
	}
	if s.Kind == imapwire.SectionBinarySize {
		p.size = index.Size
		return p, nil
	}
	from, n := clip(s.Partial, index.Size)
	data, err := part.DecodedFrom(w.body, index, from)
	if err != nil {
		return p, unreadable(err)
	}
	p.data = io.LimitReader(data, n)
	p.size = n
	p.binary = index.HasNUL
	p.decoded = index
	return p, nil
}

// The server keeps the indexes of large parts that clients download in pieces.
const (
	minIndexedPart = 64 << 10
	maxPartIndexes = 512
	partIndexLife  = 10 * time.Minute
)

// A partKey names a part of a message for ever.
type partKey struct {
	message bodyKey
	body    message.Range
}

// index returns the index of a part. inPieces means that the client will probably ask again.
func (w *sectionWriter) index(part *message.Part, inPieces bool) (*message.PartIndex, error) {
	key := partKey{w.key, part.Body()}
	if !inPieces || key.body.Len() < minIndexedPart {
		return part.Index(w.body)
	}
	if index, ok := w.srv.partIndexes.Get(key); ok {
		return index, nil
	}
	index, err := part.Index(w.body)
	if err == nil {
		w.srv.partIndexes.Put(key, index)
	}
	return index, err
}

// clip returns the start and the length of the octets that a FETCH selects from a section of the
// given size. If partial is nil, these are all octets.
func clip(partial *imap.SectionPartial, size int64) (from, n int64) {
	if partial == nil {
		return 0, size
	}
	from = min(partial.Offset, size)
	return from, min(partial.Size, size-from)
}

// write appends the sections to the response in progress.
func (w *sectionWriter) write() error {
	for i := range w.pieces {
		p := &w.pieces[i]
		switch {
		case p.section.Kind == imapwire.SectionBinarySize:
			w.enc.FetchBinarySize(p.section, p.size) // 0 if the section is absent
		case p.absent:
			w.enc.FetchSectionNIL(p.section)
		default:
			w.enc.FetchSectionLiteral(p.section, p.size, p.binary)
			err := w.copyLiteral(p.data, p.size, p.noNUL)
			if cut, ok := errors.AsType[*cutShortError](err); ok {
				w.addSuspect(cut.err)
			}
			if err != nil {
				return err
			}
		}
	}
	w.written = true
	return nil
}

// copyLiteral sends the contents of a literal: size octets, which it reads from data. If noNUL is
// set, it replaces each NUL by the octet 0x80. The size of the literal has been sent already, so
// the connection must end after an error.
func (c *conn) copyLiteral(data io.Reader, size int64, noNUL bool) error {
	for left := size; left > 0; {
		if err := c.flushFull(); err != nil {
			return err
		}
		n := int(min(left, writeBuffer))
		start := len(c.enc.Buf)
		c.enc.Buf = slices.Grow(c.enc.Buf, n)[:start+n]
		chunk := c.enc.Buf[start:]
		if _, err := io.ReadFull(data, chunk); err != nil {
			c.enc.Buf = c.enc.Buf[:start]
			c.log(c.srv.opts.Log.Error()).Err(err).Msg("message body cannot be read completely")
			// The buffer may have earlier messages, which are marked as read already.
			if err := c.flush(); err != nil {
				return err
			}
			return &clientError{&cutShortError{err}}
		}
		if noNUL {
			// An ordinary literal must not contain NUL (RFC 9051 §9, CHAR8). BINARY returns the
			// original bytes.
			for i := bytes.IndexByte(chunk, 0); i >= 0; i = bytes.IndexByte(chunk, 0) {
				chunk[i] = 0x80
			}
		}
		left -= int64(n)
	}
	return nil
}
